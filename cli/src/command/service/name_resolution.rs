//! The options of `service update` for `/etc/hosts` and DNS.

use std::net::IpAddr;

use clap::Args;
use proto::wire::ContainerSpec;

use crate::input::list_changes::change_list;
use crate::input::settings::{self, HostMapping};

#[derive(Debug, Args)]
pub struct NameResolution {
    /// Add an entry of /etc/hosts: <host>:<address>
    #[arg(long, value_name = "HOST", value_parser = settings::extra_host)]
    host_add: Vec<String>,
    /// Remove a host from /etc/hosts: <host> with all its addresses, or <host>:<address>
    #[arg(long, value_name = "HOST", value_parser = settings::host_mapping)]
    host_rm: Vec<HostMapping>,
    /// Add a DNS server
    #[arg(long, value_name = "ADDR")]
    dns_add: Vec<IpAddr>,
    /// Remove a DNS server
    #[arg(long, value_name = "ADDR")]
    dns_rm: Vec<IpAddr>,
    /// Add a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_add: Vec<String>,
    /// Remove a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_rm: Vec<String>,
    /// Add or change a DNS resolver option
    #[arg(long, value_name = "OPTION")]
    dns_option_add: Vec<String>,
    /// Remove a DNS resolver option
    #[arg(long, value_name = "OPTION")]
    dns_option_rm: Vec<String>,
}

impl NameResolution {
    pub fn change(&self, container: &mut ContainerSpec) {
        remove_hosts(&mut container.hosts, &self.host_rm);
        change_list(&mut container.hosts, &self.host_add, &[]);
        let lists = [&self.dns_search_add, &self.dns_search_rm, &self.dns_option_add, &self.dns_option_rm];
        if self.dns_add.is_empty() && self.dns_rm.is_empty() && lists.iter().all(|list| list.is_empty()) {
            // Adding an empty DNS configuration would change the spec, and so replace all tasks.
            return;
        }
        let dns = container.dns_config.get_or_insert_default();
        change_list(&mut dns.nameservers, &to_strings(&self.dns_add), &to_strings(&self.dns_rm));
        change_list(&mut dns.search, &self.dns_search_add, &self.dns_search_rm);
        // An option replaces that with the same name, for example `ndots:2` replaces `ndots:1`.
        let name = |option: &str| option.split(':').next().unwrap_or_default().to_owned();
        dns.options.retain(|option| !self.dns_option_add.iter().any(|added| name(added) == name(option)));
        change_list(&mut dns.options, &self.dns_option_add, &self.dns_option_rm);
    }
}

/// Removes hosts from lines of `/etc/hosts`, each of which has an address and one or more names. Other names stay.
fn remove_hosts(lines: &mut Vec<String>, removed: &[HostMapping]) {
    lines.retain_mut(|line| {
        let mut words = line.split_whitespace();
        let address = words.next().unwrap_or_default();
        let names: Vec<&str> = words.collect();
        let is_removed = |name: &str| {
            removed.iter().any(|(host, only)| {
                host.eq_ignore_ascii_case(name)
                    && (only.is_none() || *only == settings::host_address(address))
            })
        };
        let kept: Vec<&str> = names.iter().copied().filter(|name| !is_removed(name)).collect();
        if kept.len() == names.len() {
            return true;
        }
        let is_needed = !kept.is_empty();
        *line = format!("{address} {}", kept.join(" "));
        is_needed
    });
}

fn to_strings(addresses: &[IpAddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        name_resolution: NameResolution,
    }

    fn change(container: &mut ContainerSpec, arguments: &[&str]) {
        Command::try_parse_from(["update"].iter().chain(arguments))
            .unwrap()
            .name_resolution
            .change(container);
    }

    #[test]
    fn entries_are_added_only_once_changed_and_removed() {
        let mut container = ContainerSpec::default();
        change(&mut container, &[]);
        assert_eq!(container, ContainerSpec::default());
        let more = ["--host-add", "db:10.0.0.1", "--dns-add", "192.0.2.1", "--dns-search-add", "a.b"];
        change(&mut container, &[&more[..], &["--dns-option-add", "ndots:1"]].concat());
        change(&mut container, &more);
        change(&mut container, &["--dns-option-add", "ndots:2", "--dns-option-add", "rotate"]);
        let dns = container.dns_config.clone().unwrap();
        assert_eq!((container.hosts.len(), dns.nameservers.len(), dns.search.len()), (1, 1, 1));
        assert_eq!(dns.options, ["ndots:2", "rotate"]);
        let less = ["--host-rm", "db:10.0.0.1", "--dns-rm", "192.0.2.1", "--dns-search-rm", "a.b"];
        change(
            &mut container,
            &[&less[..], &["--dns-option-rm", "rotate", "--dns-option-rm", "ndots:2"]].concat(),
        );
        let dns = container.dns_config.unwrap();
        assert!(container.hosts.is_empty() && dns == Default::default(), "{dns:?}");
    }

    #[test]
    fn a_host_is_removed_from_lines_with_several_names() {
        let lines = ["192.0.2.1 a b", "192.0.2.2 a", "2001:DB8::1 a", "host-gateway node"];
        let after = |removed: &str| {
            let hosts = lines.map(str::to_owned).into();
            let mut container = ContainerSpec { hosts, ..ContainerSpec::default() };
            change(&mut container, &["--host-rm", removed]);
            container.hosts
        };
        assert_eq!(after("a"), ["192.0.2.1 b", "host-gateway node"]);
        assert_eq!(after("a:192.0.2.1"), ["192.0.2.1 b", lines[1], lines[2], lines[3]]);
        assert_eq!(after("a=[2001:db8::1]"), [lines[0], lines[1], lines[3]]);
        assert_eq!(after("node:host-gateway"), lines[..3]);
        assert_eq!(after("other"), lines);
    }
}
