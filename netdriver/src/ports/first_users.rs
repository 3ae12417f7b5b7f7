//! Decides which programs may keep a published port. A program must run as root, or as a user who had the port first.
//!
//! The kernel does not say when a socket was bound. So a file beside the directory of namespaces lists the published
//! ports, each with its users. It outlives the daemon, as the ports do.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::config::Config;
use crate::desired::Port;
use crate::kernel::sockets::Listener;

const ROOT: u32 = 0;

/// The user ids by port, such as `8080/tcp`.
type Record = BTreeMap<String, BTreeSet<u32>>;

pub fn record_path(config: &Config) -> PathBuf {
    config.netns_dir.with_file_name("published-ports")
}

/// Removes the `listeners` that came too late, and records the users of the others. It blocks.
pub fn keep_entitled(
    path: &Path,
    published: &BTreeSet<Port>,
    listeners: &mut Vec<(Port, Listener)>,
) -> io::Result<()> {
    let before = parse(&fs::read_to_string(path).unwrap_or_default());
    listeners.retain(|(port, listener)| {
        listener.uid == ROOT
            || before.get(&port.to_string()).is_none_or(|users| users.contains(&listener.uid))
    });

    let mut after = Record::from_iter(published.iter().map(|port| (port.to_string(), BTreeSet::new())));
    for (port, listener) in listeners {
        after.entry(port.to_string()).or_default().insert(listener.uid);
    }

    if after == before {
        Ok(())
    } else if after.is_empty() {
        fs::remove_file(path)
    } else {
        let draft = path.with_extension("new");
        fs::write(&draft, String::from_iter(after.iter().map(|(port, users)| line(port, users))))?;
        fs::rename(draft, path)
    }
}

fn line(port: &str, users: &BTreeSet<u32>) -> String {
    users.iter().fold(port.to_owned(), |line, user| format!("{line} {user}")) + "\n"
}

fn parse(text: &str) -> Record {
    let entry = |line: &str| {
        let mut words = line.split(' ');
        Some((words.next()?.to_owned(), words.filter_map(|user| user.parse().ok()).collect()))
    };
    text.lines().filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::Transport;

    #[test]
    fn only_root_and_a_user_who_came_first_keep_a_port() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("record");
        let port = Port { number: 8080, transport: Transport::Tcp };
        let entitled = |users: &[u32]| {
            let listener = |uid: &u32| Listener { local: ([0; 4], 8080).into(), inode: 1, uid: *uid };
            let mut listeners = users.iter().map(|uid| (port, listener(uid))).collect();
            keep_entitled(&path, &[port].into(), &mut listeners).unwrap();
            Vec::from_iter(listeners.iter().map(|(_, listener)| listener.uid))
        };

        assert_eq!(entitled(&[1000]), [1000]);
        assert_eq!(entitled(&[1000, 1001, ROOT]), [1000, ROOT]);
        assert_eq!(entitled(&[1001]), [0; 0]);
        assert_eq!(entitled(&[1000]), [0; 0], "the user has given the port up");

        keep_entitled(&path, &BTreeSet::new(), &mut Vec::new()).unwrap();
        assert!(!path.exists());
        assert_eq!(entitled(&[1001]), [1001], "the port is published anew");
    }
}
