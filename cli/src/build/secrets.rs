//! Reads the secrets of a build.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use proto::model::Sensitive;
use sops::Encrypted;
use translate::{Build, BuildSecret};

use crate::input::confinement;

/// By their ids.
pub type Secrets = BTreeMap<String, Sensitive<Vec<u8>>>;

pub fn read(build: &Build) -> Result<Secrets> {
    let mut secrets = Secrets::new();
    for (id, secret) in &build.secrets {
        let content = match secret {
            BuildSecret::File(path) => read_file(path)
                .with_context(|| format!("cannot read the secret {id} from {}", path.display()))?,
            BuildSecret::Variable { value: Some(value), .. } => value.expose().clone().into_bytes(),
            BuildSecret::Variable { name, value: None } => {
                bail!("the secret {id} comes from the variable {name}, which is not set")
            }
        };
        secrets.insert(id.clone(), Sensitive::new(content));
    }
    Ok(secrets)
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let content = std::fs::read(path)?;
    Encrypted::recognize(path, &content).map_or(Ok(content), |encrypted| confinement::decrypt(&encrypted))
}
