//! The patterns of a `.dockerignore` file.
//!
//! A pattern starts at the root of the context, and covers everything below what it matches. The last one that matches decides.

use anyhow::{Result, anyhow};
use regex::Regex;

pub struct Ignored(Vec<Pattern>);

struct Pattern {
    regex: Regex,
    /// The pattern up to its first wildcard.
    beginning: String,
    is_exception: bool,
}

impl Ignored {
    pub fn parse(text: &str) -> Result<Self> {
        let lines =
            (1..).zip(text.lines()).filter(|(_, line)| !line.starts_with('#') && !line.trim().is_empty());
        let patterns = lines.map(|(number, line)| {
            Pattern::parse(line.trim())
                .ok_or_else(|| anyhow!("line {number}: {:?} is not a valid pattern", line.trim()))
        });
        patterns.collect::<Result<_>>().map(Self)
    }

    pub fn has(&self, path: &str) -> bool {
        self.0
            .iter()
            .rfind(|pattern| pattern.regex.is_match(path))
            .is_some_and(|pattern| !pattern.is_exception)
    }

    /// Returns whether an exception may match something in this folder.
    pub fn may_except_within(&self, folder: &str) -> bool {
        let folder = format!("{folder}/");
        let mut exceptions = self.0.iter().filter(|pattern| pattern.is_exception);
        exceptions
            .any(|Pattern { beginning, .. }| beginning.starts_with(&folder) || folder.starts_with(beginning))
    }
}

impl Pattern {
    fn parse(line: &str) -> Option<Self> {
        let (is_exception, text) =
            line.strip_prefix('!').map_or((false, line), |rest| (true, rest.trim_start()));
        let text = clean(text);
        let (mut regex, mut rest) = (String::new(), text.as_str());
        while let Some(first) = rest.chars().next() {
            let (length, part) = match first {
                '*' if rest.starts_with("**/") => (3, "(.*/)?".into()),
                '*' if rest.starts_with("**") => (2, ".*".into()),
                '*' => (1, "[^/]*".into()),
                '?' => (1, "[^/]".into()),
                '[' => rest.find(']').map(|end| (end + 1, rest[..=end].into()))?,
                '\\' => rest[1..]
                    .chars()
                    .next()
                    .map(|next| (1 + next.len_utf8(), regex::escape(&next.to_string())))?,
                _ => (first.len_utf8(), regex::escape(&first.to_string())),
            };
            regex += &part;
            rest = &rest[length..];
        }
        let beginning = text.split(['*', '?', '[', '\\']).next().unwrap_or_default().into();
        Some(Self { regex: Regex::new(&format!("(?s)^{regex}(/|$)")).ok()?, beginning, is_exception })
    }
}

/// Resolves `.` and `..`, and drops the slashes at both ends.
fn clean(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !["", "."].contains(part)) {
        match parts.last() {
            Some(last) if part == ".." && *last != ".." => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// The ends of lines make no difference, and a folder is searched if it has a file that is not ignored.
#[cfg(any(test, feature = "fuzzing"))]
pub const IGNORE_FILES: fuzz_target::Target = fuzz_target::Target {
    name: "ignore-files",
    seeds: || fuzz_target::texts(&["# note\n/a/\n!a/b*\n**/[b-c]?\n./x/../a\\*", "*\n! **/c"]),
    check: |input| {
        let text = str::from_utf8(input).ok()?;
        let (ignored, windows) =
            (Ignored::parse(text).ok()?, Ignored::parse(&text.replace('\n', "\r\n")).ok()?);
        assert_eq!(ignored.has("a/b/c"), windows.has("a/b/c"));
        assert!(ignored.has("a/b/c") || !ignored.has("a") || ignored.may_except_within("a"));
        Some(())
    },
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_start_at_the_root_and_the_last_one_decides() {
        for (patterns, path, is_ignored) in [
            ("*.md", "README.md", true),
            ("*.md", "docs/a.md", false),
            ("**/*.md", "docs/deep/a.md", true),
            ("**/*.md", "a.md", true),
            ("/node_modules/", "node_modules/a/b", true),
            ("node", "node_modules", false),
            ("./a/../t?mp", "temp", true),
            ("[a-c].txt", "d.txt", false),
            ("# a", "# a", false),
            ("*\n!src", "src/main.rs", false),
            ("*.md\n!README*\nREADME-old.md", "README-old.md", true),
        ] {
            assert_eq!(Ignored::parse(patterns).unwrap().has(path), is_ignored, "{patterns:?} {path}");
        }
        assert_eq!(
            Ignored::parse("a\n[b").err().unwrap().to_string(),
            "line 2: \"[b\" is not a valid pattern"
        );
    }
}
