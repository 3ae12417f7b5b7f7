//! Reads what certificates need to know about the swarm as a whole.

use std::time::{Duration, SystemTime};

use proto::Clock;
use proto::model::{DataKind, HostName, Route, Tls};
use raft_store::Tables;
use ring::digest::{SHA256, digest};

/// The swarm itself may have been created on a clock that was set to local time.
const MAX_ZONE_ERROR: Duration = Duration::from_secs(24 * 3600);

/// `None` while ACME is switched off.
pub(crate) fn acme_directory(tables: &Tables) -> Option<&str> {
    tables.cluster()?.spec.acme.directory_url()
}

/// Returns whether the routes of `host` ask for the DNS-01 challenge.
pub(crate) fn uses_dns(tables: &Tables, host: &HostName) -> bool {
    tables.routes().certifying(host).is_some_and(|route| route.tls == Tls::AcmeDns)
}

/// A setting without which a route's certificate cannot be ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissingSetting {
    Email,
    DnsProvider,
}

impl MissingSetting {
    pub fn of(tables: &Tables, route: &Route) -> Option<Self> {
        let provider = || tables.cluster()?.spec.acme.dns_provider(&route.host);
        match route.tls {
            Tls::Acme | Tls::AcmeDns if acme_directory(tables).is_none() => Some(Self::Email),
            Tls::AcmeDns if provider().is_none() => Some(Self::DnsProvider),
            _ => None,
        }
    }

    pub fn reason(self) -> &'static str {
        match self {
            Self::Email => "ACME is switched off",
            Self::DnsProvider => "no DNS provider is set for this name",
        }
    }

    pub fn command(self) -> &'static str {
        match self {
            Self::Email => "swarmctl swarm update --acme-email ADDRESS",
            Self::DnsProvider => "swarmctl swarm update --acme-dns-add provider=NAME,secret=SECRET",
        }
    }
}

/// Grows with each change of the swarm's settings, or of a secret that the ACME settings name.
pub(crate) fn cluster_version(tables: &Tables) -> u64 {
    let Some(cluster) = tables.cluster() else { return 0 };
    let secrets =
        cluster.spec.acme.secrets().filter_map(|name| tables.data_objects().by_name(DataKind::Secret, name));
    secrets.map(|secret| secret.meta.version).fold(cluster.meta.version, u64::max)
}

/// Identifies the settings of an attempt. A failure stores one of the two numbers, and its backoff ends when that
/// number changes.
#[derive(Clone, Copy)]
pub(crate) struct SettingsStamp {
    pub cluster_version: u64,
    /// A hash of the CA and the external account. No other setting can lift a rate limit.
    pub account_hash: u64,
}

impl SettingsStamp {
    pub fn of(tables: &Tables) -> Self {
        let directory = acme_directory(tables).unwrap_or_default();
        let binding = tables.cluster().and_then(|cluster| cluster.spec.acme.external_account.as_ref());
        let key_id = binding.map_or("", |binding| binding.key_id.as_str());

        let hash = digest(&SHA256, format!("{directory} {key_id}").as_bytes());
        let prefix = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
        Self { cluster_version: cluster_version(tables), account_hash: u64::from_be_bytes(*prefix) }
    }

    pub const fn matches(self, stored: u64) -> bool {
        stored == self.cluster_version || stored == self.account_hash
    }
}

/// A rehearsal must neither use up the original swarm's rate limits nor revoke its certificates.
pub(crate) fn may_call_ca(tables: &Tables) -> bool {
    tables.cluster().is_some_and(|cluster| !cluster.is_rehearsal())
}

/// The time by which certificates are judged. Clients go by their own clocks, whatever the swarm's time is.
///
/// But a clock from before the swarm was created is wrong, as on a machine without a battery that has just
/// started. Then the swarm's time is the better guess.
pub(crate) fn wall_time(tables: &Tables, wall_clock: &Clock, swarm_time: SystemTime) -> SystemTime {
    let time = wall_clock.now();
    let is_wrong = tables.cluster().is_some_and(|cluster| time + MAX_ZONE_ERROR < cluster.meta.created_at);
    if is_wrong { swarm_time } else { time }
}
