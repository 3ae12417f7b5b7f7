//! Parses placement constraints such as `node.labels.zone==east` and compares nodes with them.
//!
//! Keys and names of labels are compared exactly, values without regard to case, as Docker does.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use proto::model::{Node, Role};

use super::platform::canonical_architecture;

pub const KEYS: &str = "node.id, node.hostname, node.ip, node.role, node.platform.os, node.platform.arch, \
                    node.labels.<label>, engine.labels.<label>";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("constraint {0:?} has no operator: write key==value or key!=value")]
    NoOperator(String),
    #[error("constraint {constraint:?} has an unknown key {key:?}: allowed are {KEYS}")]
    UnknownKey { constraint: String, key: String },
    #[error(
        "constraint {constraint:?}: {value:?} is not a valid value: use letters, digits and -_.:/*()?+[]\\^$|"
    )]
    Value { constraint: String, value: String },
    #[error("constraint {constraint:?}: {value:?} is neither an IP address nor a subnet")]
    Address { constraint: String, value: String },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constraint {
    key: Key,
    operator: Operator,
    value: String,
}

/// A property of nodes, by which constraints select them and preferences spread tasks over them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Key {
    Id,
    Hostname,
    Ip,
    Role,
    Os,
    Architecture,
    Label(String),
    EngineLabel(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Equal,
    NotEqual,
}

/// Parses one constraint.
pub fn parse(text: &str) -> Result<Constraint, Error> {
    let (key, operator, value) = split_operator(text).ok_or_else(|| Error::NoOperator(text.into()))?;
    let (name, value) = (key.trim(), value.trim().to_owned());
    let unknown = || Error::UnknownKey { constraint: text.into(), key: name.into() };
    let key = Key::parse(name).ok_or_else(unknown)?;
    if value.is_empty() || !value.chars().all(is_allowed) {
        return Err(Error::Value { constraint: text.into(), value });
    }
    if key == Key::Ip && value.parse::<IpAddr>().is_err() && value.parse::<IpNet>().is_err() {
        return Err(Error::Address { constraint: text.into(), value });
    }
    Ok(Constraint { key, operator, value })
}

fn split_operator(text: &str) -> Option<(&str, Operator, &str)> {
    match (text.find("=="), text.find("!=")) {
        (Some(equal), not) if not.is_none_or(|not| equal < not) => {
            Some((&text[..equal], Operator::Equal, &text[equal + 2..]))
        }
        (_, Some(not)) => Some((&text[..not], Operator::NotEqual, &text[not + 2..])),
        (_, None) => None,
    }
}

impl Key {
    pub fn parse(name: &str) -> Option<Self> {
        if let Some(label) = name.strip_prefix("node.labels.") {
            return (!label.is_empty()).then(|| Self::Label(label.into()));
        }
        if let Some(label) = name.strip_prefix("engine.labels.") {
            return (!label.is_empty()).then(|| Self::EngineLabel(label.into()));
        }
        Some(match name {
            "node.id" => Self::Id,
            "node.hostname" => Self::Hostname,
            "node.ip" => Self::Ip,
            "node.role" => Self::Role,
            "node.platform.os" => Self::Os,
            "node.platform.arch" => Self::Architecture,
            _ => return None,
        })
    }

    /// Returns the node's value; `None` if it has none.
    pub fn value<'n>(&self, node: &'n Node) -> Option<&'n str> {
        let description = node.description.as_ref();
        match self {
            Self::Id => Some(node.id.as_str()),
            Self::Hostname => description.map(|description| description.hostname.as_str()),
            Self::Ip => Some(node.status.addr.as_str()),
            Self::Role => Some(if node.role == Role::Manager { "manager" } else { "worker" }),
            Self::Os => description.map(|description| description.platform.os.as_str()),
            Self::Architecture => description.map(|description| description.platform.architecture.as_str()),
            Self::Label(label) => node.spec.annotations.labels.get(label).map(String::as_str),
            Self::EngineLabel(label) => description?.engine.labels.get(label).map(String::as_str),
        }
    }
}

fn is_allowed(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == ' ' || "-_.:/*()?+[]\\^$|".contains(c)
}

impl Constraint {
    pub fn is_met_by(&self, node: &Node) -> bool {
        self.equals(node) == (self.operator == Operator::Equal)
    }

