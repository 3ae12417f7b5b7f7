//! The two address families, with the numbers and names that netfilter has for them.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;

/// The kernel switches IPv6 off on a device with a smaller MTU (RFC 8200 section 5).
pub const MIN_IPV6_MTU: u32 = 1280;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    pub const ALL: [Self; 2] = [Self::V4, Self::V6];

    pub fn of(address: &IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    /// The name that `nft` has for the family.
    pub const fn name(self) -> &'static str {
        match self {
            Self::V4 => "ip",
            Self::V6 => "ip6",
        }
    }

    /// The type of the family's addresses in an nftables set.
    pub fn address_type(self) -> &'static str {
        match self {
            Self::V4 => "ipv4_addr",
            Self::V6 => "ipv6_addr",
        }
    }

    /// `NFPROTO_IPV4` or `NFPROTO_IPV6`.
    pub fn number(self) -> u8 {
        match self {
            Self::V4 => 2,
            Self::V6 => 10,
        }
    }

    pub fn address_bytes(self) -> u32 {
        match self {
            Self::V4 => 4,
            Self::V6 => 16,
        }
    }

    /// Returns false if the kernel was built or booted without the family.
    pub fn is_supported(self) -> bool {
        self == Self::V4 || Path::new("/proc/sys/net/ipv6").exists()
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns false if the kernel was built or booted without IPv6.
pub fn has_ipv6() -> bool {
    Family::V6.is_supported()
}
