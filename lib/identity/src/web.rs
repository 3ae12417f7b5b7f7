//! Certificates for browsers: reads them, requests them, and signs them for internal names. All errors are for users.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_seconds;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyUsagePurpose, SanType,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Name;
use zeroize::Zeroizing;

use crate::chain::provider;
use crate::private_key::PrivateKey;
use crate::root_ca::{ROOT_LIFETIME, params};

const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
/// A certificate that was made a moment ago may come from a machine whose clock is slightly ahead.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// A certificate chain with its key.
pub struct Bundle {
    pub key: Arc<CertifiedKey>,
    /// In lower case.
    pub names: Vec<String>,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
    /// The issuer's name, if the chain lacks its certificate.
    pub missing_issuer: Option<String>,
    /// The names of the chain's other certificates, except for roots.
    pub intermediates: Vec<String>,
    is_for_servers: bool,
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
        let usage = leaf.extended_key_usage()?;

        let links = || chain.iter().filter_map(|der| Some(x509_parser::parse_x509_certificate(der).ok()?.1));
        let has_issuer = links().any(|link| link.subject().to_string() == leaf.issuer().to_string());
        let intermediates = links().skip(1).filter(|link| link.subject().as_raw() != link.issuer().as_raw());

        Ok(Self {
            names: names.collect(),
            missing_issuer: (!has_issuer).then(|| short_name(leaf.issuer())),
            intermediates: intermediates.map(|link| short_name(link.subject())).collect(),
            is_for_servers: usage.is_none_or(|usage| usage.value.server_auth || usage.value.any),
            not_before: SystemTime::UNIX_EPOCH.max(leaf.validity.not_before.to_datetime().into()),
            not_after: SystemTime::UNIX_EPOCH.max(leaf.validity.not_after.to_datetime().into()),
            key: Arc::new(CertifiedKey::new(chain.clone(), key)),
        })
    }

    /// Fails if clients reject the certificate at `now`, whichever roots they trust.
    pub fn check_usable(&self, now: SystemTime) -> Result<(), Error> {
        let flaw = if self.not_after <= now {
            format!("expired at {}", format_rfc3339_seconds(self.not_after))
        } else if now + MAX_CLOCK_SKEW < self.not_before {
            format!("is not valid before {}", format_rfc3339_seconds(self.not_before))
        } else if !self.is_for_servers {
            "is not for servers: its extended key usage lacks serverAuth".into()
        } else {
            return Ok(());
        };
        Err(format!("the certificate {flaw}").into())
    }

    pub fn leaf(&self) -> &CertificateDer<'static> {
        &self.key.cert[0]
    }
}

/// Returns the name of the first certificate's issuer. For a root, that is its own name.
pub fn issuer_name(pem: &[u8]) -> Result<String, Error> {
    let der = CertificateDer::from_pem_slice(pem)?;
    let (_, certificate) = x509_parser::parse_x509_certificate(&der)?;
    Ok(short_name(certificate.issuer()))
}

fn short_name(name: &X509Name<'_>) -> String {
    let common_name = name.iter_common_name().find_map(|part| part.as_str().ok());
    common_name.map_or_else(|| name.to_string(), Into::into)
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
