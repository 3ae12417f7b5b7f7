//! Reads the values of `--publish`, `--publish-add` and `--publish-rm`, and changes a list of ports by them.

pub mod container;

use std::ops::RangeInclusive;

use ipnet::IpNet;
use proto::model::{MAX_PORTS, PortConfig, Protocol, PublishMode, parse_address_or_subnet};

use super::csv;

const FORMS: &str = "expected [[<address>:]<published>:]<target>[/<protocol>], or published=…,target=…";
const KEYS: &str = "published, target, protocol, mode, host-ip, allow and name";

/// One value of the flags: a port or a range of ports, with the parts that the user has given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publish {
    name: Option<String>,
    protocol: Option<Protocol>,
    target: Option<RangeInclusive<u16>>,
    published: Option<RangeInclusive<u16>>,
    mode: Option<PublishMode>,
    host_ip: Option<IpNet>,
    allow: Vec<IpNet>,
}

/// Reads ports to publish.
pub fn parse(text: &str) -> Result<Publish, String> {
    let publish = parse_filter(text)?;
    if publish.target.is_none() {
        return Err("target= is missing: it is the port on which the program listens".into());
    }
    Ok(publish)
}

/// Reads ports to remove, which may be named by their published port alone.
pub fn parse_filter(text: &str) -> Result<Publish, String> {
    let text = text.trim();
    let publish = if text.contains('=') { long_form(text) } else { short_form(text) }?;
    match (&publish.published, &publish.target) {
        (None, None) => Err("target= is missing: it is the port on which the program listens".into()),
        (Some(published), Some(target)) if published.len() != target.len() => Err(format!(
            "it has {} published and {} target ports: the ranges must have the same length",
            published.len(),
            target.len()
        )),
        _ => Ok(publish),
    }
}

fn short_form(text: &str) -> Result<Publish, String> {
    let (before, last) = text.rsplit_once(':').map_or((None, text), |(before, last)| (Some(before), last));
    let (target, protocol) = last.split_once('/').map_or((last, None), |(target, name)| (target, Some(name)));
    let (address, published) = match before.map(|before| before.rsplit_once(':').ok_or(before)) {
        None => (None, None),
        Some(Err(published)) => (None, Some(published)),
        Some(Ok((address, published))) => (Some(address), Some(published)),
    };
    if address.is_none() && published.is_some_and(|published| published.contains('.')) {
        return Err(
            "the published port is missing: write <address>:<published>:<target> or <address>::<target>"
                .into(),
        );
    }
    Ok(Publish {
        published: published.filter(|published| !published.is_empty()).map(range).transpose()?,
        target: Some(range(target)?),
        protocol: protocol.map(self::protocol).transpose()?,
        host_ip: address.filter(|address| !address.is_empty()).map(subnet).transpose()?,
        ..Publish::default()
    })
}

fn long_form(text: &str) -> Result<Publish, String> {
    let mut publish = Publish::default();
    for field in csv::fields(text)? {
        let Some((key, value)) = field.split_once('=') else {
            return Err(format!(
                "{field:?} is no <key>=<value>: the keys are {KEYS}, and allow= can be repeated"
            ));
        };
        let (key, value) = (key.trim().to_ascii_lowercase().replace('_', "-"), value.trim());
        let was_set = match key.as_str() {
            "published" => publish.published.replace(range(value)?).is_some(),
            "target" => publish.target.replace(range(value)?).is_some(),
            "protocol" => publish.protocol.replace(protocol(value)?).is_some(),
            "mode" => publish.mode.replace(mode(value)?).is_some(),
            "host-ip" => publish.host_ip.replace(subnet(value)?).is_some(),
            "name" => publish.name.replace(value.to_owned()).is_some(),
            "allow" => {
                publish.allow.extend(value.split(',').map(subnet).collect::<Result<Vec<_>, _>>()?);
                false
            }
            _ => return Err(format!("{key:?} is no key: the keys are {KEYS}")),
        };
        if was_set {
            return Err(format!("{key}= is given twice: give it once, and repeat the flag for another port"));
        }
    }
    Ok(publish)
}

