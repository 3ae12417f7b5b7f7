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
    /// Returns whether firewalld has to add the device to its zone `trusted`, or to remove it from there. If the operator
    /// has put the device into another zone, it stays in that.
    pub fn must_change_zone(&self, device: &str, is_wanted: bool) -> bool {
        let device = quoted(device);
        let mut rules = self.rules().filter(|rule| rule.words.contains(&device));
        let is_trusting = |rule: &Rule| rule.words.iter().any(|word| word.ends_with("_trusted"));
        is_firewalld(&self.name) && if is_wanted { rules.next().is_none() } else { rules.any(is_trusting) }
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
    /// forward, or firewalld has refused to trust it.
    pub fn zone_obstacle(&self, bridge: &str) -> Option<BlockingFilter> {
        if !is_firewalld(&self.name) {
            return None;
        }
        let dropped = self.drops(Hook::Forward, &Packet { device: bridge, destination: None })?;
        let remedy = firewall_cmd(&format!("--zone=trusted --change-interface={bridge}"));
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
mod tests {
    use super::*;

    const BRIDGE: &str = "swarm_gwbridge";

    /// As nft 1.0.6 prints the tables of Docker.
    const DOCKER: &str = r#"# Warning: table ip filter is managed by iptables-nft, do not touch!
table ip filter { # handle 1
	chain DOCKER-USER { # handle 1
RULES	}

	chain FORWARD { # handle 4
		type filter hook forward priority filter; policy drop;
		counter jump DOCKER-USER # handle 5
	}
}
"#;
    const EXCEPTIONS: [&str; 2] = [
        r#"iifname "swarm_gwbridge" oifname != "swarm_gwbridge" accept"#,
        r#"iifname != "swarm_gwbridge" oifname "swarm_gwbridge" accept"#,
    ];

    fn table(listing: &str) -> FilterTable {
        FilterTable::parse(listing).remove(0)
    }

    fn forward(family: &str, name: &str, policy: &str, rules: &str) -> FilterTable {
        let rules: String = rules.lines().map(|rule| format!("\t\t{rule} # handle 9\n")).collect();
        table(&format!(
            "table {family} {name} {{ # handle 1\n\tchain FORWARD {{ # handle 1\n\t\ttype filter hook forward \
             priority filter; policy {policy};\n{rules}\t}}\n}}\n"
        ))
    }

    /// Docker's table with these rules in the chain for exceptions. Their handles count from 1.
    fn docker(rules: &[&str]) -> FilterTable {
        let rules = rules.iter().zip(1..).map(|(rule, handle)| format!("\t\t{rule} # handle {handle}\n"));
        table(&DOCKER.replace("RULES", &rules.collect::<String>()))
    }

    /// The script that adds the exceptions, each by `command`.
    fn additions(command: &str) -> String {
        EXCEPTIONS.map(|exception| format!("{command} {exception}\n")).concat()
    }

    fn removals(handles: [u32; 2]) -> String {
        handles.map(|handle| format!("delete rule ip filter DOCKER-USER handle {handle}\n")).concat()
    }

    #[test]
    fn docker_gets_exceptions_after_the_rules_of_the_operator() {
        let by_operator = r#"iifname "swarm_gwbridge" counter accept"#;
        let before = docker(&[by_operator, "counter return"]);
        assert!(before.decides_on(Hook::Forward) && before.obstacle(BRIDGE).is_none());
        let expected = additions("insert rule ip filter DOCKER-USER handle 2");
        assert_eq!(before.add_exceptions(BRIDGE).unwrap(), expected);
        assert_eq!(before.remove_exceptions(BRIDGE), None);
        // iptables-restore adds counters.
        let [outwards, inwards] = EXCEPTIONS.map(|exception| exception.replace("accept", "counter accept"));
        let after = docker(&[by_operator, &outwards, &inwards, "counter return"]);
        assert_eq!(after.add_exceptions(BRIDGE), None);
        assert_eq!(after.remove_exceptions(BRIDGE).unwrap(), removals([2, 3]));
    }

    #[test]
    fn exceptions_count_only_in_a_chain_that_packets_reach() {
        let exceptions = EXCEPTIONS.map(|rule| format!("\t\t{rule} # handle 2\n")).concat();
        let flushed = DOCKER.replace("RULES", &exceptions).replace("counter jump DOCKER-USER", "counter");
        assert!(table(&flushed).obstacle(BRIDGE).unwrap().filter.contains("policy drop"));
        let ufw = "counter jump ufw-user-forward # handle 5\n}\nchain ufw-user-forward { # handle 6";
        let beside_ufw = table(&flushed.replace("counter # handle 5", ufw));
        assert_eq!(beside_ufw.obstacle(BRIDGE), None);
        let moved = removals([2, 2]) + &additions("add rule ip filter ufw-user-forward");
        assert_eq!(beside_ufw.add_exceptions(BRIDGE), Some(moved));
    }

    #[test]
    fn the_exceptions_move_when_the_operator_adds_rules() {
        let [outwards, inwards] = EXCEPTIONS;
        let by_operator = "ip daddr 10.0.0.0/8 counter drop";
        for (rules, ours, command) in [
            (&[outwards, inwards, by_operator][..], [1, 2], "add rule ip filter DOCKER-USER"),
            (&[outwards, by_operator, inwards], [1, 3], "add rule ip filter DOCKER-USER"),
            (
                &[outwards, inwards, by_operator, "return"],
                [1, 2],
                "insert rule ip filter DOCKER-USER handle 4",
            ),
            (&["return", outwards, inwards], [2, 3], "insert rule ip filter DOCKER-USER handle 1"),
        ] {
            let script = docker(rules).add_exceptions(BRIDGE);
            assert_eq!(script, Some(removals(ours) + &additions(command)), "{rules:?}");
        }
        assert_eq!(docker(&[by_operator, outwards, inwards]).add_exceptions(BRIDGE), None);
    }

    #[test]
    fn firewalld_keeps_a_device_in_the_zone_that_the_operator_has_chosen() {
        let zones = |zone: &str| {
            let rules = format!("iifname \"eth0\" goto filter_FWD_trusted\niifname \"{BRIDGE}\" goto {zone}");
            forward("inet", "firewalld", "accept", &rules)
        };
        let must_change =
            |table: FilterTable| [true, false].map(|wanted| table.must_change_zone(BRIDGE, wanted));
        assert_eq!(must_change(forward("inet", "firewalld", "accept", "")), [true, false]);
        assert_eq!(must_change(zones("filter_FWD_trusted")), [false, true]);
        assert_eq!(must_change(zones("filter_FWD_docker")), [false, false]);
        assert_eq!(must_change(forward("inet", "mine", "drop", "")), [false, false]);
        assert_eq!(zones("filter_FWD_docker").obstacle(BRIDGE), None);
    }

    #[test]
    fn the_obstacle_is_named_with_the_commands_that_remove_it() {
        let obstacle = forward("ip", "filter", "drop", "").obstacle(BRIDGE).unwrap();
        assert_eq!(obstacle.filter, "\"policy drop\" in chain FORWARD of table ip filter");
        assert!(obstacle.remedy.starts_with("iptables -I FORWARD -i swarm_gwbridge -j ACCEPT && "));
        let rejecting = forward(
            "inet",
            "mine",
            "accept",
            "iifname \"eth0\" accept\ncounter reject with icmpx admin-prohibited",
        );
        let obstacle = rejecting.obstacle(BRIDGE).unwrap();
        assert!(obstacle.filter.starts_with("\"reject with icmpx admin-prohibited\" in chain"));
        assert!(
            obstacle.remedy.starts_with("nft 'insert rule inet mine FORWARD iifname swarm_gwbridge accept; ")
        );
    }

    #[test]
    fn filters_that_let_tasks_pass_are_no_obstacle() {
        let replies = "ct state established,related accept\niifname \"swarm_gwbridge\" accept";
        let both = "iifname \"swarm_gwbridge\" counter accept\noifname \"swarm_gwbridge\" counter accept";
        for open in [
            forward("inet", "mine", "accept", "iifname \"eth1\" drop"),
            forward("inet", "mine", "drop", replies),
            forward("ip", "filter", "drop", both),
        ] {
            assert_eq!(open.obstacle(BRIDGE), None);
        }
        assert!(
            forward("ip", "filter", "drop", "iifname \"swarm_gwbridge\" accept").obstacle(BRIDGE).is_some()
        );
        assert!(!forward("bridge", "filter", "drop", "").decides_on(Hook::Forward));
        assert!(!forward("ip", "swarmd_gateway", "accept", "").decides_on(Hook::Forward));
    }

    #[test]
    fn legacy_tables_are_recognised() {
        let closed = "-P INPUT ACCEPT\n-P FORWARD DROP\n-N DOCKER-USER\n";
        assert!(legacy_obstacle(closed, BRIDGE).unwrap().remedy.contains("iptables-legacy -I FORWARD"));
        let rejecting = "-P FORWARD ACCEPT\n-A FORWARD -j REJECT --reject-with icmp-host-prohibited\n";
        assert!(legacy_obstacle(rejecting, BRIDGE).unwrap().filter.contains("-j REJECT"));
        let open = format!("{closed}-A DOCKER-USER -i {BRIDGE} -j ACCEPT\n");
        assert_eq!(legacy_obstacle(&open, BRIDGE), None);
        assert_eq!(legacy_obstacle("-P FORWARD ACCEPT\n", BRIDGE), None);
    }
}
