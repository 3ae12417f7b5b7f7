//! Shows the output of a builder, without the secrets that a `RUN` has printed.

use std::cmp::Reverse;
use std::collections::VecDeque;

use super::secrets::Secrets;
use crate::output::warning::{Lines, note};

/// The lines of a failed build that are shown although the user wants no progress.
const LAST_LINES: usize = 20;
/// A shorter line of a secret, such as a bracket, appears in any output.
const MIN_HIDDEN_BYTES: usize = 4;

pub struct Output {
    is_quiet: bool,
    /// The lines of all secrets, the longest first.
    hidden: Vec<String>,
    unseen: VecDeque<String>,
}

impl Output {
    pub fn new(secrets: &Secrets, is_quiet: bool) -> Self {
        let mut hidden = Vec::new();
        for secret in secrets.values() {
            let text = String::from_utf8_lossy(secret.expose());
            let lines = text.lines().map(str::trim).filter(|line| line.len() >= MIN_HIDDEN_BYTES);
            hidden.extend(lines.map(String::from));
        }
        hidden.sort_by_key(|line| Reverse(line.len()));

        Self { is_quiet, hidden, unseen: VecDeque::new() }
    }

    pub fn show(&mut self, line: &str) {
        let line = self.without_secrets(line);
        if !self.is_quiet {
            return note(format_args!("  {line}"));
        }

        if self.unseen.len() == LAST_LINES {
            self.unseen.pop_front();
        }
        self.unseen.push_back(line);
    }

    /// Returns the error for a failed build.
    pub fn failure(&self, reason: &str) -> anyhow::Error {
        let lines = self.unseen.iter().cloned().chain([self.without_secrets(reason)]);
        Lines(lines.collect()).into()
    }

    fn without_secrets(&self, line: &str) -> String {
        self.hidden.iter().fold(line.to_owned(), |line, secret| line.replace(secret, "[secret]"))
    }
}

#[cfg(test)]
mod tests {
    use proto::model::Sensitive;

    use super::*;

    #[test]
    fn no_line_of_a_secret_is_shown() {
        let secrets = Secrets::from([("key".into(), Sensitive::new(b"{\n  hunter2\r\nhunter22\n".to_vec()))]);
        let mut output = Output::new(&secrets, true);
        output.show("{ hunter22 }");
        assert_eq!(output.failure("bad token hunter2").to_string(), "{ [secret] }\nbad token [secret]");
    }
}
