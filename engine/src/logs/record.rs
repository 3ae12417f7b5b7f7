//! Encodes and decodes one line of a log file: `{"log":"…","stream":"stdout","time":"…"}`, the format of Docker's
//! `json-file` driver.
//!
//! For output that is not UTF-8, `log` has replacement characters, as in Docker. A further field, `raw`, then has the
//! original bytes in base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use std::borrow::Cow;
use std::time::SystemTime;

use super::{LogLine, LogSource, timestamp};

const BEFORE_TEXT: &[u8] = br#"{"log":""#;
const BEFORE_STDOUT_TIME: &[u8] = br#"","stream":"stdout","time":""#;
const BEFORE_STDERR_TIME: &[u8] = br#"","stream":"stderr","time":""#;
/// The length of a [`timestamp`].
const TIME_BYTES: usize = 30;

#[derive(Deserialize)]
struct Record<'a> {
    #[serde(borrow)]
    log: Cow<'a, str>,
    #[serde(borrow)]
    stream: Cow<'a, str>,
    #[serde(borrow)]
    time: Cow<'a, str>,
    #[serde(default, borrow)]
    raw: Option<Cow<'a, str>>,
}

/// Decodes the usual records by the places of their fields, and leaves all others to the parser for JSON.
#[derive(Default)]
pub(super) struct Decoder {
    /// All lines of one read from a pipe have the same time.
    last_time: Option<([u8; TIME_BYTES], SystemTime)>,
}

impl Decoder {
    /// Returns `None` if the line is no record or is not wanted. Only the data of a wanted line is copied.
    pub(super) fn decode(
        &mut self,
        line: &[u8],
        mut wants: impl FnMut(LogSource, SystemTime) -> bool,
    ) -> Option<LogLine> {
        if let Some((text, source, time)) = self.fields(line) {
            if !wants(source, time) {
                return None;
            }
            if let Some(data) = unescape(text) {
                return Some(LogLine { time, source, data });
            }
        }
        parse_json(line).filter(|line| wants(line.source, line.time))
    }

    /// Returns whether the data of the record ends with a newline, or `None` if the line is no record.
    pub(super) fn ends_line(&mut self, line: &[u8]) -> Option<bool> {
        match self.fields(line) {
            Some((text, ..)) if text.ends_with(br"\n") && !text.ends_with(br"\\n") => Some(true),
            _ => parse(line).map(|line| line.data.ends_with(b"\n")),
        }
    }

    fn fields<'a>(&mut self, line: &'a [u8]) -> Option<(&'a [u8], LogSource, SystemTime)> {
        let line = line.strip_suffix(b"\n").unwrap_or(line).strip_prefix(BEFORE_TEXT)?;
        let (rest, stamp) = line.strip_suffix(br#""}"#)?.split_last_chunk::<TIME_BYTES>()?;
        let (text, source) = match rest.strip_suffix(BEFORE_STDOUT_TIME) {
            Some(text) => (text, LogSource::Stdout),
            None => (rest.strip_suffix(BEFORE_STDERR_TIME)?, LogSource::Stderr),
        };
        let time = match self.last_time {
            Some((last, time)) if last == *stamp => time,
            _ if plain_length(stamp) < TIME_BYTES => return None,
            _ => humantime::parse_rfc3339(str::from_utf8(stamp).ok()?).ok()?,
        };
        self.last_time = Some((*stamp, time));
        Some((text, source, time))
    }
}

/// `None` if the line is no record, because a crash has cut it off.
pub(crate) fn parse(line: &[u8]) -> Option<LogLine> {
    Decoder::default().decode(line, |_, _| true)
}

pub(super) fn parse_json(line: &[u8]) -> Option<LogLine> {
    let record: Record<'_> = serde_json::from_slice(line).ok()?;
    let source =
        [LogSource::Stdout, LogSource::Stderr].into_iter().find(|source| source.name() == record.stream)?;
    let data = match record.raw {
        Some(raw) => STANDARD.decode(raw.as_bytes()).ok()?,
        None => record.log.into_owned().into_bytes(),
    };
    Some(LogLine { time: humantime::parse_rfc3339(&record.time).ok()?, source, data })
}

/// Returns `None` for a text that [`escape`] would not have written.
fn unescape(mut text: &[u8]) -> Option<Vec<u8>> {
    str::from_utf8(text).ok()?;
    let mut data = Vec::with_capacity(text.len());
    loop {
        let (plain, rest) = text.split_at(plain_length(text));
        data.extend_from_slice(plain);
        let (byte, length) = match *rest {
            [] => return Some(data),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', byte @ (b'"' | b'\\'), ..] => (byte, 2),
            [b'\\', b'u', b'0', b'0', high @ (b'0' | b'1'), low, ..] => {
                (((high - b'0') << 4) | u8::try_from(char::from(low).to_digit(16)?).ok()?, 6)
            }
            _ => return None,
        };
        data.push(byte);
        text = &rest[length..];
    }
}

