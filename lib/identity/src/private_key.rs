//! A private key: ECDSA on P-256, PKCS#8.
//!
//! The key is kept as PEM, in memory that is wiped when it is dropped. The copies in rustls and ring are not wiped.

mod sec1;

use std::fmt;

use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use zeroize::Zeroizing;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("not a P-256 private key in PEM (PKCS#8 or SEC 1), without a passphrase")]
    Unsupported(#[source] rcgen::Error),
    #[error("cannot generate a private key")]
    Generate(#[source] rcgen::Error),
    #[error("cannot write a certificate signing request")]
    Request(#[source] rcgen::Error),
}

#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey(Zeroizing<String>);

impl PrivateKey {
    pub fn generate() -> Result<Self, Error> {
        let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(Error::Generate)?;
        Ok(Self(Zeroizing::new(pair.serialize_pem())))
    }

    /// Reads PKCS#8 or SEC 1 PEM. Only P-256 keys are accepted.
    pub fn from_pem(pem: &str) -> Result<Self, Error> {
        if let Some(der) = sec1::to_pkcs8(pem) {
            return Self::from_der(&der);
        }

        parse(pem)?;
        Ok(Self(Zeroizing::new(pem.to_owned())))
    }

    /// Like `from_pem`, for PKCS#8 DER.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        let pair = KeyPair::from_pkcs8_der_and_sign_algo(&der.into(), &PKCS_ECDSA_P256_SHA256);
        Ok(Self(Zeroizing::new(pair.map_err(Error::Unsupported)?.serialize_pem())))
    }

    /// Returns the secret key as PKCS#8 PEM.
    pub fn expose_pem(&self) -> &str {
        &self.0
    }

    /// Returns the public key: an uncompressed point of 65 bytes (SEC 1).
    pub fn public_key(&self) -> Vec<u8> {
        self.pair().public_key_raw().to_vec()
    }

    /// Makes a signing request in PEM. It contains only the public key, since the CA sets the subject.
    pub fn signing_request(&self) -> Result<String, Error> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(&self.pair()).map_err(Error::Request)?;
        request.pem().map_err(Error::Request)
    }

    pub(crate) fn pair(&self) -> KeyPair {
        parse(&self.0).expect("the PEM was parsed when the key was made")
    }

    pub fn der(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.pair().serialize_der()).into()
    }
}

fn parse(pem: &str) -> Result<KeyPair, Error> {
    KeyPair::from_pkcs8_pem_and_sign_algo(pem, &PKCS_ECDSA_P256_SHA256).map_err(Error::Unsupported)
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey([redacted])")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_unchanged_by_pem_and_hidden_in_debug() {
        let key = PrivateKey::generate().unwrap();
        let again = PrivateKey::from_pem(key.expose_pem()).unwrap();
        assert_eq!(key.public_key(), again.public_key());
        assert_eq!(format!("{key:?}"), "PrivateKey([redacted])");
    }

    #[test]
    fn other_curves_and_garbage_are_refused() {
        let p384 = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap().serialize_pem();
        for pem in [p384.as_str(), "", "-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----\n"] {
            assert!(matches!(PrivateKey::from_pem(pem), Err(Error::Unsupported(_))));
        }
    }

    #[test]
    fn a_key_from_openssl_ecparam_is_kept_as_pkcs8() {
        let read = |curve: &str| {
            let mut openssl = std::process::Command::new("openssl");
            let generated = openssl.args(["ecparam", "-genkey", "-name", curve]).output().unwrap();
            assert!(generated.status.success());
            PrivateKey::from_pem(str::from_utf8(&generated.stdout).unwrap())
        };

        assert!(read("prime256v1").unwrap().expose_pem().starts_with("-----BEGIN PRIVATE KEY-----"));
        for other in ["secp256k1", "secp384r1"] {
            assert!(matches!(read(other), Err(Error::Unsupported(_))), "{other}");
        }
    }
}
