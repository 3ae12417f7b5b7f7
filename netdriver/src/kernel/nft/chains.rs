//! Writes single chains as text, in a table whose sets keep their elements. Each rule has a hash of its text as its comment.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::OwnedTable;
use crate::kernel::nf_tables::comment_for;
use crate::name;

/// The comments of the rules, by the name of their chain.
pub type ChainComments = BTreeMap<String, Vec<Vec<u8>>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    pub hook: Option<String>,
    pub rules: Vec<String>,
}

impl OwnedTable {
    /// Returns a script that declares `sets` and writes the chains that differ from `found`, and the number of those chains.
    /// `found` then describes the table after the script.
    pub fn change_chains<'a>(
        self,
        sets: &str,
        wanted: impl IntoIterator<Item = (&'a String, &'a Chain)>,
        found: &mut ChainComments,
    ) -> (String, usize) {
        let place = format!("{} {}", self.family, self.name);
        let (mut declarations, mut rules, mut count) = (String::new(), String::new(), 0);
        for (name, chain) in wanted {
            let hook = chain.hook.as_ref().map(|hook| format!("{hook};")).unwrap_or_default();
            let hashed = |rule: &String| format!("{hook}{rule}").into_bytes();
            let comments: Vec<Vec<u8>> = chain.rules.iter().map(|rule| comment_for(&hashed(rule))).collect();
            if found.get(name) == Some(&comments) {
                continue;
            }
            let _ = writeln!(declarations, "chain {name} {{ {hook} }}");
            let _ = writeln!(rules, "flush chain {place} {name}");
            for rule in &chain.rules {
                let comment = name::rules_comment(&hashed(rule));
                let _ = writeln!(rules, "add rule {place} {name} {rule} comment \"{comment}\"");
            }
            found.insert(name.clone(), comments);
            count += 1;
        }
        (
            if count == 0 {
                String::new()
            } else {
                format!("table {place} {{\n{sets}{declarations}}}\n{rules}")
            },
            count,
        )
    }
}
