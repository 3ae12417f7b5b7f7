//! The option `--external-ca`, in Docker's syntax: a CA that signs certificates instead of the managers.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context as _, Result};
use proto::wire;

use crate::input::{csv, text_file};

const SYNTAX: &str = "protocol=cfssl,url=https://<host>[:port]/<path>[,cacert=<file>]";

/// The value of one `--external-ca`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalCa {
    url: String,
    /// File with the root certificate whose key the CA has.
    pub cacert: Option<PathBuf>,
}

impl FromStr for ExternalCa {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (mut protocol, mut url, mut cacert) = (None, None, None);
        for field in csv::fields(text)? {
            let (key, value) = field.split_once('=').ok_or_else(|| format!("expected {SYNTAX}"))?;
            let target = match key.to_ascii_lowercase().as_str() {
                "protocol" => &mut protocol,
                "url" => &mut url,
                "cacert" => &mut cacert,
                _ => return Err(format!("{key:?} is no field of --external-ca: expected {SYNTAX}")),
            };
            if value.is_empty() || target.replace(value.to_owned()).is_some() {
                return Err(format!("{key} must be given once, with a value"));
            }
        }
        match protocol {
            Some(protocol) if protocol.eq_ignore_ascii_case("cfssl") => {}
            Some(protocol) => return Err(format!("the protocol {protocol:?} is unknown: it must be cfssl")),
            None => return Err(format!("the protocol is missing: expected {SYNTAX}")),
        }
        let url = url.ok_or_else(|| format!("the url is missing: expected {SYNTAX}"))?;
        Ok(Self { url, cacert: cacert.map(PathBuf::from) })
    }
}

impl ExternalCa {
    /// Reads the root certificate from `cacert`. Without `cacert` it is `default_root` (PEM; the swarm's root
    /// if empty).
    pub fn read(&self, default_root: &[u8]) -> Result<wire::ExternalCa> {
        let ca_cert = self.cacert.as_deref().map_or_else(|| Ok(default_root.to_vec()), read)?;
        Ok(wire::ExternalCa { url: self.url.clone(), ca_cert, ..wire::ExternalCa::default() })
    }
}

pub fn read_all(cas: &[ExternalCa], default_root: &[u8]) -> Result<Vec<wire::ExternalCa>> {
    cas.iter().map(|ca| ca.read(default_root)).collect()
}

/// Reads a file with certificates or a key in PEM.
pub fn read(path: &Path) -> Result<Vec<u8>> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    // Comments around the PEM blocks may have any encoding.
    Ok(text_file::decode(&bytes).map_or(bytes, String::into_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dockers_syntax_is_parsed() {
        let parsed: ExternalCa = "protocol=cfssl,url=https://ca:8888/sign?a=b,cacert=ca.pem".parse().unwrap();
        assert_eq!(
            parsed,
            ExternalCa { url: "https://ca:8888/sign?a=b".into(), cacert: Some("ca.pem".into()) }
        );
        let parsed: ExternalCa = "url=https://ca,protocol=CFSSL".parse().unwrap();
        assert_eq!(parsed, ExternalCa { url: "https://ca".into(), cacert: None });
    }

    #[test]
    fn errors_name_what_is_wrong() {
        for (text, says) in [
            ("", "expected protocol=cfssl,url="),
            ("https://ca", "expected protocol=cfssl,url="),
            ("url=https://ca", "the protocol is missing"),
            ("protocol=cfssl", "the url is missing"),
            ("protocol=acme,url=https://ca", "\"acme\" is unknown"),
            ("protocol=cfssl,url=https://ca,label=x", "\"label\" is no field"),
            ("protocol=cfssl,url=", "url must be given once"),
            ("protocol=cfssl,url=https://a,url=https://b", "url must be given once"),
        ] {
            let error = text.parse::<ExternalCa>().unwrap_err();
            assert!(error.contains(says), "{text}: {error}");
        }
    }
}
