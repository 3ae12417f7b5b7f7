//! The nftables tables of other programs, read from what `nft -a -s` prints. Pure.

/// The packets that the kernel sends to a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hook {
    /// Those for the host itself.
    Input,
    /// Those that the host routes.
    Forward,
    /// Those that the host sends.
    Output,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilterTable {
    pub family: String,
    pub name: String,
    pub(super) chains: Vec<Chain>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chain {
    pub name: String,
    /// `None`: only rules send packets to this chain, or it has another hook.
    pub hook: Option<Hook>,
    /// The policy of a chain with a hook: accept (true) or drop.
    pub accepts: bool,
    pub rules: Vec<Rule>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    pub handle: String,
    /// The words of the rule without `counter`.
    pub words: Vec<String>,
}

/// A filter that drops packets of the node, and the commands that allow them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockingFilter {
    pub filter: String,
    pub remedy: String,
}

impl FilterTable {
    pub fn parse(listing: &str) -> Vec<Self> {
        let mut tables: Vec<Self> = Vec::new();
        for line in listing.lines() {
            let (text, handle) = line.rsplit_once(" # handle ").unwrap_or((line, ""));
            let words: Vec<&str> = text.split_whitespace().filter(|word| *word != "counter").collect();
            if let ["table", family, name, "{"] = words.as_slice() {
                let (family, name) = ((*family).to_owned(), (*name).to_owned());
                tables.push(Self { family, name, chains: Vec::new() });
            }
            let Some(table) = tables.last_mut() else { continue };
            if let ["chain", name, "{"] = words.as_slice() {
                let name = (*name).to_owned();
                table.chains.push(Chain { name, hook: None, accepts: true, rules: Vec::new() });
            }
            let Some(chain) = table.chains.last_mut() else { continue };
            match words.as_slice() {
                ["type", "filter", "hook", hook @ ("input" | "forward" | "output"), .., policy] => {
                    chain.hook = Some(match *hook {
                        "input" => Hook::Input,
                        "forward" => Hook::Forward,
                        _ => Hook::Output,
                    });
                    chain.accepts = *policy != "drop;";
                }
                [.., "{"] => {}
                words if !handle.is_empty() => {
                    let words = words.iter().map(|word| (*word).to_owned()).collect();
                    chain.rules.push(Rule { handle: handle.to_owned(), words });
                }
                _ => {}
            }
        }
        tables
    }

    /// Returns whether this is another program's table that decides on packets of the node.
    pub fn decides_on(&self, hook: Hook) -> bool {
        let is_of_family = matches!(self.family.as_str(), "ip" | "ip6" | "inet");
        is_of_family && self.base_chains(hook).next().is_some() && !self.name.starts_with("swarmd_")
    }

    pub(super) fn base_chains(&self, hook: Hook) -> impl Iterator<Item = &Chain> {
        self.chains.iter().filter(move |chain| chain.hook == Some(hook))
    }

    pub(super) fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.chains.iter().flat_map(|chain| &chain.rules)
    }

    /// Tells users where a rule is.
    pub(super) fn locate(&self, rule: &str, chain: &str) -> String {
        format!("\"{rule}\" in chain {chain} of table {} {}", self.family, self.name)
    }
}

#[cfg(test)]
impl FilterTable {
    /// A table of chains, each with its name and its rules in lines. The first chain gets the incoming packets.
    pub(super) fn for_input(table: &str, policy: &str, chains: &[(&str, &str)]) -> Self {
        let mut listing = format!("table {table} {{\n");
        let mut hook = Some(format!("type filter hook input priority filter; policy {policy};"));
        for (name, rules) in chains {
            listing += &format!("chain {name} {{\n{}\n", hook.take().unwrap_or_default());
            listing.extend(rules.lines().map(|rule| format!("{rule} # handle 1\n")));
        }
        Self::parse(&listing).remove(0)
    }
}
