//! Composes the text of a container's `/etc/hosts`. Pure.

use crate::runtime::{ContainerConfig, HostEntry};

const LOCALHOST_V4: &str = "127.0.0.1\tlocalhost\n";
const LOCALHOST_V6: &str = "::1\tlocalhost ip6-localhost ip6-loopback
fe00::0\tip6-localnet
ff00::0\tip6-mcastprefix
ff02::1\tip6-allnodes
ff02::2\tip6-allrouters
";

/// `of_node` is the node's own file, which replaces the defaults on the node's network. The container's entries come before
/// it, so they win.
pub(super) fn text(config: &ContainerConfig, of_node: &str, node_has_ipv6: bool) -> String {
    let has_ipv6 = node_has_ipv6 && !disables_ipv6(config);

    let mut text = String::new();
    if of_node.is_empty() {
        text += LOCALHOST_V4;
        text += if has_ipv6 { LOCALHOST_V6 } else { "" };
    }
    for HostEntry { address, names } in &config.hosts {
        if has_ipv6 || address.is_ipv4() {
            text += &format!("{address}\t{}\n", names.join(" "));
        }
    }
    text + of_node
}

/// A program that finds `::1` for `localhost` would fail to listen on it.
fn disables_ipv6(config: &ContainerConfig) -> bool {
    config.sysctls.iter().any(|(name, value)| {
        let parts = Vec::from_iter(name.split(['.', '/']));
        matches!(parts[..], ["net", "ipv6", "conf", "all" | "lo", "disable_ipv6"]) && value.trim() != "0"
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_entry(address: &str) -> ContainerConfig {
        let entry = HostEntry { address: address.parse().unwrap(), names: vec!["a".into(), "b".into()] };
        ContainerConfig { hosts: vec![entry], ..ContainerConfig::default() }
    }

    #[test]
    fn the_entries_of_the_node_follow_those_of_the_container() {
        let of_node = "127.0.0.1 localhost\n::1 ip6-loopback\n# 10.0.0.1 a\n\n192.0.2.1\th1 h1.lab # own\n";

        assert_eq!(text(&with_entry("10.0.0.2"), of_node, true), format!("10.0.0.2\ta b\n{of_node}"));
    }

    #[test]
    fn without_ipv6_there_are_no_lines_for_it() {
        let mut config = with_entry("fd00::2");
        assert_eq!(text(&config, "", false), LOCALHOST_V4);

        config.sysctls.insert("net.ipv6.conf.all.disable_ipv6".into(), "1".into());
        assert_eq!(text(&config, "", true), LOCALHOST_V4);
    }
}