fn range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = number(first)?..=number(last)?;
    match range.len() {
        0 => Err(format!("the range {text} is reversed: write {last}-{first}")),
        count if count > MAX_PORTS => {
            Err(format!("the range has {count} ports: at most {MAX_PORTS} are allowed"))
        }
        _ => Ok(range),
    }
}

fn number(text: &str) -> Result<u16, String> {
    let text = text.trim();
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(FORMS.into());
    }
    text.parse().ok().filter(|number| *number != 0).ok_or_else(|| "a port is a number from 1 to 65535".into())
}

fn protocol(text: &str) -> Result<Protocol, String> {
    Protocol::from_name(text.trim())
        .ok_or_else(|| format!("{text:?} is no protocol: tcp, udp and sctp are allowed"))
}

fn mode(text: &str) -> Result<PublishMode, String> {
    let mode = [PublishMode::Ingress, PublishMode::Host]
        .into_iter()
        .find(|mode| mode.name().eq_ignore_ascii_case(text));
    mode.ok_or_else(|| format!("{text:?} is no mode: ingress and host are allowed"))
}

fn subnet(text: &str) -> Result<IpNet, String> {
    let text = text.trim();
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    parse_address_or_subnet(bare)
        .ok_or_else(|| format!("{text:?} is no IP address and no subnet such as 192.0.2.0/24"))
}

impl Publish {
    /// One port for each number of the range.
    pub fn ports(&self) -> impl Iterator<Item = PortConfig> {
        let mut published = self.published.clone().into_iter().flatten();
        self.target.clone().into_iter().flatten().map(move |target| PortConfig {
            name: self.name.clone().unwrap_or_default(),
            protocol: self.protocol.unwrap_or_default(),
            target,
            published: published.next(),
            mode: self.mode.unwrap_or_default(),
            host_ip: self.host_ip,
            allow: self.allow.clone(),
        })
    }

    /// Returns whether the port has all parts that were given. Without a protocol, TCP is meant.
    pub fn matches(&self, config: &PortConfig) -> bool {
        let offset = |range: &RangeInclusive<u16>, number: Option<u16>| {
            number.filter(|number| range.contains(number)).map(|number| number - range.start())
        };
        let target = self.target.as_ref().map(|range| offset(range, Some(config.target)));
        let published = self.published.as_ref().map(|range| offset(range, config.published));
        let has_numbers = match (target, published) {
            (Some(target), Some(published)) => target.is_some() && target == published,
            (target, published) => target.or(published).flatten().is_some(),
        };
        has_numbers
            && self.protocol.unwrap_or_default() == config.protocol
            && self.mode.is_none_or(|mode| mode == config.mode)
            && self.host_ip.is_none_or(|net| Some(net) == config.host_ip)
    }
}

