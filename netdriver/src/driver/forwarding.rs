//! The packet filters of other programs, which may drop the packets between tasks and the outside.
//!
//! Each nftables table decides on a forwarded packet, and one that drops it is enough. Docker and ufw have a chain for
//! exceptions, firewalld a zone. In other tables, only the operator can allow the packets. iptables writes nftables
//! tables as well, unless it is the legacy version.
//!
//! Pure: tables go in, scripts and texts come out.

use std::collections::HashSet;

use super::filter_match::Packet;
use super::filter_table::{BlockingFilter, Chain, FilterTable, Hook, Rule};

/// The chains for exceptions. Docker and ufw leave the rules in them alone until they load their firewall again.
const EXCEPTION_CHAINS: [&str; 3] = ["DOCKER-USER", "ufw-user-forward", "ufw6-user-forward"];
const FIREWALLD: &str = "firewalld";
pub const FIREWALLD_ZONE: &str = "swarmd";
/// The chain in which firewalld decides on forwarded packets.
pub const FIREWALLD_FORWARD_CHAIN: &str = "filter_FORWARD";

/// Returns whether Docker or ufw has the chain for the exceptions of others.
pub fn is_exception_chain(name: &str) -> bool {
    EXCEPTION_CHAINS.contains(&name)
}

pub fn is_firewalld(table: &str) -> bool {
    table == FIREWALLD
}

impl FilterTable {
    /// Returns whether firewalld has to add the device to the driver's zone, or to remove it from there. It stays in a zone
    /// of the operator's choice, except in `trusted`, which opens all ports of the host.
    pub fn must_change_zone(&self, device: &str, is_wanted: bool) -> bool {
        let device = quoted(device);
        let mut rules = self.rules().filter(|rule| rule.words.contains(&device));
        let leads_to = |zone, rule: &Rule| {
            rule.words.iter().any(|word| word.strip_suffix(zone).is_some_and(|chain| chain.ends_with('_')))
        };

        if !is_firewalld(&self.name) {
            false
        } else if is_wanted {
            rules.all(|rule| leads_to("trusted", rule))
        } else {
            rules.any(|rule| leads_to(FIREWALLD_ZONE, rule))
        }
    }

    /// The script that lets the packets of `bridge` pass. The exceptions are the last rules that a packet reaches, after
    /// those of the operator, which may restrict what all containers reach. `None` if they are there, or if the table has
    /// no chain for them.
    pub fn add_exceptions(&self, bridge: &str) -> Option<String> {
        self.add_rules(&exceptions(bridge))
    }

    /// The script that adds the exceptions of a local network's bridge, or removes them.
    pub fn set_local_exceptions(&self, bridge: &str, are_wanted: bool) -> Option<String> {
        let exceptions = local_exceptions(bridge);
        if are_wanted { self.add_rules(&exceptions) } else { self.remove_rules(&exceptions) }
    }

    pub fn has_exceptions(&self) -> bool {
        let chains = self.chains.iter().filter(|chain| is_exception_chain(&chain.name));
        chains.flat_map(|chain| &chain.rules).any(|rule| is_exception(&rule.words))
    }

    fn add_rules(&self, exceptions: &[Vec<String>]) -> Option<String> {
        let chain = self.exception_chain()?;
        let is_return = |rule: &Rule| rule.words.first().is_some_and(|word| word == "return");
        let end = chain.rules.iter().position(is_return).unwrap_or(chain.rules.len());
        let (reached, rest) = chain.rules.split_at(end);
        let reached = reached.iter().map(|rule| &rule.words);
        // The exceptions for the driver's other devices may come before these or after them.
        let reached = reached.filter(|words| exceptions.contains(words) || !is_exception(words));
        if reached.skip_while(|words| !exceptions.contains(words)).eq(exceptions) {
            return None;
        }
        let place = format!("{} {} {}", self.family, self.name, chain.name);
        let command = match rest.first() {
            Some(rule) => format!("insert rule {place} handle {}", rule.handle),
            None => format!("add rule {place}"),
        };
        // They are in the wrong place if the operator has added rules since.
        let removal = self.remove_rules(exceptions).into_iter();
        script(removal.chain(exceptions.iter().map(|words| format!("{command} {}\n", words.join(" ")))))
    }

    /// The script that removes what [`add_exceptions`](Self::add_exceptions) adds. `None` if there is nothing of it.
    pub fn remove_exceptions(&self, bridge: &str) -> Option<String> {
        self.remove_rules(&exceptions(bridge))
    }