/// Encodes lines that have the same source and time.
pub(super) struct Encoder {
    /// The fields behind the text.
    fields: Vec<u8>,
}

impl Encoder {
    pub(super) fn new(source: LogSource, time: SystemTime) -> Self {
        let before = if source == LogSource::Stdout { BEFORE_STDOUT_TIME } else { BEFORE_STDERR_TIME };
        Self { fields: [before, timestamp::format(time).as_bytes(), b"\""].concat() }
    }

    /// Appends the record of `data` to `out`.
    pub(super) fn encode(&self, data: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(BEFORE_TEXT);
        if str::from_utf8(data).is_ok() {
            escape(data, out);
            out.extend_from_slice(&self.fields);
        } else {
            escape(String::from_utf8_lossy(data).as_bytes(), out);
            out.extend_from_slice(&self.fields);
            out.extend_from_slice(format!(",\"raw\":\"{}\"", STANDARD.encode(data)).as_bytes());
        }
        out.extend_from_slice(b"}\n");
    }
}

/// Appends the record of `data` to `out`.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn format(source: LogSource, data: &[u8], time: SystemTime, out: &mut Vec<u8>) {
    Encoder::new(source, time).encode(data, out);
}

fn escape(mut text: &[u8], out: &mut Vec<u8>) {
    loop {
        let (plain, rest) = text.split_at(plain_length(text));
        out.extend_from_slice(plain);
        let Some((byte, rest)) = rest.split_first() else { return };
        match byte {
            b'\n' => out.extend_from_slice(br"\n"),
            b'\r' => out.extend_from_slice(br"\r"),
            b'\t' => out.extend_from_slice(br"\t"),
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', *byte]),
            _ => {
                let low = b"0123456789abcdef"[usize::from(byte & 15)];
                out.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + (byte >> 4), low]);
            }
        }
        text = rest;
    }
}

/// The number of bytes before the first one that JSON has to escape.
pub(super) fn plain_length(text: &[u8]) -> usize {
    const BLOCK: usize = 16;
    let is_special = |byte: &u8| (*byte < 0x20) | (*byte == b'"') | (*byte == b'\\');
    // The compiler can test a whole block at once, since the fold has no early exit.
    let is_plain =
        |block: &&[u8; BLOCK]| block.iter().fold(0, |any, byte| any | u8::from(is_special(byte))) == 0;
    let skipped = text.as_chunks::<BLOCK>().0.iter().take_while(is_plain).count() * BLOCK;
    text[skipped..].iter().position(is_special).map_or(text.len(), |index| skipped + index)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn records_have_the_format_of_docker() {
        let mut out = Vec::new();
        format(LogSource::Stderr, b"say \"hi\"\t\n", UNIX_EPOCH + Duration::from_millis(1500), &mut out);
        let expected =
            r#"{"log":"say \"hi\"\t\n","stream":"stderr","time":"1970-01-01T00:00:01.500000000Z"}"#;
        assert_eq!(String::from_utf8(out).unwrap(), format!("{expected}\n"));
        assert_eq!(parse(&expected.as_bytes()[..40]), None);
    }

    proptest::proptest! {
        #[test]
        fn both_ways_to_decode_agree(text in r#"(\\|\\n|\\u00[0-9a-g]{2}|["nrtb/é\x01]|x{1,20}){0,8}"#) {
            let line = format!(r#"{{"log":"{text}","stream":"stdout","time":"2026-01-02T03:04:05.000000006Z"}}"#);
            let expected = parse_json(line.as_bytes());
            proptest::prop_assert_eq!(&parse(line.as_bytes()), &expected);
            if let Some(expected) = expected {
                let ends_line = Decoder::default().ends_line(line.as_bytes());
                proptest::prop_assert_eq!(ends_line, Some(expected.data.ends_with(b"\n")));
            }
        }

        #[test]
        fn any_bytes_are_decoded_unchanged(data in proptest::collection::vec(0u8.., 0..100)) {
            let mut out = Vec::new();
            let time = UNIX_EPOCH + Duration::from_nanos(1);
            format(LogSource::Stdout, &data, time, &mut out);
            proptest::prop_assert_eq!(out.iter().filter(|byte| **byte == b'\n').count(), 1);
            let expected = LogLine { time, source: LogSource::Stdout, data };
            proptest::prop_assert_eq!(parse(&out), Some(expected));
        }
    }
}
