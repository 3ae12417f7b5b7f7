//! The properties of the parsers for the options of log drivers and for the usual records.

use fuzz_target::{Target, texts};

use super::{Origin, record};

const OPTIONS: [&str; 4] = [
    "local\nmax-size=1.5m\nmax-file=2\ncompress=true\nenv-regex=^A\ntag={{.Name}}/{{index .ContainerLabels \"a\"}}",
    "syslog\nsyslog-address=tcp+tls://[::1]:6514\nsyslog-facility=local0\nsyslog-tls-ca-cert=/ca.pem",
    "gelf\ngelf-address=udp://logs:12201\ngelf-compression-level=-1",
    "fluentd\nfluentd-address=unix:///run/f\nfluentd-retry-wait=1m30s\nfluentd-buffer-limit=1k",
];
const RECORD: &str =
    r#"{"log":"a \"b\" \u001b[0m\\n\n","stream":"stdout","time":"2026-01-02T03:04:05.000000006Z"}"#;

pub const LOG_OPTIONS: Target = Target { name: "log-options", seeds: || texts(&OPTIONS), check: options };
pub const LOG_DECODERS: Target = Target { name: "log-decoders", seeds: || texts(&[RECORD]), check: decoders };

/// Accepted options have limits with which output can be kept, and a tag that can be expanded.
fn options(input: &[u8]) -> Option<()> {
    let mut lines = str::from_utf8(input).ok()?.lines();
    let driver = lines.next()?;
    let options =
        lines.filter_map(|line| line.split_once('=')).map(|(name, value)| (name.into(), value.into()));
    let options = options.collect();
    let config = super::config(driver, &options).ok()?;
    assert!(config.files.is_none_or(|files| files.max_bytes != Some(0) && files.max_files != Some(0)));
    assert!(config.remote.is_none_or(|remote| remote.buffer_bytes > 0));
    Origin::default().expand(&config.tag.unwrap_or_default(), &options);
    Some(())
}

/// The fast way to decode a record has the same result as the parser for JSON.
fn decoders(input: &[u8]) -> Option<()> {
    let line = record::parse(input);
    assert_eq!(line, record::parse_json(input));
    line.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        LOG_OPTIONS.test();
        LOG_DECODERS.test();
    }
}
