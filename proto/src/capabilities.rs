//! The capabilities of a node or a client.
//!
//! A node reports its capabilities in an engine label, which managers of every version store unchanged. A client reports
//! them in a header of each call. This module also has the sets of the programs that report nothing, and it is the only
//! place that looks at a version.
//!
//! Invariant: a name never changes its meaning, and a reader skips names that it does not know.

use std::fmt;
use std::sync::LazyLock;

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};

/// The engine label of a node.
pub const LABEL: &str = "swarm.capabilities";

/// The header of a call.
pub const HEADER: &str = "swarm-capabilities";

/// The report of this version, which nearly every call carries.
static OWN_REPORT: LazyLock<String> = LazyLock::new(|| Capabilities::OWN.to_string());

macro_rules! capabilities {
    ($($variant:ident = $name:literal, $feature:literal;)+) => {
        /// A feature that not every node or client has. It is displayed as messages call it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Capability {
            $(#[doc = $feature] $variant),+
        }

        impl Capability {
            const ALL: &[Self] = &[$(Self::$variant),+];

            /// The name in reports.
            const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }

            fn named(name: &str) -> Option<Self> {
                match name { $($name => Some(Self::$variant),)+ _ => None }
            }
        }

        impl fmt::Display for Capability {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$variant => $feature),+ })
            }
        }
    };
}

// If several are missing, a message names the first one.
capabilities! {
    Manager = "manager", "the manager role";
    Diagnosis = "diagnosis", "network diagnosis";
    Tunnels = "tunnels", "requests through managers";
    Data = "data", "secrets and configs";
    DataInEnv = "data-in-env", "secrets in environment variables";
    PinnedData = "pinned-data", "pinned secrets and configs";
    Jobs = "jobs", "jobs";
    Rebalancing = "rebalancing", "rebalancing";
    TaskPolicy = "task-policy", "a policy for tasks";
    GenericResources = "generic-resources", "generic resources";
    PublishedPorts = "ports", "published ports";
    RoutingMesh = "mesh", "the routing mesh";
    RestrictedPorts = "restricted-ports", "host-ip and allow of published ports";
    Overlays = "overlays", "the swarm's overlay networks";
    NodeLocalNetworks = "node-local-networks", "networks other than overlays";
    AttachableNetworks = "attachable", "attachable networks";
    NetworkModes = "network-modes", "the networks host and none";
    Volumes = "volumes", "volumes";
    VolumePlacements = "volume-placements", "placements of volumes";
    PluginReports = "plugin-reports", "reports of volume plugins";
    BindOptions = "bind-options", "these options of bind mounts";
    FilesOnlyBinds = "files-only-binds", "host paths in verifications";
    LogDrivers = "log-drivers", "this log driver";
    LogOptions = "log-options", "options of the log driver";
    Privileged = "privileged", "privileged tasks";
    Devices = "devices", "devices";
    Swap = "swap", "settings of swap";
    Seccomp = "seccomp", "settings of seccomp";
    NoNewPrivileges = "no-new-privileges", "no-new-privileges";
    OpenStdin = "stdin", "an open stdin";
    Stacks = "stacks", "stacks";
    SwarmImages = "swarm-images", "images that the swarm holds";
    VolumeObjects = "volume-objects", "volumes as objects of the swarm";
    VolumeCopies = "volume-copies", "copies of volumes";
    VolumeHistory = "volume-history", "the history of standbys";
    SharedPorts = "shared-ports", "mesh ports that differ only in their address";
    DataInventory = "data-inventory", "the inventory of data";
    CompactDirectory = "compact-directory", "the compact network directory";
    Readmission = "readmission", "readmission after a certificate has expired";
    ManyTasks = "many-tasks", "more than 1,048,576 tasks";
    DesiredStates = "desired-states", "assignments that contain only a desired state";
    Accounts = "accounts", "access tokens and the dashboard";
    StackRights = "stack-rights", "finer rights for the tokens of stacks";
    Oidc = "oidc", "sign-in through OIDC";
    Autoscaling = "autoscaling", "autoscaling";
    RouteTraffic = "route-traffic", "scaling on requests and the logs of routes";
    CheckedBackups = "checked-backups", "checks of backups and of the swarm's time";
    Notifications = "notifications", "notifications";
    Upgrades = "upgrades", "upgrades through the managers";
    ReleaseKeys = "release-keys", "the keys of releases";
    PortForwards = "port-forwards", "port forwards";
    ChatTargets = "chat-targets", "notifications to Teams, Discord, Mattermost and Gotify";
    Routes = "routes", "HTTPS routes";
    CertificateControl = "certificate-control", "DNS challenges, external accounts and commands for certificates";
    Policy = "policy", "network policy";
    RuleMessages = "rule-messages", "routes and rules as messages";
    RouteOptions = "route-options", "these options of routes";
    RouteCors = "route-cors", "cors, trust-header and auth-keep-method of routes";
    RouteLimits = "route-limits", "an admin's protections of routes";
    StoppedServices = "stopped-services", "stopped services";
    OneOffTasks = "one-off-tasks", "one-off tasks";
    Handover = "handover", "preparing a task while its predecessor holds its ports and volumes";
    AtMostOne = "at-most-one", "at-most-one";
    PreferLocal = "prefer-local", "prefer-local";
    DeployQueue = "deploy-queue", "deploys that wait for their turn";
    TimeLimits = "time-limits", "time limits of jobs and deploys";
    OneNodeStacks = "one-node-stacks", "stacks that stay on one node";
    Namespaces = "namespaces", "shared PID and IPC namespaces";
    Delivery = "delivery", "sources in Git and updates of images";
    Hooks = "hooks", "post_start and pre_stop";
    KeptLogs = "kept-logs", "logs that outlive their task";
    SafeData = "safe-data", "the protection of all data by default";
    MetadataAccess = "metadata-access", "allow-metadata";
    SuspendedTokens = "suspended-tokens", "tokens that a restore has suspended";
    SeLinux = "selinux", "SELinux labels";
    PolicyEnforcement = "policy-enforcement", "enforcing network policy";
    OverlayCheck = "overlay-check", "checks of overlay traffic";
    Multicast = "multicast", "multicast on overlay networks";
    FloatingAddresses = "floating-addresses", "floating addresses on overlay networks";
    SwarmBridges = "swarm-bridges", "bridge networks of the swarm";
    Underlay = "underlay", "the WireGuard underlay";
    Wireguard = "wireguard", "WireGuard in the kernel";
}

