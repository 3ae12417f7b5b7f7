//! Reads and guards the secrets that the ACME settings name. An order always uses their present versions.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use instant_acme::ExternalAccountKey;
use lego::Credentials;
use proto::model::{AcmeConfig, DataKind, DataObject, DnsProvider, ExternalAccount};
use raft_store::Tables;
use zeroize::Zeroizing;

use crate::error::Error;

pub(crate) fn binding_key(tables: &Tables, account: &ExternalAccount) -> Result<ExternalAccountKey, Error> {
    let key = read_hmac_key(find(tables, &account.secret)?)?;
    Ok(ExternalAccountKey::new(account.key_id.clone(), &key))
}

pub(crate) fn dns_credentials(tables: &Tables, provider: &DnsProvider) -> Result<Credentials, Error> {
    read_credentials(find(tables, &provider.secret)?)
}

/// Refuses settings whose secrets are missing or cannot be read.
pub(crate) fn check_config(tables: &Tables, config: &AcmeConfig) -> Result<(), Error> {
    config.secrets().try_for_each(|name| check_content(config, find(tables, name)?))
}

/// Refuses a new version of a secret that the next order could not read.
pub(crate) fn check_version(tables: &Tables, version: &DataObject) -> Result<(), Error> {
    match tables.cluster() {
        Some(cluster) if is_used(tables, version) => check_content(&cluster.spec.acme, version),
        _ => Ok(()),
    }
}

pub(crate) fn check_unused(tables: &Tables, version: &DataObject) -> Result<(), Error> {
    if !is_used(tables, version) {
        return Ok(());
    }
    Err(Error::Precondition(format!(
        "secret {:?} is in use for ordering certificates: first run \"swarmctl swarm update\" with \
         --acme-dns-rm or --acme-eab-rm",
        version.name()
    )))
}

pub(crate) fn is_used(tables: &Tables, version: &DataObject) -> bool {
    let mut names = tables.cluster().into_iter().flat_map(|cluster| cluster.spec.acme.secrets());
    version.spec.kind == DataKind::Secret && names.any(|name| name == version.name())
}

fn find<'a>(tables: &'a Tables, name: &str) -> Result<&'a DataObject, Error> {
    let secret = tables
        .data_objects()
        .by_name(DataKind::Secret, name)
        .ok_or_else(|| Error::not_found("secret", name))?;
    match secret.spec.annotations.stack() {
        Some(stack) => Err(Error::Precondition(format!(
            "secret {name:?} belongs to stack {stack}, whose services could read it: use one outside of stacks"
        ))),
        None => Ok(secret),
    }
}

fn check_content(config: &AcmeConfig, secret: &DataObject) -> Result<(), Error> {
    if config.external_account.as_ref().is_some_and(|account| account.secret == secret.name()) {
        read_hmac_key(secret)?;
    }
    if config.dns_providers.iter().any(|provider| provider.secret == secret.name()) {
        read_credentials(secret)?;
    }
    Ok(())
}

fn read_credentials(secret: &DataObject) -> Result<Credentials, Error> {
    Credentials::parse(secret.spec.data.expose()).map_err(|reason| {
        Error::Precondition(format!("secret {:?} cannot be used for a DNS provider: {reason}", secret.name()))
    })
}

fn read_hmac_key(secret: &DataObject) -> Result<Zeroizing<Vec<u8>>, Error> {
    decode_key(secret.spec.data.expose()).ok_or_else(|| {
        Error::Precondition(format!(
            "secret {:?} must contain only the external account's HMAC key, in Base64",
            secret.name()
        ))
    })
}

/// CAs hand out keys in both alphabets, with and without padding.
fn decode_key(file: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let text = Zeroizing::new(text_encoding::decode(file).ok()?);
    let text = Zeroizing::new(text.trim().trim_end_matches('=').replace('+', "-").replace('/', "_"));
    BASE64_URL_SAFE_NO_PAD.decode(text.as_bytes()).ok().filter(|key| !key.is_empty()).map(Zeroizing::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_in_both_alphabets() {
        for text in ["-_8", "+/8=", "\u{feff}-_8=\r\n"] {
            assert_eq!(*decode_key(text.as_bytes()).unwrap(), [0xfb, 0xff]);
        }
        for text in ["\n", "HMAC=-_8"] {
            assert_eq!(decode_key(text.as_bytes()), None);
        }
    }
}
