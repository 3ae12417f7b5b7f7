//! Follows a packet through the chains of another program's table, to find the rule that drops it. Pure.
//!
//! A packet counts as dropped only if no rule on its way may accept it: a warning that the operator cannot get rid of
//! would be worse than none.

use super::filter_match::{Match, Packet};
use super::filter_table::{Chain, FilterTable, Hook, Rule};

/// `NFT_JUMP_STACK_SIZE` of the kernel.
const MAX_DEPTH: usize = 16;
const VERDICTS: [&str; 8] = ["accept", "drop", "reject", "return", "jump", "goto", "queue", "vmap"];

#[derive(Debug)]
pub struct Dropped<'a> {
    pub rule: String,
    pub chain: &'a str,
    /// The chain by which the packet has entered the table.
    pub base_chain: &'a str,
    /// The chains that rules have sent the packet to, in order.
    pub visited: Vec<&'a str>,
}

/// The best that can happen to a packet in a chain.
enum Verdict<'a> {
    Accept,
    Return,
    Drop { rule: &'a Rule, chain: &'a Chain },
}

struct Walk<'a, 'p> {
    table: &'a FilterTable,
    packet: &'p Packet<'p>,
    visited: Vec<&'a str>,
}

impl FilterTable {
    /// Tells users which rule drops the packet, and where it is.
    pub fn locate_drop(&self, hook: Hook, packet: &Packet<'_>) -> Option<String> {
        self.drops(hook, packet).map(|dropped| self.locate(&dropped.rule, dropped.chain))
    }

    /// The rule that drops the packet.
    pub(super) fn drops(&self, hook: Hook, packet: &Packet<'_>) -> Option<Dropped<'_>> {
        if self.family != "inet" && self.family != packet.family() {
            return None;
        }
        self.base_chains(hook).find_map(|base| {
            let mut walk = Walk { table: self, packet, visited: Vec::new() };
            let (rule, chain) = match walk.through(base, 0) {
                Verdict::Drop { rule, chain } => (rule.words.join(" "), chain),
                Verdict::Return if !base.accepts => ("policy drop".to_owned(), base),
                Verdict::Return | Verdict::Accept => return None,
            };
            Some(Dropped { rule, chain: &chain.name, base_chain: &base.name, visited: walk.visited })
        })
    }
}

impl<'a> Walk<'a, '_> {
    fn through(&mut self, chain: &'a Chain, depth: usize) -> Verdict<'a> {
        let mut may_return = false;
        for rule in &chain.rules {
            for (matches, statement) in branches(rule, self.packet) {
                let verdict = match statement[..] {
                    _ if matches == Match::No => continue,
                    ["continue"] => continue,
                    ["drop" | "reject", ..] => Verdict::Drop { rule, chain },
                    ["return", ..] => Verdict::Return,
                    ["goto", target, ..] => self.enter(target, matches, depth),
                    ["jump", target, ..] => match self.enter(target, matches, depth) {
                        Verdict::Return => continue,
                        verdict => verdict,
                    },
                    _ => Verdict::Accept,
                };
                match (verdict, matches) {
                    (Verdict::Accept, _) => return Verdict::Accept,
                    (verdict, Match::Yes) => return if may_return { Verdict::Return } else { verdict },
                    (Verdict::Return, _) => may_return = true,
                    (Verdict::Drop { .. }, _) => {}
                }
            }
        }
        Verdict::Return
    }

    fn enter(&mut self, name: &str, matches: Match, depth: usize) -> Verdict<'a> {
        let chain = self.table.chains.iter().find(|chain| chain.name == name);
        let Some(chain) = chain.filter(|_| depth < MAX_DEPTH) else { return Verdict::Accept };
        let before = self.visited.len();
        self.visited.push(&chain.name);
        let verdict = self.through(chain, depth + 1);
        if matches != Match::Yes {
            self.visited.truncate(before);
        }
        verdict
    }
}

/// The verdicts of a rule, each with whether it applies to the packet. Only a verdict map has more than one.
fn branches<'a>(rule: &'a Rule, packet: &Packet<'_>) -> Vec<(Match, Vec<&'a str>)> {
    let words = without_texts(&rule.words);
    let Some(start) = words.iter().position(|word| VERDICTS.contains(word)) else { return Vec::new() };
    let (conditions, statement) = words.split_at(start);
    let ["vmap", "{", elements @ ..] = statement else {
        return vec![(packet.matches(conditions), statement.to_vec())];
    };
    let elements = elements.split(|word| *word == "}").next().unwrap_or_default();
    let branch = |element: &[&'a str]| {
        let colon = element.iter().position(|word| *word == ":")?;
        let verdict = element[colon + 1..].iter().map(|word| word.trim_end_matches(',')).collect();
        Some((packet.matches(&[conditions, &element[..colon]].concat()), verdict))
    };
    elements.split_inclusive(|word| word.ends_with(',')).filter_map(branch).collect()
}

/// Keeps only the first word of each text in quotes: comments and log prefixes can have words such as `drop`.
fn without_texts(words: &[String]) -> Vec<&str> {
    let mut is_quoted = false;
    let is_outside = |word: &&str| {
        let was_quoted = is_quoted;
        is_quoted ^= word.matches('"').count() % 2 == 1;
        !was_quoted
    };
    words.iter().map(String::as_str).filter(is_outside).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::filter_match::Protocol;

    #[test]
    fn a_packet_is_dropped_if_nothing_on_its_way_may_accept_it() {
        let packet = Packet {
            device: "eth0",
            source: None,
            destination: Some(([192, 0, 2, 1].into(), Protocol::Udp(4789))),
        };
        for (policy, base, other, expected) in [
            ("drop", "tcp dport 22 accept", "accept", Some("policy drop")),
            ("drop", "jump other", "ip saddr 192.0.2.0/24 udp dport 4789 accept", None),
            ("drop", "jump other\naccept", "", None),
            ("drop", "goto other\naccept", "", Some("policy drop")),
            ("drop", "jump other\naccept", "udp dport 4789 reject", Some("udp dport 4789 reject")),
            ("drop", "ct state vmap { established : accept, invalid : drop }", "", Some("policy drop")),
            ("drop", "iifname vmap { \"eth0\" : jump other, \"lo\" : accept }", "drop", Some("drop")),
            ("drop", "udp dport vmap @ports", "", None),
            ("accept", "jump other", "ip saddr @nodes return\ndrop", None),
            ("accept", "ip saddr @banned jump other", "drop", None),
            ("accept", "log prefix \"would drop this \"", "", None),
        ] {
            let table = FilterTable::for_input("inet mine", policy, &[("in", base), ("other", other)]);
            let rule = table.drops(Hook::Input, &packet).map(|dropped| dropped.rule);
            assert_eq!(rule.as_deref(), expected, "{base}; {other}");
        }
        assert!(
            FilterTable::for_input("ip6 mine", "drop", &[("in", "")]).drops(Hook::Input, &packet).is_none()
        );
    }
}