/// Returns the ports of a spec after an update. `chosen` are the same ports with the published ports that the managers
/// have chosen, by which users know them too.
pub fn change(
    ports: &[PortConfig],
    chosen: &[PortConfig],
    added: &[Publish],
    removed: &[Publish],
) -> Vec<PortConfig> {
    let added: Vec<PortConfig> = added.iter().flat_map(Publish::ports).collect();
    let identity = |config: &PortConfig| config.port().ok_or((config.protocol, config.target, config.mode));
    let replaced: std::collections::BTreeSet<_> = added.iter().map(identity).collect();
    let stays = |(config, chosen): &(&PortConfig, &PortConfig)| {
        !removed.iter().any(|filter| filter.matches(chosen))
            && !replaced.contains(&identity(config))
            && !replaced.contains(&identity(chosen))
    };
    ports.iter().zip(chosen).filter(stays).map(|(config, _)| config.clone()).chain(added).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ports(texts: &[&str]) -> Vec<PortConfig> {
        texts.iter().flat_map(|text| parse(text).unwrap().ports().collect::<Vec<_>>()).collect()
    }

    #[test]
    fn short_forms_are_long_forms() {
        for (short, long) in [
            ("80", "target=80"),
            (":80", "target=80,mode=INGRESS"),
            (" 8080:80/UDP ", "Protocol=udp, target=80, published=8080"),
            ("8000-8002:80-82/sctp", "published=8000-8002,target=80-82,protocol=sctp"),
            ("127.0.0.1:8080:80", "host-ip=127.0.0.1/32,published=8080,target=80"),
            ("[::1]:8080:80", "host_ip=::1,published=8080,target=80"),
            ("::1:8080:80", "host-ip=[::1],published=8080,target=80"),
            ("0.0.0.0::80", "host-ip=0.0.0.0/0,target=80"),
            ("192.0.2.9/24:8080:80/tcp", "host-ip=192.0.2.0/24,published=8080,target=80"),
        ] {
            assert_eq!(ports(&[short]), ports(&[long]), "{short}");
        }
        assert_eq!(ports(&["8000-8001:80-81"]), ports(&["8000:80", "8001:81"]));
        assert_eq!(
            ports(&["target=1,allow=::1,allow=10.0.0.0/8"]),
            ports(&[r#"target=1,"allow=::1, 10.0.0.0/8""#])
        );
    }

    #[test]
    fn each_error_says_what_is_allowed() {
        for (text, expected) in [
            ("0:80", "1 to 65535"),
            ("70000", "1 to 65535"),
            ("90-80", "write 80-90"),
            ("8000-8010:80-81", "same length"),
            ("1-65535", "at most 4096"),
            ("80/icmp", "tcp, udp and sctp"),
            ("http", "<target>"),
            ("", "<target>"),
            ("127.0.0.1:80", "<address>::<target>"),
            ("localhost:8080:80", "no IP address"),
            ("published=80", "target= is missing"),
            ("target=80,mode=mesh", "ingress and host"),
            ("target=80,target=81", "twice"),
            ("target=80,port=81", "the keys are"),
            ("target=80,allow=", "no IP address"),
            ("target=80,allow=10.0.0.0/8,192.0.2.1", "allow= can be repeated"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn updates_remove_by_target_or_exactly_and_replace_by_published_port() {
        let before = ports(&["8080:80", "8081:80", "8080:80/udp", "90"]);
        let chosen = ports(&["8080:80", "8081:80", "8080:80/udp", "30000:90"]);
        let after = |added: &[&str], removed: &[&str]| {
            let read =
                |texts: &[&str]| texts.iter().map(|text| parse_filter(text).unwrap()).collect::<Vec<_>>();
            change(&before, &chosen, &read(added), &read(removed))
        };
        assert_eq!(after(&[], &["80"]), ports(&["8080:80/udp", "90"]));
        assert_eq!(after(&[], &["8081:80", "published=30000"]), ports(&["8080:80", "8080:80/udp"]));
        assert_eq!(
            after(&[], &["8080-8081:79-80", "target=90,mode=host"]),
            ports(&["8080:80", "8080:80/udp", "90"])
        );
        assert_eq!(after(&["8080:81", "90"], &["80/udp"]), ports(&["8081:80", "8080:81", "90"]));
    }

    proptest! {
        #[test]
        fn a_range_has_each_pair_once_and_removes_itself(published in 1..60_000_u16, target in 1..60_000_u16, more in 0..20_u16) {
            let publish = parse(&format!("{published}-{}:{target}-{}", published + more, target + more)).unwrap();
            let ports: Vec<PortConfig> = publish.ports().collect();
            let pairs = ports.iter().map(|config| (config.published, config.target));
            prop_assert!(pairs.eq((0..=more).map(|n| (Some(published + n), target + n))));
            prop_assert_eq!(change(&ports, &ports, &[], &[publish]), []);
        }
    }

    #[test]
    fn neighbours_are_shown_as_one_range() {
        let given = ["53:53/udp", "8001-8002:81-82", "8000:80", "8003:80", "[::1]:8004:81"];
        let ports: Vec<PortConfig> =
            given.iter().flat_map(|text| Vec::from_iter(parse(text).unwrap().ports())).collect();
        assert_eq!(
            docker_json::port::list(ports.iter()),
            ["*:8000-8002->80-82/tcp", "*:8003->80/tcp", "[::1]:8004->81/tcp", "*:53->53/udp"]
        );
    }
}
