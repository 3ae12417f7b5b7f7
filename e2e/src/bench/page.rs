//! Rewrites the generated parts of `docs/reference/benchmarks.md`, which stand between `<!-- begin NAME -->`
//! and `<!-- end -->`.
//!
//! Each table has a *setup*: one line that names its revision, machine and peers. The part `setup` states the
//! most common one, and any table with another states its own. So the page never mixes revisions silently.

const BEGIN: &str = "<!-- begin ";
const AFTER_NAME: &str = " -->\n";
const END: &str = "\n<!-- end -->";
const SETUP: &str = "setup";

/// A benchmark's table, with the setup in which it was measured.
#[derive(Clone, Copy, Debug)]
pub struct Measured<'a> {
    pub table: &'a str,
    pub setup: &'a str,
}

#[derive(Debug)]
pub struct Page<'a> {
    head: &'a str,
    parts: Vec<Part<'a>>,
}

#[derive(Debug)]
struct Part<'a> {
    name: &'a str,
    content: Content<'a>,
    /// The handwritten text up to the next part.
    prose: &'a str,
}

#[derive(Debug)]
enum Content<'a> {
    CommonSetup,
    Table(Measured<'a>),
}

impl<'a> Page<'a> {
    pub fn parse(text: &'a str) -> Result<Self, String> {
        let mut pieces = text.split(BEGIN);
        let head = pieces.next().unwrap_or_default();
        let mut common_setup = None;
        let mut parts = Vec::new();

        for piece in pieces {
            let (name, rest) = piece.split_once(AFTER_NAME).ok_or("a marker of the page is not closed")?;
            let (body, prose) = rest.split_once(END).ok_or(format!("the part {name} has no end marker"))?;

            let content = if name == SETUP {
                common_setup = Some(body);
                Content::CommonSetup
            } else {
                let common_setup = common_setup.ok_or(format!("the part {SETUP} must come before {name}"))?;
                let (table, setup) = body.split_once("\n\n").unwrap_or((body, common_setup));
                Content::Table(Measured { table, setup })
            };
            parts.push(Part { name, content, prose });
        }
        Ok(Self { head, parts })
    }

    pub fn has_table(&self, name: &str) -> bool {
        self.tables().any(|(own, _)| own == name)
    }

    pub fn replace_table(&mut self, name: &str, measured: Measured<'a>) {
        for part in self.parts.iter_mut().filter(|part| part.name == name) {
            part.content = Content::Table(measured);
        }
    }

    pub fn render(&self) -> String {
        let common_setup = self.common_setup();
        let mut text = self.head.to_owned();

        for Part { name, content, prose } in &self.parts {
            let body = match *content {
                Content::CommonSetup => common_setup,
                Content::Table(Measured { table, setup }) if setup == common_setup => table,
                Content::Table(Measured { table, setup }) => &format!("{table}\n\n{setup}"),
            };
            text.extend([BEGIN, name, AFTER_NAME, body, END, prose]);
        }
        text
    }

    fn common_setup(&self) -> &'a str {
        let setups = Vec::from_iter(self.tables().map(|(_, measured)| measured.setup));
        let uses = |setup: &&str| setups.iter().filter(|other| *other == setup).count();
        setups.iter().copied().max_by_key(uses).unwrap_or_default()
    }

    fn tables(&self) -> impl Iterator<Item = (&'a str, Measured<'a>)> {
        self.parts.iter().filter_map(|part| match part.content {
            Content::Table(measured) => Some((part.name, measured)),
            Content::CommonSetup => None,
        })
    }
}

/// Returns the last table in a benchmark's output. Whatever comes before it shows progress.
pub fn last_table(output: &str) -> Option<String> {
    let lines = Vec::from_iter(output.lines());
    let table = lines.rsplit(|line| !line.starts_with('|')).find(|rows| !rows.is_empty())?;
    Some(table.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page([setup, a, b, c]: [&str; 4]) -> String {
        let parts = [("setup", setup), ("a", a), ("b", b), ("c", c)]
            .map(|(name, body)| format!("<!-- begin {name} -->\n{body}\n<!-- end -->\n\nAfter {name}.\n"));
        format!("# Title\n\n{}", parts.concat())
    }

    fn measure(text: &str, name: &str) -> String {
        let mut page = Page::parse(text).unwrap();
        page.replace_table(name, Measured { table: "| 2 |", setup: "New." });
        page.render()
    }

    #[test]
    fn each_table_keeps_its_setup_while_a_run_replaces_one_after_the_other() {
        let text = measure(&page(["Old.", "| 1 |", "| 1 |", "| 1 |"]), "a");
        assert_eq!(text, page(["Old.", "| 2 |\n\nNew.", "| 1 |", "| 1 |"]));

        let text = measure(&text, "c");
        assert_eq!(text, page(["New.", "| 2 |", "| 1 |\n\nOld.", "| 2 |"]));

        let text = measure(&text, "b");
        assert_eq!(text, page(["New.", "| 2 |", "| 2 |", "| 2 |"]));
    }

    #[test]
    fn a_page_with_a_missing_marker_is_refused() {
        let error_without = |marker| Page::parse(&page(["x"; 4]).replacen(marker, "", 1)).unwrap_err();
        assert_eq!(error_without("<!-- end -->"), "the part setup has no end marker");
        assert_eq!(error_without("<!-- begin setup -->"), "the part setup must come before a");
    }

    #[test]
    fn the_manual_is_unchanged_by_a_rewrite() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/benchmarks.md");
        let text = std::fs::read_to_string(path).unwrap();
        assert_eq!(Page::parse(&text).unwrap().render(), text);
    }

    #[test]
    fn only_the_last_table_of_an_output_counts() {
        assert_eq!(last_table("| step |\n\n| a |\r\n| b |\ndone\n").unwrap(), "| a |\n| b |");
        assert_eq!(last_table("done\n"), None);
    }
}
