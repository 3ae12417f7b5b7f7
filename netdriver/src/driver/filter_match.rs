//! Decides whether the conditions of an nftables rule match the first packet of a connection. Pure.
//!
//! It knows the conditions that usual firewalls consist of. All others may match or not, and so may those about the
//! sender, unless it is known.

use std::net::IpAddr;

use ipnet::IpNet;

/// An IP protocol, with the destination port if it has ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Tcp(u16),
    Udp(u16),
    Esp,
}

impl Protocol {
    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp(_) => "tcp",
            Self::Udp(_) => "udp",
            Self::Esp => "esp",
        }
    }

    /// IANA's number, which nft prints on machines without `/etc/protocols`.
    fn number(self) -> &'static str {
        match self {
            Self::Tcp(_) => "6",
            Self::Udp(_) => "17",
            Self::Esp => "50",
        }
    }

    pub fn port(self) -> Option<u16> {
        match self {
            Self::Tcp(port) | Self::Udp(port) => Some(port),
            Self::Esp => None,
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Packet<'a> {
    /// The device on which the packet arrives. Empty if the host sends it.
    pub device: &'a str,
    /// `None`: the sender can be any machine.
    pub source: Option<IpAddr>,
    /// `None`: the packet is of any protocol, and for any IPv4 address outside.
    pub destination: Option<(IpAddr, Protocol)>,
}

/// The result for several conditions is the least one, and that for several alternatives the greatest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Match {
    No,
    Maybe,
    Yes,
}

impl From<Option<bool>> for Match {
    fn from(known: Option<bool>) -> Self {
        known.map_or(Self::Maybe, |matches| if matches { Self::Yes } else { Self::No })
    }
}

impl Packet<'_> {
    /// nft's name for the packet's version of IP.
    pub fn family(&self) -> &'static str {
        if self.destination.is_some_and(|(address, _)| address.is_ipv6()) { "ip6" } else { "ip" }
    }

    /// `words` are those of a rule before its verdict.
    pub fn matches<'w>(&self, mut words: &'w [&'w str]) -> Match {
        // A concatenation compares several fields with one value.
        if words.contains(&".") {
            return Match::Maybe;
        }
        let mut result = Match::Yes;
        while !words.is_empty() {
            let (first, rest) = self.first_condition(words);
            (result, words) = (result.min(first), rest);
        }
        result
    }

    /// Returns the result of the first condition, and the words after it. An unknown condition is read word by word.
    fn first_condition<'w>(&self, words: &'w [&'w str]) -> (Match, &'w [&'w str]) {
        let (address, protocol) = self.destination.unzip();
        match words {
            [family @ ("ip" | "ip6"), ..] if *family != self.family() => (Match::No, &[]),
            [header @ ("tcp" | "udp" | "sctp" | "esp" | "ah" | "icmp" | "icmpv6"), ..]
                if protocol.is_some_and(|protocol| protocol.name() != *header) =>
            {
                (Match::No, &[])
            }
            ["tcp" | "udp" | "th", "dport", rest @ ..] => {
                compare(rest, |ports| has_port(ports, protocol?.port()?))
            }
            ["meta", "l4proto", rest @ ..]
            | ["ip", "protocol", rest @ ..]
            | ["ip6", "nexthdr", rest @ ..] => {
                compare(rest, |name| Some(name == protocol?.name() || name == protocol?.number()))
            }
            ["meta", "nfproto", rest @ ..] => {
                compare(rest, |name| Some((name == "ipv4") == (self.family() == "ip")))
            }
            ["ip" | "ip6", "saddr", rest @ ..] => compare(rest, |net| has_address(net, self.source?)),
            ["ip" | "ip6", "daddr", rest @ ..] => compare(rest, |net| has_address(net, address?)),
            ["iifname" | "iif", rest @ ..] => compare(rest, |name| Some(is_device(name, self.device))),
            // A packet for the outside does not leave by the device on which it has arrived.
            ["oifname" | "oif", rest @ ..] => {
                compare(rest, |name| (name.trim_matches('"') == self.device).then_some(false))
            }
            ["ct", "state", rest @ ..] => compare(rest, |state| Some(state == "new")),
            ["ct", "status", "dnat", rest @ ..] => (Match::No, rest),
            ["fib", "daddr", "type", rest @ ..] => {
                let actual = if self.device.is_empty() { "unicast" } else { "local" };
                compare(rest, |kind| address.map(|_| kind == actual))
            }
            ["log", "prefix", _, rest @ ..] | ["log", rest @ ..] => (Match::Yes, rest),
            _ => (Match::Maybe, words.get(1..).unwrap_or_default()),
        }
    }
}

