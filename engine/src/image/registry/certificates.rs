//! Reads the certificates for one registry from a directory like those of Docker in `/etc/docker/certs.d`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use proto::root_cause;
use reqwest::{Certificate, Identity};

use crate::Error;

#[derive(Default)]
pub(super) struct Certificates {
    /// The CAs in `*.crt`.
    pub authorities: Vec<Certificate>,
    /// The client's certificate and key in the first pair of `<name>.cert` and `<name>.key`.
    pub identity: Option<Identity>,
}

impl Certificates {
    pub(super) fn read(directory: &Path) -> Result<Self, Error> {
        let mut certificates = Self::default();
        if !directory.is_dir() {
            return Ok(certificates);
        }
        let entries = std::fs::read_dir(directory).map_err(Error::io("read", directory))?;
        let files: BTreeSet<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        for path in &files {
            match path.extension().and_then(|extension| extension.to_str()) {
                Some("crt") => certificates.authorities.extend(authorities(path)?),
                Some("cert") => {
                    let pem = [read(path)?, read(&partner(&files, path, "key")?)?].join(&b'\n');
                    let identity =
                        Identity::from_pem(&pem).map_err(unreadable("client certificate", path))?;
                    certificates.identity.get_or_insert(identity);
                }
                Some("key") => drop(partner(&files, path, "cert")?),
                _ => {}
            }
        }
        Ok(certificates)
    }
}

fn authorities(path: &Path) -> Result<Vec<Certificate>, Error> {
    let authorities = Certificate::from_pem_bundle(&read(path)?).map_err(unreadable("CA", path))?;
    if authorities.is_empty() {
        let reason = format!("{} holds no certificate in PEM: replace or delete it", path.display());
        return Err(Error::config("CA", reason));
    }
    Ok(authorities)
}

fn partner(files: &BTreeSet<PathBuf>, path: &Path, extension: &str) -> Result<PathBuf, Error> {
    let partner = path.with_extension(extension);
    if files.contains(&partner) {
        return Ok(partner);
    }
    let reason = format!(
        "{} lacks {}; the name of a CA's certificate ends in .crt",
        path.display(),
        partner.display()
    );
    Err(Error::config("client certificate", reason))
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(Error::io("read", path))
}

fn unreadable(what: &'static str, path: &Path) -> impl FnOnce(reqwest::Error) -> Error {
    move |error| Error::config(what, format!("{} is unreadable: {}", path.display(), root_cause(&error)))
}
