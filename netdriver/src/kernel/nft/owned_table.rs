//! An nftables table that only the driver writes, always as a whole.
//!
//! The kernel does not return rules as they were given. A comment in the table therefore contains a hash of its text,
//! by which the driver recognises the table after a restart or an upgrade.
//!
//! Invariant: the same chains always give the same text. Otherwise each upgrade would replace the tables of all nodes.

use crate::family::Family;
use crate::kernel::nf_tables::{BRIDGE, INET, NETDEV, TableName, comment_for};
use crate::name;

/// The text that stands in the chains for the comment with the hash.
const MARK: &str = "MARK";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnedTable {
    /// `ip`, `ip6`, `inet`, `bridge` or `netdev`.
    pub family: &'static str,
    pub name: &'static str,
}

/// A table with all that it contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    pub table: OwnedTable,
    /// In the language of `nft`, with `MARK` as a comment.
    pub chains: String,
}

impl Rules {
    /// The script that creates the table, which must not exist.
    pub fn creation(&self) -> String {
        let text = self.table.text(&self.chains);
        text.replace(MARK, &name::rules_comment(text.as_bytes()))
    }
}

impl OwnedTable {
    pub fn with_chains(self, chains: impl Into<String>) -> Rules {
        Rules { table: self, chains: chains.into() }
    }

    /// The script that removes the table, whether it exists or not.
    pub fn removal(&self) -> String {
        let Self { family, name } = self;
        format!("table {family} {name}\ndelete table {family} {name}\n")
    }

    /// Returns whether the table that `nft` prints as `listing` has these chains. `cached` is the listing of the table
    /// when this process wrote or recognised these chains, and then decides alone; without it, the comments have to do.
    pub fn is_current(&self, chains: &str, listing: &str, cached: Option<&str>) -> bool {
        match cached {
            Some(cached) => cached == listing,
            None => {
                let comment = name::rules_comment(self.text(chains).as_bytes());
                let count = listing.matches(&comment).count();
                count > 0 && count == chains.matches(MARK).count()
            }
        }
    }

    /// Returns whether rules with these comments are exactly those of `chains`, all of which must have a `MARK`.
    pub fn has_rules(&self, chains: &str, comments: &[Vec<u8>]) -> bool {
        let own = comment_for(self.text(chains).as_bytes());
        comments.len() == chains.matches(MARK).count() && comments.iter().all(|comment| *comment == own)
    }

    pub fn for_netlink(&self) -> TableName {
        let family = match self.family {
            "ip" => Family::V4.number(),
            "ip6" => Family::V6.number(),
            "bridge" => BRIDGE,
            "netdev" => NETDEV,
            _ => INET,
        };
        TableName { family, name: self.name }
    }

    fn text(&self, chains: &str) -> String {
        let Self { family, name } = self;
        format!("table {family} {name} {{\n{chains}}}\n")
    }
}

/// A chain in which each rule has a `MARK`, as [`OwnedTable::has_rules`] needs it.
pub fn base_chain(name: &str, kind: &str, rules: &[String]) -> String {
    let rules: String = rules.iter().map(|rule| format!("{rule} comment \"{MARK}\"\n")).collect();
    format!("chain {name} {{\ntype {kind}; policy accept;\n{rules}}}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: OwnedTable = OwnedTable { family: "ip", name: "t" };
    const CHAINS: &str = "    chain a {\n        drop comment \"MARK\"\n    }\n";

    /// A node that was upgraded must recognise the table of the earlier release.
    #[test]
    fn the_text_never_changes() {
        let expected =
            "table ip t {\n    chain a {\n        drop comment \"swarmd 652531a65168fb95\"\n    }\n}\n";
        assert_eq!(TABLE.with_chains(CHAINS).creation(), expected);
    }

    #[test]
    fn a_table_is_recognised_by_its_comment_or_by_an_earlier_listing() {
        let listing = TABLE.with_chains(CHAINS).creation();
        assert!(TABLE.is_current(CHAINS, &listing, None) && !TABLE.is_current("", &listing, None));
        let two = CHAINS.to_owned() + &CHAINS.replace("chain a", "chain b");
        let with_both = TABLE.with_chains(&two).creation();
        let without_one = with_both.replacen("swarmd ", "", 1);
        assert!(TABLE.is_current(&two, &with_both, None));
        assert!(!TABLE.is_current(&two, &without_one, None), "a chain was flushed");
        assert!(TABLE.is_current(CHAINS, "as printed", Some("as printed")));
        assert!(!TABLE.is_current(CHAINS, &listing, Some("as printed")));
    }
}
