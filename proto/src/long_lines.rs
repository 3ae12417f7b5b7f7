//! Puts the parts of long lines of output together.

use std::collections::BTreeMap;

use crate::wire::LogMessage;

/// The size of the parts into which nodes split a longer line.
pub const PART_BYTES: usize = 16 << 10;
/// A longer line is shown as several ones.
const MAX_LINE_BYTES: usize = 1 << 20;

/// Returns whether `data` is a part of a long line, and not its last one.
pub fn is_continued(data: &[u8]) -> bool {
    data.len() == PART_BYTES && !data.ends_with(b"\n")
}

/// The lines that have begun, and whose end has not come yet, by task and stream.
#[derive(Debug, Default)]
pub struct LongLines(BTreeMap<(String, i32), LogMessage>);

impl LongLines {
    /// Returns the whole line once its last part has come.
    pub fn join(&mut self, message: LogMessage) -> Option<LogMessage> {
        let is_last = !is_continued(&message.data);
        if is_last && self.0.is_empty() {
            return Some(message);
        }
        let task = message.context.as_ref().map(|context| context.task_id.clone());
        let source = (task.unwrap_or_default(), message.stream);
        let line = match self.0.remove(&source) {
            Some(mut line) => {
                line.data.extend(message.data);
                line
            }
            None => message,
        };
        if is_last || line.data.len() >= MAX_LINE_BYTES {
            return Some(line);
        }
        self.0.insert(source, line);
        None
    }

    /// The lines that have no end.
    pub fn rest(&mut self) -> impl Iterator<Item = LogMessage> + use<> {
        std::mem::take(&mut self.0).into_values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_is_one_line() {
        let mut lines = LongLines::default();
        let part = |stream, data: &[u8]| LogMessage { stream, data: data.into(), ..LogMessage::default() };
        let full = "x".repeat(PART_BYTES);
        assert_eq!(lines.join(part(1, full.as_bytes())), None);
        assert_eq!(lines.join(part(2, b"between\n")).unwrap().data, b"between\n");
        assert_eq!(lines.join(part(1, full.as_bytes())), None);
        assert_eq!(lines.join(part(1, b"end\n")).unwrap().data.len(), 2 * PART_BYTES + 4);
        assert_eq!(lines.join(part(1, full.as_bytes())), None);
        assert_eq!(lines.rest().map(|line| line.data.len()).collect::<Vec<_>>(), [PART_BYTES]);

        let endless = (0..1000).filter_map(|_| lines.join(part(1, full.as_bytes())));
        assert!(endless.map(|line| line.data.len()).max().unwrap() <= MAX_LINE_BYTES);
    }
}
