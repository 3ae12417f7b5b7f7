//! The identity of nodes and its proof: the root CA, node certificates, join tokens, and TLS on both sides.
//!
//! This crate finds out which node a peer is ([`Peer`]), and makes, checks, stores and renews certificates. The access
//! table of the manager decides what a peer may call, and its CA service which nodes get a certificate.
//!
//! Invariant: private keys and the secrets of tokens never appear in `Debug` output, errors or logs. They never leave
//! the node that made them, except for a token that is printed on purpose.

pub mod bootstrap;
pub mod certificate;
#[cfg(target_os = "linux")]
pub mod certificate_dir;
mod certificate_error;
mod chain;
mod clock_skew;
mod coalescing_writer;
pub mod credentials;
mod cross_sign;
pub mod csr;
pub mod dial;
pub mod durable_file;
pub mod external;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod issuance;
pub mod listener;
mod peer;
pub mod peer_port;
pub mod private_key;
pub mod readmission;
#[cfg(target_os = "linux")]
pub mod renewal;
pub mod root;
pub mod root_ca;
pub mod server;
mod socket;
pub mod tls;
pub mod token;
pub mod trust;
pub mod unlock_key;
pub mod verifier;
pub mod web;

pub use certificate::{NodeCertificate, NodeIdentity, Subject, Validity};
#[cfg(target_os = "linux")]
pub use certificate_dir::CertificateDir;
pub use credentials::Credentials;
pub use dial::Dialer;
pub use external::Signers;
pub use peer::{Connection, Peer};
pub use private_key::PrivateKey;
pub use root::{RootCertificate, RootDigest};
pub use root_ca::RootCa;
pub use token::{AccessToken, JoinToken};
pub use unlock_key::UnlockKey;
