//! One line of a log, as HTML or as text. Both forms end with their only line break.

use access_log::Record;
use maud::html;
use prost_types::Timestamp;
use proto::printable;
use proto::wire::{LogMessage, LogStream};

use super::colours::Coloured;

pub struct Line {
    time: Timestamp,
    /// The name of the task or the node.
    writer: String,
    content: Coloured,
    /// The line was written to standard error, or is about a failed request.
    is_error: bool,
}

impl Line {
    pub fn of_output(message: &LogMessage, writer: String) -> Self {
        Self {
            time: message.timestamp.unwrap_or_default(),
            writer,
            content: Coloured::parse(String::from_utf8_lossy(&message.data).trim_end_matches(['\n', '\r'])),
            is_error: message.stream() == LogStream::Stderr,
        }
    }

    pub fn of_request(message: &LogMessage, writer: String) -> Option<Self> {
        let record = Record::from_line(&message.data)?;
        Some(Self {
            time: message.timestamp.unwrap_or_default(),
            writer,
            content: with_coloured_status(&record),
            is_error: record.is_error(),
        })
    }

    /// `search` is in lower case.
    pub fn contains(&self, search: &str) -> bool {
        search.is_empty() || self.content.plain().to_lowercase().contains(search)
    }

    /// The script fills in the time, in the browser's zone.
    pub fn html(&self) -> String {
        let line = html! {
            p.stderr[self.is_error] {
                time datetime=(self.time) {}
                b { (printable::line(&self.writer)) }
                span { (self.content) }
            }
        };
        line.into_string() + "\n"
    }

    pub fn text(&self) -> String {
        let line = format!("{} {} | {}", self.time, self.writer, self.content.plain());
        printable::line(&line).into_owned() + "\n"
    }
}

fn with_coloured_status(record: &Record) -> Coloured {
    let hue = match record.status {
        ..300 => "green",
        300..400 => "cyan",
        400..500 => "yellow",
        500.. => "red",
    };
    Coloured::with_first_word_in(hue, &record.to_string())
}
