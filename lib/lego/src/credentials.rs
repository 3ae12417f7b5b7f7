//! Reads a DNS provider's environment variables, as people write them for a shell or in a Compose file.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use zeroize::Zeroizing;

const MAX_KIB: usize = 64;
/// Shorter values are settings such as a TTL, and occur in any text.
const MIN_SECRET_BYTES: usize = 4;
/// lego's other variables would override the order, run hooks, or log requests with their credentials.
const DNS_SETTINGS: [&str; 2] = ["LEGO_DISABLE_CNAME_SUPPORT", "LEGO_EXPERIMENTAL_DNS_TCP_ONLY"];
/// Only lego 5 reads this variable, so it becomes an argument.
pub(crate) const PROPAGATION_WAIT: &str = "LEGO_DNS_PROPAGATION_WAIT";
/// The wait must fit into the time limit of an order.
const MAX_WAIT_SECONDS: u64 = 3600;

pub struct Credentials {
    variables: BTreeMap<String, Zeroizing<String>>,
    /// A pause that replaces the queries to the domain's name servers, which some networks block.
    pub(crate) propagation_wait: Option<Duration>,
}

/// No message repeats a value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCredentials {
    #[error("expected a text of at most {MAX_KIB} KiB")]
    NotText,
    #[error("line {0} is not NAME=value: \"lego dnshelp -c PROVIDER\" lists the names")]
    Malformed(usize),
    #[error("the quote in line {0} is never closed")]
    OpenQuote(usize),
    #[error("{0} is not a setting of a DNS provider: remove it")]
    Reserved(String),
    #[error("{PROPAGATION_WAIT} must be a time from 1s to 60m, such as 90s or 5m")]
    Wait,
}

impl Credentials {
    pub fn parse(file: &[u8]) -> Result<Self, InvalidCredentials> {
        let text = Zeroizing::new(text_encoding::decode(file).map_err(|_| InvalidCredentials::NotText)?);
        if text.len() > MAX_KIB * 1024 || text.contains('\0') {
            return Err(InvalidCredentials::NotText);
        }

        let mut variables = BTreeMap::new();
        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }

            let (name, start) = split_assignment(line).ok_or(InvalidCredentials::Malformed(number))?;
            if is_reserved(name) {
                return Err(InvalidCredentials::Reserved(name.into()));
            }
            let value = read_value(start, lines.by_ref().map(|(line, _)| line));
            variables.insert(name.to_owned(), value.ok_or(InvalidCredentials::OpenQuote(number))?);
        }

        let wait = variables.remove(PROPAGATION_WAIT);
        let propagation_wait =
            wait.map(|text| read_wait(&text).ok_or(InvalidCredentials::Wait)).transpose()?;
        Ok(Self { variables, propagation_wait })
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.variables.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Replaces each value in `text` with its variable's name.
    pub(crate) fn redact(&self, text: &str) -> String {
        let mut secrets =
            Vec::from_iter(self.variables().filter(|(_, value)| value.len() >= MIN_SECRET_BYTES));
        secrets.sort_by_key(|(_, value)| Reverse(value.len()));
        secrets.into_iter().fold(text.into(), |text, (name, value)| text.replace(value, &format!("${name}")))
    }
}

fn split_assignment(line: &str) -> Option<(&str, &str)> {
    let line = line.strip_prefix("export ").or_else(|| line.strip_prefix("- ")).unwrap_or(line).trim_start();
    let line = line.strip_prefix('"').and_then(|line| line.strip_suffix('"')).unwrap_or(line);
    let (name, value) = line.split_once(['=', ':'])?;

    let name = name.trim_end();
    let is_name = name.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
    (is_name && !name.is_empty()).then_some((name, value.trim_start()))
}

fn is_reserved(name: &str) -> bool {
    let is_dns_setting = DNS_SETTINGS.contains(&name) || name == PROPAGATION_WAIT;
    name == "PATH" || name.starts_with("LD_") || (name.starts_with("LEGO_") && !is_dns_setting)
}

fn read_wait(text: &str) -> Option<Duration> {
    let seconds = match text.strip_suffix('m') {
        Some(minutes) => minutes.parse::<u64>().ok()?.checked_mul(60)?,
        None => text.strip_suffix('s')?.parse().ok()?,
    };
    (1..=MAX_WAIT_SECONDS).contains(&seconds).then(|| Duration::from_secs(seconds))
}

/// A value in quotes may span lines, as a key in JSON or PEM does.
fn read_value<'a>(start: &'a str, mut more: impl Iterator<Item = &'a str>) -> Option<Zeroizing<String>> {
    let Some(quote @ ('"' | '\'')) = start.chars().next() else {
        let uncommented = start.split_once(" #").map_or(start, |(value, _)| value.trim_end());
        return Some(Zeroizing::new(uncommented.into()));
    };

    let mut value = Zeroizing::new(String::new());
    let mut line = start[1..].chars();
    loop {
        match line.next() {
            Some(next) if next == quote => return Some(value),
            Some('\\') if quote == '"' && line.as_str().starts_with(['"', '\\', '$']) => {
                value.extend(line.next());
            }
            Some(next) => value.push(next),
            None => {
                value.push('\n');
                line = more.next()?.chars();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::InvalidCredentials::{Malformed, OpenQuote, Reserved, Wait};
    use super::*;

    fn value(file: &[u8]) -> String {
        Credentials::parse(file).unwrap().variables["DNS_KEY"].to_string()
    }

    #[test]
    fn all_spellings_give_the_same_value() {
        for text in [
            "DNS_KEY=a:b#=",
            "# ours\r\n\r\nexport DNS_KEY='a:b#=' # new\r\n",
            "DNS_KEY = a:b#= # new",
            "  - \"DNS_KEY=a:b#=\"",
            "  DNS_KEY: \"a:b#=\"",
        ] {
            let marked = format!("\u{feff}{text}");
            let utf16 = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
            for file in [text.as_bytes(), marked.as_bytes(), &utf16] {
                assert_eq!(value(file), "a:b#=", "{text}");
            }
        }
    }

    #[test]
    fn quotes_can_hold_json() {
        assert_eq!(value(b"DNS_KEY='{\n \"a\": 1\n}'\nTTL=1"), "{\n \"a\": 1\n}");
        assert_eq!(value(br#"DNS_KEY="{\"a\": \"\n\"}""#), r#"{"a": "\n"}"#);
    }

    #[test]
    fn a_mistake_is_named_without_its_value() {
        for (text, error) in [
            ("aHVudGVyMg==", Malformed(1)),
            ("A=1\nB='hunter2\n", OpenQuote(2)),
            ("LEGO_SERVER=x", Reserved("LEGO_SERVER".into())),
            ("LD_PRELOAD=x", Reserved("LD_PRELOAD".into())),
            ("LEGO_DNS_PROPAGATION_WAIT=90", Wait),
            ("LEGO_DNS_PROPAGATION_WAIT=61m", Wait),
        ] {
            assert_eq!(Credentials::parse(text.as_bytes()).err(), Some(error));
        }
    }

    #[test]
    fn a_value_that_contains_another_is_redacted_whole() {
        let credentials = Credentials::parse(b"LOGIN=anna\nPASSWORD=anna123\nTTL=1").unwrap();
        assert_eq!(credentials.redact("401 for anna:anna123"), "401 for $LOGIN:$PASSWORD");
    }
}