    fn remove_rules(&self, exceptions: &[Vec<String>]) -> Option<String> {
        let Self { family, name, .. } = self;
        script(self.chains.iter().filter(|chain| is_exception_chain(&chain.name)).flat_map(|chain| {
            let ours = chain.rules.iter().filter(|rule| exceptions.contains(&rule.words));
            ours.map(move |rule| {
                format!("delete rule {family} {name} {} handle {}\n", chain.name, rule.handle)
            })
        }))
    }

    /// The rule that drops the packets of `bridge`, if only the operator can allow them.
    pub fn obstacle(&self, bridge: &str) -> Option<BlockingFilter> {
        let takes_exceptions = self.forward_chains().iter().any(|chain| is_exception_chain(&chain.name));
        if takes_exceptions || is_firewalld(&self.name) || self.is_open(bridge) {
            return None;
        }
        let (chain, rule) =
            self.base_chains(Hook::Forward).find_map(|chain| Some((chain, chain.final_drop()?)))?;
        let Self { family, name, .. } = self;
        let chain = &chain.name;
        let remedy = match (family.as_str(), name.as_str(), chain.as_str()) {
            ("ip", "filter", "FORWARD") => iptables("iptables", bridge),
            ("ip6", "filter", "FORWARD") => iptables("ip6tables", bridge),
            _ => {
                let insert = format!("insert rule {family} {name} {chain}");
                format!("nft '{insert} iifname {bridge} accept; {insert} oifname {bridge} accept'")
            }
        };
        Some(BlockingFilter { filter: self.locate(&rule, chain), remedy })
    }

    /// The rule that drops the connections to published ports after their first packet, if only the operator can allow them.
    pub fn port_obstacle(&self, links: &str) -> Option<BlockingFilter> {
        let is_for_connections =
            |word: &String| ["established", "dnat", "DNAT"].iter().any(|part| word.contains(part));
        let mut rules = self.forward_chains().into_iter().flat_map(|chain| &chain.rules);
        if rules.any(|rule| rule.accepts() && rule.words.iter().any(is_for_connections)) {
            return None;
        }
        let BlockingFilter { filter, .. } = self.obstacle(links)?;
        let chain = &self.base_chains(Hook::Forward).find(|chain| chain.final_drop().is_some())?.name;
        let remedy = match (self.family.as_str(), self.name.as_str(), chain.as_str()) {
            (family @ ("ip" | "ip6"), "filter", "FORWARD") => {
                format!("{family}tables -I FORWARD -m conntrack --ctstate DNAT -j ACCEPT")
            }
            (family, name, chain) => format!("nft insert rule {family} {name} {chain} ct status dnat accept"),
        };
        Some(BlockingFilter { filter, remedy })
    }

    /// The rule that drops the packets of `bridge` in firewalld's table: the operator has put the bridge into a zone that does not
    /// forward, or firewalld has refused to move it.
    pub fn zone_obstacle(&self, bridge: &str) -> Option<BlockingFilter> {
        if !is_firewalld(&self.name) {
            return None;
        }
        let dropped =
            self.drops(Hook::Forward, &Packet { device: bridge, source: None, destination: None })?;
        let remedy = firewall_cmd(&format!("--zone={FIREWALLD_ZONE} --change-interface={bridge}"));
        Some(BlockingFilter { filter: self.locate(&dropped.rule, dropped.chain), remedy })
    }

    /// Prefers a chain that packets reach. Another one gets the exceptions all the same, since programs create their
    /// chains before the jumps to them.
    fn exception_chain(&self) -> Option<&Chain> {
        self.forward_chains().into_iter().chain(&self.chains).find(|chain| is_exception_chain(&chain.name))
    }

    /// The chains that forwarded packets can reach. `iptables -F` leaves others behind.
    fn forward_chains(&self) -> Vec<&Chain> {
        let (mut reached, mut others): (Vec<&Chain>, Vec<&Chain>) =
            self.chains.iter().partition(|chain| chain.hook == Some(Hook::Forward));
        let mut next = 0;
        while let Some(chain) = reached.get(next) {
            let targets: HashSet<&str> = chain.rules.iter().flat_map(Rule::targets).collect();
            reached.extend(others.extract_if(.., |other| targets.contains(other.name.as_str())));
            next += 1;
        }
        reached
    }

