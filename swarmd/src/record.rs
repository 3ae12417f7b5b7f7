//! Keeps the node's addresses and those of some managers on disk, in `node.json`, for the next start.
//!
//! Invariant: the file is replaced as a whole, so a crash leaves the old or the new one.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use identity::durable_file;
use netdriver::HostAddress;
use serde::{Deserialize, Serialize};

use crate::addr::{self, Assignment, NodeAddresses};

/// Everybody may read the file, since it has no secrets.
const MODE: u32 = 0o644;
/// The version of the file's format. It rises with a change that an earlier daemon would misread.
const FORMAT: u32 = 1;

/// The remedy for a record that is missing or damaged.
pub const REWRITE: &str =
    "restore it, or write it again with \"swarmctl swarm change-addr --advertise-addr <address>\"";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {path}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{path} is damaged: {reason}; {REWRITE}")]
    Damaged { path: PathBuf, reason: String },
    #[error(
        "{path} has format {format}, but this swarmd reads only up to format {FORMAT}: install the newer swarmd that \
         has written it"
    )]
    NewerFormat { path: PathBuf, format: u32 },
    #[error("cannot write {path}")]
    Write { path: PathBuf, source: io::Error },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub listen: SocketAddr,
    pub advertise: SocketAddr,
    /// `advertise` was not given by the user, but is the address from which the node reached its manager. While the
    /// node is a worker, it changes with the address of the machine.
    #[serde(default)]
    pub follows: bool,
    /// The address for VXLAN, if it differs from that of `advertise`.
    pub data_path: Option<IpAddr>,
    /// The manager through which the node joined, and on a worker also the others, as host:port.
    pub managers: Vec<String>,
    /// The node runs on another machine, of which this one is a copy.
    #[serde(default)]
    pub is_copy: bool,
    /// The devices on which the addresses above were last seen.
    #[serde(default)]
    pub assignments: Vec<Assignment>,
    /// The address that a worker had before it followed its machine to the present one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<IpAddr>,
}

impl Record {
    /// The record of a node that knows no manager yet, from `--listen-addr`, `--advertise-addr` and `--data-path-addr`.
    /// `default` is advertised if the user names no address.
    pub fn new(
        [listen, advertise, data_path]: [&str; 3],
        default: Option<IpAddr>,
        locals: &[HostAddress],
    ) -> Result<Self, addr::Error> {
        let NodeAddresses { listen, advertise } = addr::choose(listen, advertise, default, locals)?;
        let data_path = addr::data_path(data_path, locals)?;
        let (managers, assignments) = (Vec::new(), Vec::new());
        Ok(Self {
            listen,
            advertise,
            follows: false,
            data_path,
            managers,
            is_copy: false,
            assignments,
            former: None,
        })
    }
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    /// Absent in the files of 0.1 and 0.2, which have the fields of format 1.
    #[serde(default)]
    format: u32,
    #[serde(flatten)]
    content: T,
}

pub fn load(data_root: &Path) -> Result<Option<Record>, Error> {
    let path = path(data_root);
    match std::fs::read(&path) {
        Ok(text) => parse(&path, &text).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(Error::Read { path, source }),
    }
}

fn parse(path: &Path, text: &[u8]) -> Result<Record, Error> {
    let damaged = |error: serde_json::Error| Error::Damaged { path: path.into(), reason: error.to_string() };
    let Versioned { format, content } = serde_json::from_slice(text).map_err(damaged)?;
    if format > FORMAT {
        return Err(Error::NewerFormat { path: path.into(), format });
    }
    serde_json::from_value(content).map_err(damaged)
}

pub fn save(data_root: &Path, record: &Record) -> Result<(), Error> {
    let path = path(data_root);
    let text =
        serde_json::to_vec_pretty(&Versioned { format: FORMAT, content: record }).map_err(io::Error::from);
    let replaced =
        text.and_then(|text| durable_file::replace(&path, &data_root.join("node.json.new"), MODE, &text));
    replaced.map_err(|source| Error::Write { path, source })
}

pub fn remove(data_root: &Path) -> Result<(), Error> {
    let path = path(data_root);
    match std::fs::remove_file(&path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => Err(Error::Write { path, source }),
        _ => Ok(()),
    }
}

/// The file for the node with this data directory.
pub fn path(data_root: &Path) -> PathBuf {
    data_root.join("node.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_saved_loaded_and_removed() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(load(root.path()).unwrap(), None);
        let record = Record {
            former: None,
            listen: "0.0.0.0:2377".parse().unwrap(),
            advertise: "192.168.77.12:2377".parse().unwrap(),
            follows: true,
            data_path: None,
            managers: vec!["192.168.77.11:2377".into()],
            is_copy: false,
            assignments: Vec::new(),
        };
        save(root.path(), &record).unwrap();
        assert_eq!(load(root.path()).unwrap(), Some(record));
        remove(root.path()).unwrap();
        remove(root.path()).unwrap();
        assert_eq!(load(root.path()).unwrap(), None);
    }

    #[test]
    fn a_record_without_a_format_is_read_and_a_newer_one_is_refused() {
        let earlier =
            br#"{"listen":"0.0.0.0:2377","advertise":"192.168.77.12:2377","data_path":null,"managers":[]}"#;
        assert_eq!(parse(Path::new("node.json"), earlier).unwrap().advertise.port(), 2377);
        let error = parse(Path::new("node.json"), br#"{"format":2,"listen":[]}"#).unwrap_err().to_string();
        assert!(
            error.starts_with("node.json has format 2, but this swarmd reads only up to format 1"),
            "{error}"
        );
    }

    #[test]
    fn the_error_names_a_damaged_record() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(path(root.path()), "{").unwrap();
        let error = load(root.path()).unwrap_err().to_string();
        assert!(error.contains("node.json is damaged"), "{error}");
    }
}
