//! Generates `/etc/hosts`, `/etc/resolv.conf` and `/etc/hostname` of a container.
//!
//! The files are in the container's directory, are mounted over those of the image, and are removed with the container.
//! Its processes may edit them, so a copy of the generated text stays beside each one, to tell the edits apart.

mod hosts;

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use super::ContainerConfig;
use super::spec::{self, BindMount};
use crate::resolv_conf::ResolvConf;
use crate::{Error, dns};

/// The largest edited file that is updated. Its size is up to the container.
const MAX_EDITED_BYTES: usize = 16 << 20;

/// The directory of the generated files. It exists as long as the container does.
pub(super) fn directory(container: &Path) -> PathBuf {
    container.join("etc")
}

/// Writes the files and returns their mounts. Existing files are overwritten, since a mount does not follow a rename.
pub(super) fn generate(container: &Path, config: &ContainerConfig) -> Result<Vec<BindMount>, Error> {
    let directory = directory(container);
    std::fs::create_dir_all(&directory).map_err(Error::io("create", &directory))?;
    let write = |(name, text): (&str, String)| {
        let source = directory.join(name);
        for path in [&source, &copy_of(&source)] {
            std::fs::write(path, &text).map_err(Error::io("write", path))?;
        }
        Ok(BindMount::new(source, Path::new("/etc").join(name), config.read_only))
    };
    texts(config)?.into_iter().map(write).collect()
}

/// Brings the files of a running container up to date, and keeps its edits: `hosts` gets only the lines that have
/// changed, and another file that was edited stays as it is.
pub(super) fn update(container: &Path, config: &ContainerConfig) -> Result<(), Error> {
    for (name, text) in texts(config)? {
        let path = directory(container).join(name);
        update_file(&path, text.as_bytes(), name == "hosts").map_err(Error::io("update", path))?;
    }
    Ok(())
}

fn update_file(path: &Path, new: &[u8], merges_lines: bool) -> io::Result<()> {
    let mut present = Vec::new();
    std::fs::File::open(path)?.take(MAX_EDITED_BYTES as u64 + 1).read_to_end(&mut present)?;
    if present.len() > MAX_EDITED_BYTES {
        return Err(io::Error::other(format!("the file has more than {MAX_EDITED_BYTES} bytes")));
    }
    // A container that an earlier version has started has no copies.
    let old = std::fs::read(copy_of(path)).unwrap_or_else(|_| present.clone());
    if old == new {
        return Ok(());
    }
    if old == present {
        std::fs::write(path, new)?;
    } else if merges_lines {
        std::fs::write(path, merge(&present, &old, new))?;
    }
    std::fs::write(copy_of(path), new)
}

/// Makes the change from `old` to `new` in `edited`, line by line.
fn merge(edited: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
        text.split_inclusive(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\n").unwrap_or(line))
    }
    let (before, after) = (BTreeSet::from_iter(lines(old)), BTreeSet::from_iter(lines(new)));
    let kept = lines(edited).filter(|line| after.contains(line) || !before.contains(line));
    let added = lines(new).filter(|line| !before.contains(line));
    kept.chain(added).flat_map(|line| line.iter().chain(b"\n")).copied().collect()
}

fn copy_of(file: &Path) -> PathBuf {
    file.with_extension("generated")
}

/// Each file with its text. A value with a line break would add entries, whoever has failed to refuse it.
fn texts(config: &ContainerConfig) -> Result<[(&'static str, String); 3], Error> {
    let names = config.hosts.iter().flat_map(|entry| &entry.names).chain([&config.hostname]);
    let mut values = names.chain(&config.dns.search).chain(&config.dns.options);
    if let Some(value) = values.find(|value| value.contains(char::is_control)) {
        return Err(Error::config(
            "host name or setting of DNS",
            format!("{value:?} has a control character"),
        ));
    }
    Ok([
        ("hosts", hosts(config)),
        ("resolv.conf", resolv_conf(config, &node_resolv_conf()).to_string()),
        ("hostname", format!("{}\n", spec::hostname(config))),
    ])
}

/// Removes the files that [`generate`] has written.
pub(super) fn remove(container: &Path) -> Result<(), Error> {
    let directory = directory(container);
    match std::fs::remove_dir_all(&directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io("remove", directory)(error)),
        _ => Ok(()),
    }
}

fn hosts(config: &ContainerConfig) -> String {
    // A node need not have the file.
    let of_node =
        if config.host_network { std::fs::read("/etc/hosts").unwrap_or_default() } else { Vec::new() };
    hosts::text(config, &String::from_utf8_lossy(&of_node), netdriver::has_ipv6())
}

fn resolv_conf(config: &ContainerConfig, node: &ResolvConf) -> ResolvConf {
    let own = dns::ADDRESS.into();
    let mut conf = config.dns.resolv_conf(own, node);
    if let Some(nameservers) = config.nameservers.as_ref().filter(|nameservers| **nameservers != [own]) {
        conf.nameservers = nameservers.iter().map(|address| (*address).into()).collect();
        // Only the node's own name server adds search domains in place of the client.
        conf.options.clone_from(if config.dns.options.is_empty() {
            &node.options
        } else {
            &config.dns.options
        });
    }
    conf
}

fn node_resolv_conf() -> ResolvConf {
    ResolvConf::parse(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::HostEntry;

    #[test]
    fn an_update_keeps_the_edits_of_the_container() {
        let container = tempfile::tempdir().unwrap();
        let config = |host: u8, name: &str| ContainerConfig {
            hosts: vec![HostEntry { address: [10, 0, 0, host].into(), names: vec![name.into()] }],
            nameservers: Some(vec![[192, 0, 2, host].into()]),
            ..ContainerConfig::default()
        };
        let path = |name| directory(container.path()).join(name);
        let read = |name| std::fs::read_to_string(path(name)).unwrap();
        generate(container.path(), &config(2, "own")).unwrap();
        update(container.path(), &config(3, "own")).unwrap();
        assert!(read("hosts") == hosts(&config(3, "own")) && read("resolv.conf").contains("192.0.2.3"));

        std::fs::write(path("hosts"), "10.0.0.3\town\n192.0.2.9 db").unwrap();
        std::fs::write(path("resolv.conf"), "nameserver 192.0.2.53\n").unwrap();
        update(container.path(), &config(4, "own")).unwrap();
        assert_eq!(read("hosts"), "192.0.2.9 db\n10.0.0.4\town\n");
        assert_eq!(read("resolv.conf"), "nameserver 192.0.2.53\n");

        update(container.path(), &config(4, "own\n192.0.2.66 db")).unwrap_err();
        generate(container.path(), &config(4, "own")).unwrap();
        assert_eq!(read("hosts"), hosts(&config(4, "own")));
    }
}
