//! One folder for each feature, with its decisions, its loops and its gRPC service. A feature may use those below it in
//! this table.
//!
//! | module | feature |
//! |---|---|
//! | `monitoring` | problems, statistics, notifications and metrics |
//! | `delivery` | deploys from Git, and newer images |
//! | [`stacks`] | deploys and rollbacks |
//! | `admission` | the check of all that a token's call or deploy writes |
//! | [`volumes`] | the records of volumes, and the commands for them |
//! | [`copies`] | moves, standbys, failover, backups and recovery |
//! | `network` | the directory of overlays, WireGuard, certificates of routes, and diagnosis |
//! | `peers`, [`images`] | streams between nodes, and the images that the swarm holds |
//! | `upgrades` | `swarm upgrade` |
//! | [`cluster`], `ca` | the creation of the swarm, its managers, and the nodes' certificates |

pub(crate) mod admission;
pub(crate) mod ca;
pub mod cluster;
pub mod copies;
pub(crate) mod delivery;
pub mod images;
pub(crate) mod monitoring;
pub(crate) mod network;
pub(crate) mod peers;
pub mod stacks;
pub(crate) mod upgrades;
pub mod volumes;
