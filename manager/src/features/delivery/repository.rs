//! Opens the repository and the forge of a source, with the present versions of its credentials.

use git::{Credential, Remote};
use proto::model::{Sensitive, SourceSpec};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::source_secrets;

pub fn open(view: &Tables, spec: &SourceSpec) -> Result<Remote, Error> {
    let secret = source_secrets::content(view, spec.secrets.credential.as_deref())?;
    Remote::new(spec, secret).map_err(Error::Precondition)
}

pub fn forge_token(view: &Tables, spec: &SourceSpec) -> Result<Sensitive<String>, Error> {
    let name = spec.secrets.forge.as_deref().or(spec.secrets.credential.as_deref());
    match source_secrets::content(view, name)?.map(Credential::parse) {
        Some(Ok(Credential::Login { token, .. })) => Ok(token),
        _ => Err(Error::Precondition(
            "--commit-status needs --forge-secret: a secret with a token of the forge".into(),
        )),
    }
}