    /// Returns whether the constraint is on `node.ip`. A node's address depends on its manager.
    pub fn is_about_address(&self) -> bool {
        self.key == Key::Ip
    }

    /// Returns whether the node's value of the key equals the constraint's. A label that the node lacks equals no
    /// value.
    fn equals(&self, node: &Node) -> bool {
        let Some(actual) = self.key.value(node) else { return false };
        match &self.key {
            Key::Ip => self.is_address(actual),
            Key::Architecture => canonical_architecture(actual) == canonical_architecture(&self.value),
            _ => actual.eq_ignore_ascii_case(&self.value),
        }
    }

    fn is_address(&self, addr: &str) -> bool {
        let Ok(addr) = addr.parse::<IpAddr>() else { return false };
        let net = self.value.parse::<IpNet>();
        net.is_ok_and(|net| net.contains(&addr)) || self.value.parse() == Ok(addr)
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.key {
            Key::Id => f.write_str("node.id"),
            Key::Hostname => f.write_str("node.hostname"),
            Key::Ip => f.write_str("node.ip"),
            Key::Role => f.write_str("node.role"),
            Key::Os => f.write_str("node.platform.os"),
            Key::Architecture => f.write_str("node.platform.arch"),
            Key::Label(label) => write!(f, "node.labels.{label}"),
            Key::EngineLabel(label) => write!(f, "engine.labels.{label}"),
        }?;
        let operator = if self.operator == Operator::Equal { "==" } else { "!=" };
        write!(f, "{operator}{}", self.value)
    }
}

#[cfg(test)]
mod tests {
    use proto::model::{Certificate, Meta, NodeDescription, NodeId, NodeSpec, NodeStatus, Platform};

    use super::*;

    fn node() -> Node {
        let mut description = NodeDescription {
            hostname: "h1".into(),
            platform: Platform { architecture: "x86_64".into(), os: "linux".into() },
            ..NodeDescription::default()
        };
        description.engine.labels.insert("disk".into(), "ssd".into());
        let mut spec = NodeSpec::default();
        spec.annotations.labels.insert("zone".into(), "East".into());
        Node {
            id: NodeId::from("n1"),
            meta: Meta::default(),
            spec,
            description: Some(description),
            status: NodeStatus { addr: "192.168.77.11".into(), ..NodeStatus::default() },
            manager: None,
            certificate: Certificate::default(),
            role: Role::Manager,
            attachments: Vec::new(),
            taken_ports: Vec::new(),
            owes_inventory: false,
            wireguard: None,
            containers: Vec::new(),
        }
    }

    #[test]
    fn constraints_are_compared_with_the_node() {
        for (text, expected) in [
            ("node.id==n1", true),
            ("node.id != n1", false),
            ("node.hostname == H1", true),
            ("node.role==manager", true),
            ("node.role!=manager", false),
            ("node.labels.zone==east", true),
            ("node.labels.zone!=west", true),
            ("node.labels.rack!=a", true),
            ("node.labels.rack==a", false),
            ("engine.labels.disk==ssd", true),
            ("node.platform.arch==amd64", true),
            ("node.platform.os==linux", true),
            ("node.ip==192.168.77.11", true),
            ("node.ip==192.168.77.0/24", true),
            ("node.ip!=192.168.78.0/24", true),
        ] {
            let constraint = parse(text).unwrap();
            assert_eq!(constraint.is_met_by(&node()), expected, "{constraint}");
        }
    }

    #[test]
    fn invalid_constraints_are_refused_with_their_text() {
        for (text, expected) in [
            ("node.id", "constraint \"node.id\" has no operator: write key==value or key!=value".to_owned()),
            (
                "node.id=n1",
                "constraint \"node.id=n1\" has no operator: write key==value or key!=value".to_owned(),
            ),
            (
                "zone==east",
                format!("constraint \"zone==east\" has an unknown key \"zone\": allowed are {KEYS}"),
            ),
            (
                "node.labels.==x",
                format!(
                    "constraint \"node.labels.==x\" has an unknown key \"node.labels.\": allowed are {KEYS}"
                ),
            ),
            (
                "node.ip==here",
                "constraint \"node.ip==here\": \"here\" is neither an IP address nor a subnet".to_owned(),
            ),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), expected);
        }
        assert!(matches!(parse("node.id=="), Err(Error::Value { .. })));
        assert!(matches!(parse("node.id==a,b"), Err(Error::Value { .. })));
    }
}
