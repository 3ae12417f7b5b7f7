//! The pages that `inspect --pretty` prints: names and values, aligned with tabs as in Docker.

use std::fmt::Display;

use proto::printable;

const TAB_WIDTH: usize = 8;

/// A name has as many spaces in front as it is nested. Empty values and empty sections are left out.
pub struct Page {
    text: String,
    /// The column at which values begin, unless their name is longer.
    column: usize,
}

impl Page {
    pub const fn new(column: usize) -> Self {
        Self { text: String::new(), column }
    }

    pub fn line(&mut self, line: &str) {
        self.text.extend([&*printable::line(line), "\n"]);
    }

    pub fn field(&mut self, name: &str, value: impl Display) {
        let value = value.to_string();
        if !value.is_empty() {
            let tabs = self.column.saturating_sub(name.len() + 1).div_ceil(TAB_WIDTH);
            let gap = if tabs == 0 { " ".to_owned() } else { "\t".repeat(tabs) };
            self.line(&format!("{name}:{gap}{value}"));
        }
    }

    pub fn optional(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.field(name, value);
        }
    }

    pub fn words(&mut self, name: &str, words: impl IntoIterator<Item = impl Display>) {
        self.field(name, Vec::from_iter(words.into_iter().map(|word| word.to_string())).join(" "));
    }

    pub fn section(&mut self, name: &str, fill: impl FnOnce(&mut Self)) {
        let mut section = Self::new(self.column);
        fill(&mut section);
        if !section.text.is_empty() {
            self.text.extend([&*printable::line(name), ":\n", &section.text]);
        }
    }

    /// Adds a section with one line for each label, each beginning with `bullet`.
    pub fn labels<'a>(
        &mut self,
        name: &str,
        bullet: &str,
        labels: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) {
        self.section(name, |page| {
            for (key, value) in labels {
                let sign = if value.is_empty() { "" } else { "=" };
                page.line(&format!("{bullet}{key}{sign}{value}"));
            }
        });
    }

    pub fn into_text(self) -> String {
        self.text
    }
}

/// Prints a size such as `1.5MiB`, as Docker does for memory.
pub fn binary_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let power = bytes.checked_ilog2().unwrap_or(0) / 10;
    let number = format!("{:.2}", bytes as f64 / (1_u64 << (10 * power)) as f64);
    format!("{}{}", number.trim_end_matches('0').trim_end_matches('.'), UNITS[power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_aligned_and_empty_ones_left_out() {
        let mut page = Page::new(16);
        page.field("ID", "abc");
        page.section("Placement", |page| page.field(" Constraints", ""));
        page.section("UpdateConfig", |page| {
            page.field(" Parallelism", 1);
            page.field(" Monitoring Period", "5s");
        });
        assert_eq!(page.into_text(), "ID:\t\tabc\nUpdateConfig:\n Parallelism:\t1\n Monitoring Period: 5s\n");
    }

    #[test]
    fn a_label_adds_no_lines() {
        let mut page = Page::new(16);
        page.labels("Labels", " ", [(&"k".to_owned(), &"a\nID:\x1b[2J".to_owned())]);
        assert_eq!(page.into_text(), "Labels:\n k=a\\nID:\\u{1b}[2J\n");
    }
}
