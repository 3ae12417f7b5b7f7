//! The part of containerd's gRPC API that the engine uses, one module for each service.
//!
//! `proto/` declares only the calls and fields that the engine needs, under containerd's names and numbers. A response that
//! nobody reads is declared as `Empty`, so it is skipped instead of decoded. The crate `containerd-client` has the whole
//! API, but building it needs `protoc`.

#[allow(clippy::all, clippy::pedantic, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/containerd.rs"));
}

pub use generated::containerd::runc::v1 as runc;
pub use generated::containerd::services::containers::v1 as containers;
pub use generated::containerd::services::content::v1 as content;
pub use generated::containerd::services::diff::v1 as diff;
pub use generated::containerd::services::images::v1 as images;
pub use generated::containerd::services::introspection::v1 as introspection;
pub use generated::containerd::services::leases::v1 as leases;
pub use generated::containerd::services::namespaces::v1 as namespaces;
pub use generated::containerd::services::sandbox::v1 as sandboxes;
pub use generated::containerd::services::snapshots::v1 as snapshots;
pub use generated::containerd::services::tasks::v1 as tasks;
pub use generated::containerd::services::version::v1 as version;
pub use generated::containerd::types::{Descriptor, Mount};
pub use generated::containerd::v1::types as process;
