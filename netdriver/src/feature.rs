//! The kernel features that the driver uses: what fails without each, and what provides it.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    /// The name and the verb that goes with it, such as "bridge devices are".
    subject: &'static str,
    consequence: &'static str,
    /// Without the feature no task can run.
    pub is_required: bool,
    pub provider: Provider,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provider {
    /// Every kernel has the feature, but a container or a sandbox may forbid it.
    Privileges,
    /// Kernel modules, separated by spaces.
    Modules(&'static str),
    /// The boot option `ipv6.disable`.
    Ipv6Switch,
    /// The kernel refuses the feature to every unprivileged container.
    InitialUserNamespace,
}

impl Feature {
    pub const NAMESPACES: Self = Self::required("network namespaces are", Provider::Privileges);
    pub const BRIDGE: Self = Self::required("bridge devices are", Provider::Modules("bridge"));
    pub const VETH: Self = Self::required("veth devices are", Provider::Modules("veth"));
    pub const NAT: Self = Self::required(
        "nftables with NAT and connection tracking is",
        Provider::Modules("nf_tables nft_chain_nat nft_ct nft_masq"),
    );
    pub const NAT_MAPS: Self = Self::required(
        "NAT by nftables maps is",
        Provider::Modules("nf_tables nft_chain_nat nft_nat nft_numgen"),
    );
    pub const VXLAN: Self = Self::optional(
        "VXLAN devices are",
        "overlay networks do not work, and tasks on them are rejected",
        Provider::Modules("vxlan"),
    );
    pub const DATA_PATH: Self = Self::optional(
        "the nftables rules for the data path are",
        Self::VXLAN.consequence,
        Provider::Modules("nft_ct nft_fib_inet"),
    );
    pub const PORTS: Self = Self::optional(
        "the nftables rules for published ports are",
        "this node cannot publish ports or serve routes",
        Provider::Modules(
            "nft_ct nft_dup_ipv4 nft_dup_ipv6 nft_fib_ipv4 nft_fib_ipv6 nft_numgen nft_reject_ipv4",
        ),
    );
    pub const MESH_REPLIES: Self = Self::optional(
        "the nftables hook egress, or else sch_ingress, cls_bpf, act_mirred and nft_fwd_netdev, are",
        "this node serves no routes, and rejects tasks with published ports unless they are in host mode",
        Provider::Modules("sch_ingress cls_bpf act_mirred nft_fwd_netdev"),
    );
    pub const LOCAL_BRIDGES: Self = Self::optional(
        "the nftables rules for bridges are",
        "local bridge networks do not work",
        Provider::Modules("nft_ct nft_fib_inet nft_masq nft_nat"),
    );
    pub const IPV6_NAT_MAPS: Self = Self::optional(
        "NAT of IPv6 by nftables maps is",
        "service addresses of IPv6 networks do not work",
        Provider::Modules("ipv6 nft_nat"),
    );
    pub const CONNTRACK: Self = Self::optional(
        "connection tracking over netlink is",
        "connections to tasks that are gone cannot be cut, so services cannot change",
        Provider::Modules("nf_conntrack_netlink"),
    );
    pub const IPV6: Self = Self::optional("IPv6 is", "networks with IPv6 do not work", Provider::Ipv6Switch);
    pub const ENCRYPTION: Self = Self::optional(
        "encryption is",
        "no task of an encrypted network runs here",
        Provider::Modules("xfrm_user esp4 gcm seqiv nft_xfrm"),
    );
    pub const POLICY: Self = Self::optional(
        "nftables for bridges, or cls_bpf, is",
        "no task that needs a network policy runs here",
        Provider::Modules("nf_conntrack_bridge sch_ingress cls_bpf"),
    );
    pub const POLICY_MANGLING: Self =
        Self::optional("network policy is", Self::POLICY.consequence, Provider::InitialUserNamespace);
    pub const WIREGUARD: Self = Self::optional(
        "WireGuard is",
        "this node cannot be part of a swarm that uses it",
        Provider::Modules("wireguard"),
    );

    const fn required(subject: &'static str, provider: Provider) -> Self {
        Self { subject, consequence: "no task can have a network", is_required: true, provider }
    }

    const fn optional(subject: &'static str, consequence: &'static str, provider: Provider) -> Self {
        Self { subject, consequence, is_required: false, provider }
    }
}

/// A feature that this machine lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingFeature {
    pub feature: Feature,
    pub reason: String,
}

impl fmt::Display for MissingFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Feature { subject, consequence, .. } = self.feature;
        write!(f, "{subject} not available ({}): {consequence}", self.reason)
    }
}