/// A set of capabilities. It is displayed as in reports: names, separated by commas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capabilities(u128);

impl Capabilities {
    /// The capabilities of this version.
    pub const OWN: Self = Self::of(Capability::ALL);

    /// A node of version 0.1.
    pub const NODE_0_1: Self = Self::of(&[Capability::Manager, Capability::Diagnosis, Capability::Overlays]);

    /// `swarmctl` 0.1. It cannot set the last three, but leaves them as they are when it updates a service.
    pub const CLIENT_0_1: Self = Self::of(&[
        Capability::Overlays,
        Capability::Data,
        Capability::NetworkModes,
        Capability::VolumePlacements,
    ]);

    /// A node or client of version 0.2.
    pub const VERSION_0_2: Self = {
        use Capability::*;
        Self::of(&[
            Manager,
            Diagnosis,
            Tunnels,
            Data,
            DataInEnv,
            PinnedData,
            Jobs,
            Rebalancing,
            TaskPolicy,
            GenericResources,
            PublishedPorts,
            RoutingMesh,
            RestrictedPorts,
            Overlays,
            NodeLocalNetworks,
            AttachableNetworks,
            NetworkModes,
            Volumes,
            VolumePlacements,
            BindOptions,
            LogDrivers,
            LogOptions,
            Privileged,
            Devices,
            Swap,
            Seccomp,
            NoNewPrivileges,
            OpenStdin,
        ])
    };

    /// A Docker engine, 20.10 or later. Its overlay networks depend on gossip, in which swarmd takes no part.
    pub const DOCKER: Self = {
        use Capability::*;
        Self::of(&[Data, PublishedPorts, Volumes, PluginReports, LogDrivers, LogOptions, OpenStdin])
    };

    const fn of(mut capabilities: &[Capability]) -> Self {
        let mut bits = 0;
        while let [first, rest @ ..] = capabilities {
            bits |= 1 << *first as u32;
            capabilities = rest;
        }
        Self(bits)
    }

    /// Reads a report.
    pub fn parse(report: &str) -> Self {
        if report == *OWN_REPORT {
            return Self::OWN;
        }
        report.split(',').filter_map(Capability::named).collect()
    }

    /// The capabilities that a caller has reported, if it has.
    pub fn of_call(metadata: &MetadataMap) -> Option<Self> {
        metadata.get(HEADER).map(|report| Self::parse(report.to_str().unwrap_or_default()))
    }

    /// Infers the capabilities of a node that reports only the version of its engine.
    pub fn of_engine(version: &str) -> Self {
        match version {
            "" => Self::OWN,
            _ if version.starts_with("0.1.") => Self::NODE_0_1,
            _ if version.starts_with("0.") => Self::VERSION_0_2,
            _ => Self::DOCKER,
        }
    }

    pub const fn has(self, capability: Capability) -> bool {
        self.0 & Self::of(&[capability]).0 != 0
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn iter(self) -> impl Iterator<Item = Capability> {
        Capability::ALL.iter().copied().filter(move |capability| self.has(*capability))
    }

    /// The first of `needed` that this set lacks.
    pub fn lacks(self, needed: Self) -> Option<Capability> {
        Self(needed.0 & !self.0).iter().next()
    }
}

impl FromIterator<Capability> for Capabilities {
    fn from_iter<I: IntoIterator<Item = Capability>>(capabilities: I) -> Self {
        Self(capabilities.into_iter().fold(0, |bits, capability| bits | Self::of(&[capability]).0))
    }
}

impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.iter().map(Capability::name)).join(","))
    }
}

/// A channel that adds the capabilities of this version to each call.
pub type Reporting<C> = InterceptedService<C, fn(Request<()>) -> Result<Request<()>, Status>>;

pub fn reporting<C>(channel: C) -> Reporting<C> {
    InterceptedService::new(channel, report)
}

fn report(mut request: Request<()>) -> Result<Request<()>, Status> {
    request.metadata_mut().insert(HEADER, MetadataValue::from_static(&OWN_REPORT));
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_read_back_and_unknown_names_are_skipped() {
        for set in [Capabilities::OWN, Capabilities::DOCKER, Capabilities::default()] {
            assert_eq!(Capabilities::parse(&set.to_string()), set);
            assert_eq!(Capabilities::parse(&format!("teleport,{set},,jobs2")), set);
        }
        let call = report(Request::new(())).unwrap();
        assert_eq!(Capabilities::of_call(call.metadata()), Some(Capabilities::OWN));
    }

    #[test]
    fn capabilities_are_inferred_for_engines_that_report_none() {
        for (version, inferred) in [
            ("0.1.0", Capabilities::NODE_0_1),
            ("0.2.0-dev", Capabilities::VERSION_0_2),
            ("20.10.24+dfsg1", Capabilities::DOCKER),
            ("dev", Capabilities::DOCKER),
        ] {
            assert_eq!(Capabilities::of_engine(version), inferred, "{version}");
        }
    }
}
