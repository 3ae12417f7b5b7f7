//! The wire protocol, the typed model of the objects, and the conversion between them.
//!
//! [`wire`], [`health`], [`network`], [`requests`], [`image`], [`stack`], [`account`], [`route`], [`underlay`],
//! [`stats`], [`notify`], [`upgrade`], [`raft`] and [`local`] are generated from
//! `proto/*.proto`, and travel between processes. [`store`] is the format of the managers' files. In these messages, any
//! field may be missing or wrong. So decisions are made on [`model`], in which required fields are not optional.
//! [`convert`] checks a message once, where it enters a process:
//!
//! ```
//! use proto::model::ServiceSpec;
//! use proto::wire;
//!
//! // A spec without a task is a valid message, but not a service.
//! let annotations = Some(wire::Annotations { name: "web".into(), ..Default::default() });
//! let message = wire::ServiceSpec { annotations, ..Default::default() };
//! let error = ServiceSpec::try_from(message).unwrap_err();
//! println!("{} is wrong: {error}", error.field());
//! ```
//!
//! Invariant: no secret appears in the `Debug` output of any of these types.

#[allow(clippy::all, clippy::pedantic, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/protocols.rs"));
}

/// The SwarmKit protocol.
pub use generated::docker::swarmkit::v1 as wire;
/// Access tokens and the audit log.
pub use generated::swarm::account::v1 as account;
/// Backups of volumes.
pub use generated::swarm::backup::v1 as backup;
/// The commands with which nodes copy volumes.
pub use generated::swarm::copy::v1 as copy;
/// Health checks of tasks, within the SwarmKit protocol.
pub use generated::swarm::health::v1 as health;
/// The images that the swarm holds.
pub use generated::swarm::image::v1 as image;
/// The leases that fence an automatic failover.
pub use generated::swarm::lease::v1 as lease;
/// The network directory.
pub use generated::swarm::network::v1 as network;
/// The node's own API on its unix socket.
pub use generated::swarm::node::v1 as local;
/// The targets of notifications.
pub use generated::swarm::notify::v1 as notify;
pub use generated::swarm::oidc::v1 as oidc;
/// Operations on volumes, such as moves.
pub use generated::swarm::operation::v1 as operation;
/// Streams between nodes.
pub use generated::swarm::peer::v1 as peer;
/// Replication between managers.
pub use generated::swarm::raft::v1 as raft;
/// Recovery from backups, and their verification.
pub use generated::swarm::recovery::v1 as recovery;
/// Requests of managers to nodes.
pub use generated::swarm::requests::v1 as requests;
/// HTTPS routes and their certificates.
pub use generated::swarm::route::v1 as route;
/// The Git repositories that stacks follow, and newer images.
pub use generated::swarm::source::v1 as source;
/// Stacks, within the SwarmKit protocol.
pub use generated::swarm::stack::v1 as stack;
/// Standbys, and the settings of volumes.
pub use generated::swarm::standby::v1 as standby;
/// Measured resources, and summaries of the swarm.
pub use generated::swarm::stats::v1 as stats;
/// Log entries and snapshots.
pub use generated::swarm::store::v1 as store;
/// The peers of the WireGuard underlay.
pub use generated::swarm::underlay::v1 as underlay;
/// Upgrades of the nodes' packages.
pub use generated::swarm::upgrade::v1 as upgrade;
/// The volumes that the managers know, and surveys of nodes.
pub use generated::swarm::volume::v1 as volume;

pub mod capabilities;
mod causes;
mod clock;
mod connector;
pub mod consistency;
pub mod convert;
pub mod decisions;
mod dial;
pub mod field;
pub mod frames;
mod grpc;
mod heartbeats;
pub mod http2;
pub mod job;
mod kept_logs;
pub mod latency;
pub mod legacy;
pub mod log_driver;
pub mod log_order;
pub mod log_pattern;
pub mod long_lines;
pub mod model;
mod moment;
mod payload;
pub mod plan;
pub mod printable;
mod problem;
mod redacted;
mod refusal_cause;
pub mod shared_list;
pub mod snapshot_file;
mod traffic;
pub mod tunnel;
pub mod units;
mod usage;

pub use causes::{causes, root_cause, with_causes};
pub use clock::Clock;
pub use connector::{ByteStream, Connector};
pub use dial::Dial;
pub use heartbeats::Heartbeats;
pub use payload::Payload;
pub use refusal_cause::RefusalCause;

/// The header that carries an access token, and the word in front of the token (RFC 6750).
pub const AUTHORIZATION: &str = "authorization";
pub const BEARER: &str = "Bearer";

impl local::InfoRequest {
    /// For callers that show the node's warnings.
    pub const FULL: Self = Self { skip_packet_filters: false };
    /// For callers that need a fact about the node, such as its ID or its role.
    pub const QUICK: Self = Self { skip_packet_filters: true };
}
