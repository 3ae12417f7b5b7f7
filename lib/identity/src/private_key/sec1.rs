//! Converts an `EC PRIVATE KEY` (SEC 1, RFC 5915), as `openssl ecparam -genkey` writes it, to PKCS#8 (RFC 5208).

use zeroize::Zeroizing;

const SEQUENCE: u8 = 0x30;
const OCTET_STRING: u8 = 0x04;
/// Version 0, and the algorithm: an elliptic curve key on P-256.
const VERSION_AND_ALGORITHM: &[u8] = &[
    0x02, 0x01, 0x00, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
    0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07,
];

/// Returns DER, or `None` if the text has no such key. Whoever parses the result checks the curve.
pub(super) fn to_pkcs8(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    // A block with the curve's name may come first.
    let block = pem::parse_many(text).ok()?.into_iter().find(|block| block.tag() == "EC PRIVATE KEY")?;
    let key = Zeroizing::new(block.into_contents());

    let wrapped = element(OCTET_STRING, &[key.as_slice()])?;
    element(SEQUENCE, &[VERSION_AND_ALGORITHM, wrapped.as_slice()])
}

/// `None` for more than 255 bytes, which no key on P-256 has.
fn element(tag: u8, parts: &[&[u8]]) -> Option<Zeroizing<Vec<u8>>> {
    let content = Zeroizing::new(parts.concat());
    let length = u8::try_from(content.len()).ok()?;
    let head = if length < 0x80 { vec![tag, length] } else { vec![tag, 0x81, length] };

    Some(Zeroizing::new([head.as_slice(), content.as_slice()].concat()))
}
