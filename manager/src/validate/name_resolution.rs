//! Checks a container's host name and its entries in `/etc/hosts` and `/etc/resolv.conf`.
//!
//! A value that is more than one word would become another line or another setting in these files.

use std::net::IpAddr;

use proto::model::HOST_GATEWAY;
use proto::wire::ContainerSpec;

use super::limits;
use crate::error::Error;

/// `HOST_NAME_MAX` of the kernel.
const MAX_HOSTNAME_BYTES: usize = 64;
/// The number of search domains that the C library reads: see resolv.conf(5).
const MAX_SEARCH_DOMAINS: usize = 32;

pub fn check(field: &str, container: &ContainerSpec) -> Result<(), Error> {
    check_hosts(&format!("{field}.hosts"), &container.hosts)?;
    let Some(dns) = &container.dns_config else { return Ok(()) };
    let at = |name: &str| format!("{field}.dns_config.{name}");
    limits::count(&at("nameservers"), dns.nameservers.len())?;
    let invalid = dns.nameservers.iter().find(|server| server.parse::<IpAddr>().is_err());
    if let Some(server) = invalid {
        return Err(Error::invalid(at("nameservers"), server, "an IP address is needed"));
    }
    if dns.search.len() > MAX_SEARCH_DOMAINS {
        let given = format!("({} domains)", dns.search.len());
        return Err(Error::invalid(
            at("search"),
            given,
            format!("at most {MAX_SEARCH_DOMAINS} are searched"),
        ));
    }
    check_words(&at("search"), &dns.search, "a domain such as example.com, or . for none, is needed")?;
    limits::count(&at("options"), dns.options.len())?;
    check_words(&at("options"), &dns.options, "an option of resolv.conf such as ndots:1 is needed")
}

/// The placeholders of `hostname` are filled in.
pub fn check_hostname(field: &str, hostname: &str) -> Result<(), Error> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    if hostname.len() > MAX_HOSTNAME_BYTES {
        let remedy = format!("the kernel takes at most {MAX_HOSTNAME_BYTES} characters");
        return Err(Error::invalid(field, hostname, remedy));
    }
    if hostname.is_empty() || hostname.split('.').all(is_label) {
        return Ok(());
    }
    Err(Error::invalid(field, hostname, "a host name of letters, digits, - and . is needed"))
}

fn check_hosts(field: &str, hosts: &[String]) -> Result<(), Error> {
    limits::count(field, hosts.len())?;
    let is_entry = |line: &str| {
        let mut words = line.split_whitespace();
        let is_address = |word: &str| word == HOST_GATEWAY || word.parse::<IpAddr>().is_ok();
        let has_address = words.next().is_some_and(is_address);
        has_address && words.next().is_some() && !line.chars().any(char::is_control)
    };
    match hosts.iter().find(|line| !is_entry(line)) {
        Some(line) => Err(Error::invalid(
            field,
            line.escape_debug(),
            "an IP address and names are needed, in this order",
        )),
        None => Ok(()),
    }
}

fn check_words(field: &str, texts: &[String], remedy: &str) -> Result<(), Error> {
    let is_word =
        |text: &str| !text.is_empty() && text.len() <= 255 && text.chars().all(|c| c.is_ascii_graphic());
    match texts.iter().find(|text| !is_word(text)) {
        Some(text) => Err(Error::invalid(field, text.escape_debug(), remedy)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::container_spec::DnsConfig;

    use super::*;

    fn checked(change: impl FnOnce(&mut ContainerSpec)) -> Result<(), String> {
        let mut container = ContainerSpec::default();
        change(&mut container);
        let checked = check_hostname("c.hostname", &container.hostname).and(check("c", &container));
        checked.map_err(|error| error.to_string())
    }

    #[test]
    fn valid_names_and_addresses_are_accepted() {
        for name in ["", "box", "a.b-c.d"] {
            checked(|c| c.hostname = name.into()).unwrap();
        }
        checked(|c| {
            c.hosts = vec!["10.0.0.1 db db.local".into(), "fd00::1 six".into(), "host-gateway node".into()];
            c.dns_config = Some(DnsConfig {
                nameservers: vec!["192.0.2.1".into(), "fd00::53".into()],
                search: vec!["example.com".into(), ".".into()],
                options: vec!["ndots:1".into(), "rotate".into()],
            });
        })
        .unwrap();
    }

    #[test]
    fn invalid_names_and_addresses_are_refused() {
        let dns = |change: fn(&mut DnsConfig)| {
            checked(|c| change(c.dns_config.get_or_insert_default())).unwrap_err()
        };
        for (field, refused) in [
            ("hostname", checked(|c| c.hostname = "a b".into()).unwrap_err()),
            ("hostname", checked(|c| c.hostname = "-a".into()).unwrap_err()),
            ("hosts", checked(|c| c.hosts = vec!["db 10.0.0.1".into()]).unwrap_err()),
            ("hosts", checked(|c| c.hosts = vec!["10.0.0.1".into()]).unwrap_err()),
            ("hosts", checked(|c| c.hosts = vec!["10.0.0.1 a\n10.0.0.2 b".into()]).unwrap_err()),
            ("dns_config.nameservers", dns(|dns| dns.nameservers = vec!["ns1".into()])),
            ("dns_config.search", dns(|dns| dns.search = vec!["a b".into()])),
            ("dns_config.search", dns(|dns| dns.search = vec!["a".into(); 33])),
            ("dns_config.options", dns(|dns| dns.options = vec!["rotate\nnameserver 6.6.6.6".into()])),
        ] {
            assert!(
                refused.starts_with(&format!("c.{field} ")) && !refused.contains('\n'),
                "{field}: {refused}"
            );
        }
    }
}
