//! Opens the repository of a source, with the present version of its credential.

use git::Remote;
use proto::model::SourceSpec;
use raft_store::Tables;

use crate::error::Error;
use crate::rules::source_secrets;

pub fn open(view: &Tables, spec: &SourceSpec) -> Result<Remote, Error> {
    let secret = source_secrets::content(view, spec.secrets.credential.as_deref())?;
    Remote::new(spec, secret).map_err(Error::Precondition)
}
