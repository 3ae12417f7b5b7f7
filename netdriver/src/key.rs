//! The keys by which callers name networks, sandboxes and peers, and the namespaces that follow from them.

use std::fmt;
use std::sync::Arc;

macro_rules! key {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            pub fn new(key: impl AsRef<str>) -> Self {
                Self(key.as_ref().into())
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl<S: AsRef<str>> From<S> for $name {
            fn from(key: S) -> Self {
                Self::new(key)
            }
        }
    };
}

key! {
    /// Identifies a network on this node: 1 to 64 characters of `a-z A-Z 0-9 . _ -`, the first no dot.
    NetworkKey
}
key! {
    /// Identifies the sandbox of one task; the same characters as [`NetworkKey`].
    SandboxKey
}
key! {
    /// Identifies a remote endpoint within one network; any string.
    PeerKey
}

/// A network namespace. The order is the order in which they are built: a veth pair is created from the end that
/// comes first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Netns {
    Host,
    Network(NetworkKey),
    Sandbox(SandboxKey),
}

impl fmt::Display for Netns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host => f.write_str("host"),
            Self::Network(key) => write!(f, "network {key}"),
            Self::Sandbox(key) => write!(f, "sandbox {key}"),
        }
    }
}