    /// Returns whether rules accept the packets of `bridge`, and the replies to them.
    fn is_open(&self, bridge: &str) -> bool {
        let (bridge, chains) = (quoted(bridge), self.forward_chains());
        let rules = || chains.iter().flat_map(|chain| &chain.rules);
        let accepted = |direction: &str| {
            rules().any(|rule| {
                let words = &rule.words;
                let is_about = words.windows(2).any(|pair| pair[0] == direction && pair[1] == bridge);
                is_about && rule.accepts()
            })
        };
        let is_for_replies = |rule: &Rule| rule.words.iter().any(|word| word.contains("established"));
        let has_replies = || rules().any(|rule| is_for_replies(rule) && rule.accepts());
        accepted("iifname") && (accepted("oifname") || has_replies())
    }
}

impl Chain {
    /// The rule that drops each forwarded packet that no earlier rule accepts.
    fn final_drop(&self) -> Option<String> {
        let is_final =
            |rule: &&Rule| rule.words.first().is_some_and(|word| word == "drop" || word == "reject");
        let rule = self.rules.last().filter(is_final);
        match (self.accepts, rule) {
            (_, Some(rule)) => Some(rule.words.join(" ")),
            (false, None) => Some("policy drop".to_owned()),
            (true, None) => None,
        }
    }
}

impl Rule {
    fn accepts(&self) -> bool {
        self.words.iter().any(|word| word == "accept")
    }

    /// The chains to which the rule sends packets. A verdict map has several.
    fn targets(&self) -> impl Iterator<Item = &str> {
        let jumps = self.words.windows(2).filter(|pair| pair[0] == "jump" || pair[0] == "goto");
        jumps.map(|pair| pair[1].trim_end_matches(','))
    }
}

/// The rules for packets from the bridge and to it. The driver's own table drops what tasks must not get.
///
/// The driver recognises them by their words. Operators write shorter ones for the same purpose, which are theirs.
fn exceptions(bridge: &str) -> [Vec<String>; 2] {
    let bridge = quoted(bridge);
    let outwards = format!("iifname {bridge} oifname != {bridge} accept");
    let inwards = format!("iifname != {bridge} oifname {bridge} accept");
    [outwards, inwards].map(|rule| rule.split(' ').map(str::to_owned).collect())
}

/// Sandboxes on a local bridge also reach each other, and with br_netfilter the packet filter sees that.
fn local_exceptions(bridge: &str) -> [Vec<String>; 3] {
    let [outwards, inwards] = exceptions(bridge);
    let within = format!("iifname {0} oifname {0} accept", quoted(bridge));
    [outwards, inwards, within.split(' ').map(str::to_owned).collect()]
}

/// Returns whether the rule is one of the [`local_exceptions`] of any device.
fn is_exception(words: &Vec<String>) -> bool {
    words
        .iter()
        .filter_map(|word| word.strip_prefix('"')?.strip_suffix('"'))
        .any(|device| local_exceptions(device).contains(words))
}

/// `None` without any line.
fn script(lines: impl Iterator<Item = String>) -> Option<String> {
    let lines: Vec<String> = lines.collect();
    (!lines.is_empty()).then(|| lines.concat())
}

fn quoted(device: &str) -> String {
    format!("\"{device}\"")
}

/// The commands that change firewalld at once and for good. Loading it again instead would undo other changes.
pub(super) fn firewall_cmd(arguments: &str) -> String {
    format!("firewall-cmd {arguments} && firewall-cmd --permanent {arguments}")
}

fn iptables(program: &str, bridge: &str) -> String {
    format!("{program} -I FORWARD -i {bridge} -j ACCEPT && {program} -I FORWARD -o {bridge} -j ACCEPT")
}

/// The rule that drops the packets of `bridge` in the tables of `iptables-legacy`, which nft does not see. `rules` is the output
/// of `iptables-legacy -S`.
pub fn legacy_obstacle(rules: &str, bridge: &str) -> Option<BlockingFilter> {
    let accepted = format!("-i {bridge} -j ACCEPT");
    let drops_all = ["-P FORWARD DROP", "-A FORWARD -j DROP", "-A FORWARD -j REJECT"];
    let closing = rules.lines().rfind(|rule| drops_all.iter().any(|start| rule.starts_with(start)))?;
    (!rules.lines().any(|rule| rule.ends_with(&accepted))).then(|| BlockingFilter {
        filter: format!("\"{closing}\" of the legacy iptables"),
        remedy: iptables("iptables-legacy", bridge),
    })
}

#[cfg(test)]
mod tests;
