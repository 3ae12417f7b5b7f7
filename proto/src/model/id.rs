//! Ids, with a type of its own for each kind of object, so that none can be mistaken for another.

use std::fmt;

use super::Text;

/// Digits of an id: 25 of base 36 hold 128 bits.
pub const ID_DIGITS: usize = 25;

/// Writes `bits` as an id: base 36, lower case, 25 digits.
pub fn encode(mut bits: u128) -> String {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    // Dividing 128 bits is slow, so the digits are split off in groups that fit into 64.
    const GROUP_DIGITS: u32 = 12;
    const GROUP: u128 = 36_u128.pow(GROUP_DIGITS);
    let mut text = [b'0'; ID_DIGITS];
    for digits in text.rchunks_mut(GROUP_DIGITS as usize) {
        let mut group = (bits % GROUP) as u64;
        bits /= GROUP;
        for digit in digits.iter_mut().rev() {
            *digit = DIGITS[(group % 36) as usize];
            group /= 36;
        }
    }
    text.iter().map(|digit| char::from(*digit)).collect()
}

macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Text);

        impl $name {
            /// A new id from 128 random bits.
            pub fn from_random(bits: u128) -> Self {
                Self(encode(bits).as_str().into())
            }

            pub fn as_str(&self) -> &str {
                self.0.as_str()
            }
        }

        impl From<&str> for $name {
            fn from(id: &str) -> Self {
                Self(id.into())
            }
        }

        impl From<String> for $name {
            fn from(id: String) -> Self {
                Self(id.as_str().into())
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.as_str().into()
            }
        }

        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                self.as_str()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    )+};
}

ids! {
    BackupId,
    /// `<scope>@<target>`
    BackupScheduleId,
    BackupTargetId,
    ClusterId,
    /// A container that a user runs. Its node chooses the id.
    ContainerId,
    /// A side copy of a volume.
    CopyId,
    DashboardId,
    OidcProviderId,
    TimelineId,
    /// The kind and the name of the object that has the limit.
    PolicyLimitId,
    /// One version of a secret or config.
    DataId,
    /// The identity of a node's directory of volumes.
    DiskId,
    /// The host name of a route, in lower case. It may begin with `*.`.
    HostName,
    /// `sha256:…`
    ImageDigest,
    /// `internal`, or the URL of an ACME directory.
    IssuerId,
    KeyringId,
    LeaseId,
    NetworkId,
    NodeId,
    NotifyTargetId,
    OperationId,
    /// `<stack>/<number>`
    RevisionId,
    ServiceId,
    /// The name of its stack.
    SourceId,
    /// Users choose it.
    StackName,
    TaskId,
    /// The hash of an access token.
    TokenId,
    UpgradeId,
    /// Users choose it.
    VolumeName,
}

impl KeyringId {
    /// Returns the id of the keys of a network. It has the same characters as the id of the network.
    pub fn of(network: &NetworkId) -> Self {
        Self(network.0.clone())
    }
}

impl NetworkId {
    /// The network that the keys are of.
    pub fn of(keyring: &KeyringId) -> Self {
        Self(keyring.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_the_same_length_whatever_the_bits() {
        assert_eq!(encode(0), "0".repeat(ID_DIGITS));
        assert_eq!(encode(u128::MAX), "f5lxx1zz5pnorynqglhzmsp33");
        assert_eq!(encode(35), format!("{}z", "0".repeat(ID_DIGITS - 1)));
    }
}