/// Compares a field with the value, list or set at the start of `words`. Also returns the words after that.
fn compare<'w>(words: &'w [&'w str], is_equal: impl Fn(&str) -> Option<bool>) -> (Match, &'w [&'w str]) {
    let (is_negated, words) = words.strip_prefix(&["!="]).map_or((false, words), |rest| (true, rest));
    let (values, rest) = match (words, words.iter().position(|word| *word == "}")) {
        (["{", ..], Some(end)) => (&words[1..end], &words[end + 1..]),
        ([value, ..], _) if !value.starts_with(['@', '&', '!', '<', '>']) => words.split_at(1),
        // The value is a named set, or there is another operator.
        _ => return (Match::Maybe, words),
    };
    let values = values.iter().flat_map(|list| list.split(',')).filter(|value| !value.is_empty());
    let result = match values.map(|value| Match::from(is_equal(value))).max().unwrap_or(Match::Maybe) {
        Match::Yes if is_negated => Match::No,
        Match::No if is_negated => Match::Yes,
        result => result,
    };
    (result, rest)
}

fn has_port(range: &str, port: u16) -> Option<bool> {
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    Some((first.parse::<u16>().ok()?..=last.parse().ok()?).contains(&port))
}

fn has_address(net: &str, address: IpAddr) -> Option<bool> {
    let net = net.parse::<IpNet>().or_else(|_| net.parse::<IpAddr>().map(IpNet::from));
    Some(net.ok()?.contains(&address))
}

fn is_device(pattern: &str, device: &str) -> bool {
    let pattern = pattern.trim_matches('"');
    pattern.strip_suffix('*').map_or(pattern == device, |prefix| device.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_are_decided_only_if_they_are_understood() {
        let packet = Packet {
            device: "eth0",
            source: None,
            destination: Some(([192, 0, 2, 1].into(), Protocol::Tcp(2377))),
        };
        for (conditions, expected) in [
            ("", Match::Yes),
            ("meta l4proto 6 tcp dport { 22, 2000-3000 } ct state { new, untracked }", Match::Yes),
            ("iifname \"eth*\" ip daddr 192.0.2.0/24 tcp dport != 22 log", Match::Yes),
            ("fib daddr type local meta nfproto ipv4", Match::Yes),
            ("ct state related,established", Match::No),
            ("iifname != { \"eth0\", \"lo\" }", Match::No),
            ("udp dport 2377", Match::No),
            ("oifname \"eth0\"", Match::No),
            ("oifname \"eth1\"", Match::Maybe),
            ("ip6 saddr fd00::/8", Match::No),
            ("ip saddr 192.0.2.7 tcp dport 22", Match::No),
            ("ip saddr 192.0.2.7 tcp dport 2377", Match::Maybe),
            ("iifname @inside", Match::Maybe),
            ("tcp dport > 1024", Match::Maybe),
            ("iifname . tcp dport { \"eth0\" . 2377 }", Match::Maybe),
            ("xt match \"multiport\"", Match::Maybe),
        ] {
            let words: Vec<&str> = conditions.split_whitespace().collect();
            assert_eq!(packet.matches(&words), expected, "{conditions}");
        }
    }
}
