//! Checks a container's host name and its entries in `/etc/resolv.conf`.
//!
//! A value that is more than one word would become another line or another setting in that file.

use proto::model::DnsConfig;

use super::limits;
use crate::error::Error;

/// The number of search domains that the C library reads: see resolv.conf(5).
const MAX_SEARCH_DOMAINS: usize = 32;

pub fn check_dns(field: &str, dns: &DnsConfig) -> Result<(), Error> {
    let at = |name: &str| format!("{field}.{name}");
    limits::count(format_args!("{field}.nameservers"), dns.nameservers.len())?;
    if dns.search.len() > MAX_SEARCH_DOMAINS {
        let given = format!("({} domains)", dns.search.len());
        return Err(Error::invalid(
            at("search"),
            given,
            format!("at most {MAX_SEARCH_DOMAINS} are searched"),
        ));
    }
    check_words(&at("search"), &dns.search, "a domain such as example.com, or . for none, is needed")?;
    limits::count(format_args!("{field}.options"), dns.options.len())?;
    check_words(&at("options"), &dns.options, "an option of resolv.conf such as ndots:1 is needed")
}

/// Checks the labels of a name (RFC 1123) whose placeholders are filled in.
pub fn check_hostname(field: &str, hostname: &str) -> Result<(), Error> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    if hostname.is_empty() || hostname.split('.').all(is_label) {
        return Ok(());
    }
    Err(Error::invalid(field, hostname, "a host name of letters, digits, - and . is needed"))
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
    use super::*;

    #[test]
    fn a_host_name_consists_of_labels() {
        let is_valid = |name| check_hostname("hostname", name).is_ok();
        assert_eq!(["", "box", "a.b-c.d"].map(is_valid), [true; 3]);
        assert_eq!(["a b", "-a", "a..b"].map(is_valid), [false; 3]);
    }

    #[test]
    fn domains_and_options_are_single_words() {
        let search = |search| DnsConfig { search, ..DnsConfig::default() };
        let options = |options| DnsConfig { options, ..DnsConfig::default() };
        check_dns("dns", &search(vec!["example.com".into(), ".".into()])).unwrap();
        check_dns("dns", &options(vec!["ndots:1".into(), "rotate".into()])).unwrap();
        for (field, dns) in [
            ("dns.search ", search(vec!["a b".into()])),
            ("dns.search ", search(vec!["a".into(); 33])),
            ("dns.options ", options(vec!["rotate\nnameserver 192.0.2.6".into()])),
        ] {
            let refused = check_dns("dns", &dns).unwrap_err().to_string();
            assert!(refused.starts_with(field) && !refused.contains('\n'), "{refused}");
        }
    }
}
