//! Reads what `swarmctl` adds to the classic build API: named contexts and secrets.
//!
//! Secrets come first in the body, before the archive. A URL may be logged, and the archive is saved on disk.

use std::collections::BTreeMap;

use engine::image::NamedContext;
use proto::model::Sensitive;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use crate::error::Error;
use crate::request::Request;

/// For all secrets of a build, since they stay in memory.
const MAX_SECRETS_BYTES: usize = 8 << 20;

/// The ids and sizes of the secrets, in the order in which the body has them.
pub struct AnnouncedSecrets(Vec<(String, usize)>);

impl AnnouncedSecrets {
    /// Reads the parameters `swarmd.secret=<id>=<bytes>`.
    pub fn of(request: &Request) -> Result<Self, Error> {
        let is_id = |id: &str| !id.is_empty() && !id.contains([',', '"']);
        let mut secrets = Vec::new();
        let mut total_bytes = 0_usize;

        for text in request.parameters("swarmd.secret") {
            let parsed = text.split_once('=').and_then(|(id, size)| Some((id, size.parse().ok()?)));
            let Some((id, size)) = parsed.filter(|(id, _)| is_id(id)) else {
                let expected = "expected <id>=<bytes>, with no comma or quote in the id";
                return Err(Error::invalid(format!("invalid swarmd.secret {text:?}: {expected}")));
            };
            total_bytes = total_bytes.saturating_add(size);
            secrets.push((id.to_owned(), size));
        }

        if total_bytes > MAX_SECRETS_BYTES {
            let limit = MAX_SECRETS_BYTES >> 20;
            return Err(Error::invalid(format!("the secrets of the build have more than {limit} MiB")));
        }
        Ok(Self(secrets))
    }

    pub async fn read(
        self,
        body: &mut (impl AsyncRead + Unpin),
    ) -> Result<BTreeMap<String, Sensitive<Vec<u8>>>, Error> {
        let mut secrets = BTreeMap::new();
        for (id, size) in self.0 {
            let mut content = vec![0; size];
            let read = body.read_exact(&mut content).await;
            read.map_err(|error| Error::invalid(format!("cannot read the secret {id}: {error}")))?;
            secrets.insert(id, Sensitive::new(content));
        }
        Ok(secrets)
    }
}

/// Reads the parameters `swarmd.context=<name>=<source>`.
pub fn contexts(request: &Request) -> Result<BTreeMap<String, NamedContext>, Error> {
    let mut contexts = BTreeMap::new();
    for text in request.parameters("swarmd.context") {
        let (name, source) = text.split_once('=').unwrap_or_default();
        let context = match source.split_once("://") {
            Some(("docker-image", reference)) => NamedContext::Image(reference.to_owned()),
            Some(("http" | "https" | "git", _)) => NamedContext::Url(source.to_owned()),
            None if !source.is_empty() => NamedContext::Folder(source.into()),
            _ => {
                let expected = "expected <name>= and docker-image://<image>, a URL, or a path in the context";
                return Err(Error::invalid(format!("invalid swarmd.context {text:?}: {expected}")));
            }
        };
        contexts.insert(name.to_owned(), context);
    }
    Ok(contexts)
}
