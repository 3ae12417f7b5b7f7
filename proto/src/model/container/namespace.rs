//! The PID and IPC namespaces of a container.

use std::fmt;
use std::str::FromStr;

const OF_SERVICE: &str = "service:";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Namespace {
    #[default]
    Private,
    /// Only for IPC: it is the container's own, and others may join it.
    Shareable,
    /// Only for IPC: it is the container's own, and there is no `/dev/shm`.
    None,
    Host,
    /// The container joins a task of the service with this name.
    Service(String),
}

impl Namespace {
    pub fn service(&self) -> Option<&String> {
        if let Self::Service(name) = self { Some(name) } else { None }
    }
}

impl FromStr for Namespace {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "" | "private" => Ok(Self::Private),
            "shareable" => Ok(Self::Shareable),
            "none" => Ok(Self::None),
            "host" => Ok(Self::Host),
            _ => text.strip_prefix(OF_SERVICE).map(|name| Self::Service(name.into())).ok_or(()),
        }
    }
}

/// The default is the empty text.
impl fmt::Display for Namespace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Private => Ok(()),
            Self::Shareable => f.write_str("shareable"),
            Self::None => f.write_str("none"),
            Self::Host => f.write_str("host"),
            Self::Service(name) => write!(f, "{OF_SERVICE}{name}"),
        }
    }
}
