//! The names of volumes and side copies in commands.

use std::path::{Component, PathBuf};

use proto::copy;
use serde::{Deserialize, Serialize};

use super::Error;
use crate::volume::digest;

const MAX_ID_BYTES: usize = 64;
const KEY_DIGITS: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRef {
    /// The managers' name. For data that each node has for itself, it ends with `@` and the node.
    pub name: String,
    /// `None` if the data is in the node's directory of volumes.
    pub host_path: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SideCopyRef {
    pub volume: VolumeRef,
    pub id: String,
}

impl VolumeRef {
    /// The name in this node's directory of volumes.
    pub(super) fn local_name(&self) -> &str {
        let split = self.name.split_once('@').filter(|_| self.host_path.is_none());
        split.map_or(self.name.as_str(), |(name, _)| name)
    }

    /// A file name for the volume. Its own name may be a long path.
    pub(super) fn key(&self) -> String {
        digest(&[self.name.as_bytes()])[..KEY_DIGITS].to_owned()
    }
}

impl SideCopyRef {
    pub fn new(volume: VolumeRef, id: String) -> Result<Self, Error> {
        let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_plain || !(1..=MAX_ID_BYTES).contains(&id.len()) {
            return Err(Error::Invalid(format!("{id:?} is not the id of a copy")));
        }
        Ok(Self { volume, id })
    }

    /// A file name for the side copy. It contains no dot.
    pub(super) fn key(&self) -> String {
        format!("{}-{}", self.id, self.volume.key())
    }

    pub(super) fn missing(&self) -> Error {
        Error::NoSuchCopy { volume: self.volume.name.clone(), id: self.id.clone() }
    }
}

impl TryFrom<copy::VolumeRef> for VolumeRef {
    type Error = Error;

    fn try_from(copy::VolumeRef { name, host_path }: copy::VolumeRef) -> Result<Self, Error> {
        let host_path = (!host_path.is_empty()).then(|| PathBuf::from(host_path));
        if let Some(path) = &host_path
            && (path.is_relative() || path.components().any(|part| part == Component::ParentDir))
        {
            return Err(Error::Invalid(format!("{path:?} is not an absolute path without \"..\"")));
        }
        Ok(Self { name, host_path })
    }
}

impl TryFrom<copy::SideCopyRef> for SideCopyRef {
    type Error = Error;

    fn try_from(copy: copy::SideCopyRef) -> Result<Self, Error> {
        let volume = copy.volume.ok_or_else(|| Error::Invalid("a copy has no volume".into()))?;
        Self::new(volume.try_into()?, copy.id)
    }
}

impl From<&SideCopyRef> for copy::SideCopyRef {
    fn from(SideCopyRef { volume, id }: &SideCopyRef) -> Self {
        let host_path = volume.host_path.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
        Self { volume: Some(copy::VolumeRef { name: volume.name.clone(), host_path }), id: id.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_host_paths_cannot_climb() {
        let parse = |host_path: &str, id: &str| {
            let volume = Some(copy::VolumeRef { name: "db".into(), host_path: host_path.into() });
            SideCopyRef::try_from(copy::SideCopyRef { volume, id: id.into() })
        };

        assert!(parse("/srv/db", "a1").is_ok());
        for (host_path, id) in [("", ""), ("", "../a"), ("", "a.json"), ("srv", "a"), ("/srv/../db", "a")] {
            assert!(parse(host_path, id).is_err(), "{host_path} {id}");
        }
    }
}
