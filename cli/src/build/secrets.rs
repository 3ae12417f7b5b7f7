//! Reads the secrets of a build.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use proto::model::Sensitive;
use translate::{Build, BuildSecret};

/// By their ids.
pub type Secrets = BTreeMap<String, Sensitive<Vec<u8>>>;

pub fn read(build: &Build) -> Result<Secrets> {
    let mut secrets = Secrets::new();
    for (id, secret) in &build.secrets {
        let content = match secret {
            BuildSecret::File(path) => std::fs::read(path)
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
