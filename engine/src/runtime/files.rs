//! Generates `/etc/hosts`, `/etc/resolv.conf` and `/etc/hostname` of a container.
//!
//! The files are in the container's directory, are mounted over those of the image, and are removed with the container.

use std::fmt::Write;
use std::io;
use std::path::{Path, PathBuf};

use super::spec::{self, BindMount};
use super::{ContainerConfig, Error};
use crate::dns;
use crate::resolv_conf::ResolvConf;

const LOCALHOST: &str = "127.0.0.1\tlocalhost
::1\tlocalhost ip6-localhost ip6-loopback
fe00::0\tip6-localnet
ff00::0\tip6-mcastprefix
ff02::1\tip6-allnodes
ff02::2\tip6-allrouters
";

/// The directory of the generated files. It exists as long as the container does.
pub(super) fn directory(container: &Path) -> PathBuf {
    container.join("etc")
}

/// Writes the files and returns their mounts. Existing files are overwritten, since a mount does not follow a rename.
pub(super) fn generate(container: &Path, config: &ContainerConfig) -> Result<Vec<BindMount>, Error> {
    let directory = directory(container);
    std::fs::create_dir_all(&directory).map_err(Error::io("create", &directory))?;
    let files = [
        ("hosts", hosts(config)),
        ("resolv.conf", resolv_conf(config, &node_resolv_conf()).to_string()),
        ("hostname", format!("{}\n", spec::hostname(config))),
    ];
    files
        .into_iter()
        .map(|(name, text)| {
            let source = directory.join(name);
            std::fs::write(&source, text).map_err(Error::io("write", &source))?;
            Ok(BindMount::new(source, Path::new("/etc").join(name), config.read_only))
        })
        .collect()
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
    let mut text = LOCALHOST.to_owned();
    for entry in &config.hosts {
        let _ = writeln!(text, "{}\t{}", entry.address, entry.names.join(" "));
    }
    text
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
    fn hosts_ends_with_the_additional_lines() {
        let entry = HostEntry { address: "10.0.0.2".parse().unwrap(), names: vec!["a".into(), "b".into()] };
        let config = ContainerConfig { hosts: vec![entry], ..ContainerConfig::default() };
        assert!(hosts(&config).starts_with("127.0.0.1\tlocalhost\n"));
        assert!(hosts(&config).ends_with("\n10.0.0.2\ta b\n"));
    }
}
