//! Certificates for browsers: reads them, requests them, and signs them for internal names. All errors are for users.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyUsagePurpose, SanType,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;
use zeroize::Zeroizing;

use crate::chain::provider;
use crate::private_key::PrivateKey;
use crate::root_ca::{ROOT_LIFETIME, params};

const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);

pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// A certificate chain with its key.
pub struct Bundle {
    pub key: Arc<CertifiedKey>,
    /// In lower case.
    pub names: Vec<String>,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
}

impl Bundle {
    /// The key and the certificates may come in any order.
    pub fn from_pem(pem: &[u8]) -> Result<Self, Error> {
        let pem = normalize(pem);
        // The parser's error may quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
            .map_err(|_| "expected a private key in PEM, without a password")?;
        let key = provider().key_provider.load_private_key(key)?;
        let mut chain: Vec<_> =
            CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().unwrap_or_default();
        let fits = |leaf: &CertificateDer<'static>| {
            CertifiedKey::new(vec![leaf.clone()], key.clone()).keys_match().is_ok()
        };
        let position = chain
            .iter()
            .position(fits)
            .ok_or("expected a certificate in PEM that belongs to the private key")?;
        chain[..=position].reverse();

        let (_, leaf) = x509_parser::parse_x509_certificate(&chain[0])?;
        let names = leaf.subject_alternative_name()?.into_iter().flat_map(|names| &names.value.general_names);
        let names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        });
        Ok(Self {
            names: names.collect(),
            not_before: SystemTime::UNIX_EPOCH.max(leaf.validity.not_before.to_datetime().into()),
            not_after: SystemTime::UNIX_EPOCH.max(leaf.validity.not_after.to_datetime().into()),
            key: Arc::new(CertifiedKey::new(chain.clone(), key)),
        })
    }
}

/// PEM is ASCII. Dropping all other bytes also reads UTF-16, and files that were joined together with their byte order marks.
fn normalize(pem: &[u8]) -> Zeroizing<String> {
    let ascii = Zeroizing::new(String::from_iter(
        pem.iter().filter(|byte| (1..128).contains(*byte)).map(|byte| char::from(*byte)),
    ));
    let lines = Zeroizing::new(Vec::from_iter(ascii.split(['\r', '\n']).map(str::trim)).join("\n"));
    Zeroizing::new(lines.replace("-----BEGIN", "\n-----BEGIN"))
}

/// Returns a signing request in DER.
pub fn signing_request(key: &PrivateKey, host: &str) -> Result<Vec<u8>, Error> {
    let mut params = CertificateParams::new([host.into()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&key.pair())?.der().to_vec())
}

/// Returns a root certificate in PEM. Browsers tell roots apart by their `name`.
pub fn new_root(key: &PrivateKey, name: &str, now: SystemTime) -> Result<String, Error> {
    let mut params = params(now, ROOT_LIFETIME)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params.self_signed(&key.pair())?.pem())
}

/// Returns the time from which a root certificate in PEM is valid.
pub fn valid_from(root: &str) -> Result<SystemTime, Error> {
    let der = CertificateDer::from_pem_slice(root.as_bytes())?;
    let (_, root) = x509_parser::parse_x509_certificate(&der)?;
    Ok(root.validity.not_before.to_datetime().into())
}

/// Returns a certificate and its new key, in PEM.
pub fn sign(
    root: &str,
    root_key: &PrivateKey,
    host: &str,
    now: SystemTime,
) -> Result<Zeroizing<String>, Error> {
    let key = PrivateKey::generate()?;
    let mut params = params(now, LIFETIME)?;
    params.distinguished_name.push(DnType::OrganizationName, "swarmd");
    params.subject_alt_names = vec![SanType::DnsName(host.try_into()?)];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    let certificate = params.signed_by(&key.pair(), &Issuer::from_ca_cert_pem(root, root_key.pair())?)?;
    Ok(Zeroizing::new(certificate.pem() + key.expose_pem()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_is_read_in_any_order_and_encoding() {
        let (key, now) = (PrivateKey::generate().unwrap(), SystemTime::now());
        let root = new_root(&key, "root", now).unwrap();
        let leaf = sign(&root, &key, "wiki.internal", now).unwrap().to_string();
        let clean = format!("{leaf}{root}");
        let windows = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
        let expected = Bundle::from_pem(clean.as_bytes()).unwrap();
        assert_eq!(expected.names, ["wiki.internal"]);
        for pem in [
            format!("{}{leaf}", root.trim()).into_bytes(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.into_bytes(),
        ] {
            assert_eq!(Bundle::from_pem(&pem).unwrap().key.cert, expected.key.cert);
        }
        let other_key = root + PrivateKey::generate().unwrap().expose_pem();
        assert!(Bundle::from_pem(other_key.as_bytes()).is_err());
    }
}
