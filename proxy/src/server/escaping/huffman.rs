//! Decodes the Huffman code of HPACK (RFC 7541, appendix B).
//!
//! The code is canonical: the codes of one length count up in the order of their bytes. So the lengths define it.

use std::sync::LazyLock;

/// The length of each byte's code, in bits.
#[rustfmt::skip]
const LENGTHS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
     6, 10, 10, 12, 13,  6,  8, 11, 10, 10,  8, 11,  8,  6,  6,  6,  5,  5,  5,  6,  6,  6,  6,  6,  6,  6,  7,  8, 15,  6, 12, 10,
    13,  6,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  8,  7,  8, 13, 19, 13, 14,  6,
    15,  5,  6,  5,  6,  5,  6,  6,  6,  5,  7,  7,  6,  6,  6,  5,  6,  7,  6,  5,  5,  6,  7,  7,  7,  7,  7, 15, 11, 14, 13, 28,
    20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
    22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
    20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];

const MAX_LENGTH: u8 = 30;

/// The bytes whose codes have 1 bit, those with 2 bits, and so on.
static BY_LENGTH: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let with_length = |length| (0..=u8::MAX).filter(|byte| LENGTHS[usize::from(*byte)] == length).collect();
    (1..=MAX_LENGTH).map(with_length).collect()
});

pub fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    let by_length = BY_LENGTH.as_slice();
    let mut text = Vec::with_capacity(2 * coded.len());
    let mut length = 0;
    // The distance of the bits so far from the first code of their length.
    let mut offset = 0;

    for bit in coded.iter().flat_map(|byte| (0..8).rev().map(move |shift| byte >> shift & 1)) {
        let bytes = by_length.get(length)?;
        offset = 2 * offset + usize::from(bit);

        if let Some(byte) = bytes.get(offset) {
            text.push(*byte);
            length = 0;
            offset = 0;
        } else {
            length += 1;
            offset -= bytes.len();
        }
    }

    // The last byte is filled up with ones.
    let is_padding = |last: &u8| length < 8 && last.trailing_ones() as usize >= length;
    coded.last().is_none_or(is_padding).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_the_standard_is_decoded() {
        let coded = b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(decode(coded).unwrap(), b"www.example.com");
        assert_eq!(decode(&[coded, &b"\xff"[..]].concat()), None);
    }
}
