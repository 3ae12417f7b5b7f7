//! Errors of containers and images, and what each means for the task.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::owner::NotOwned;

/// The reason why a TLS handshake with a registry has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsFault {
    /// The registry shows the certificate of a CA as its own.
    CaCertificate,
    UnknownIssuer,
    /// Its certificate has another fault, such as an expiry.
    InvalidCertificate,
    /// It wants another client certificate.
    ClientRefused,
    /// It has ended the handshake for another reason.
    Alert,
}

impl TlsFault {
    /// Another attempt would meet the same certificate.
    pub const fn is_lasting(self) -> bool {
        matches!(self, Self::CaCertificate | Self::UnknownIssuer | Self::InvalidCertificate)
    }
}

/// Messages are one line for the user, in the status of the task. The error can be cloned, since all callers that wait
/// for a pull get its result.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("invalid image reference {reference:?}: {reason}")]
    Reference { reference: String, reason: String },
    #[error("No such image: {image}")]
    NoSuchImage { image: String },
    #[error("image {image} is used by a container on this node; remove it with --force")]
    ImageInUse { image: String },
    #[error("image {image} is in the spec or previous spec of service {service}; remove it with --force")]
    ImageNeeded { image: String, service: String },
    #[error("this node holds image {image} for the swarm; see \"swarmctl image ls --swarm\"")]
    ImageHeld { image: String },
    #[error("no image was removed: {0}; try again, or remove single images with --force")]
    Unanswered(crate::services::Unanswered),
    /// `answer` is the registry's own explanation, if it gives one.
    #[error("access to image {image} denied: {}", explain_denial(answer.as_deref()))]
    Denied { image: String, answer: Option<String> },
    #[error(
        "registry {registry} speaks plain HTTP: to allow it, start swarmd on each node with --insecure-registry {registry}"
    )]
    PlainHttp { registry: String },
    #[error("cannot reach registry {registry}: {reason}")]
    Unreachable { registry: String, reason: String, tls: Option<TlsFault> },
    /// The registry may accept the same request later. `pause`: the time that it asks to wait.
    #[error("registry {registry} refuses requests for the moment: {reason}")]
    Busy { registry: String, reason: String, pause: Option<Duration> },
    #[error("pull of {image} failed: {reason}")]
    Pull { image: String, reason: String, retry: bool },
    #[error("layer {digest} was damaged on this node's disk and has been removed: try again")]
    DamagedLayer { digest: String },
    #[error("image {image} has no variant for {platform}")]
    Platform { image: String, platform: String },
    #[error("image archive is not usable: {reason}")]
    Archive { reason: String },
    #[error("invalid {field}: {reason}")]
    Config { field: &'static str, reason: String },
    #[error("unable to find {kind} {name}: no matching entries in {file} file")]
    NoAccount { kind: &'static str, name: String, file: &'static str },
    #[error("{program} is not installed: install the package {package}")]
    NotInstalled { program: &'static str, package: &'static str },
    #[error("this node has no init program for --init: install the package tini on it, or leave --init out")]
    NoInit,
    #[error("bind source path does not exist: {}", .0.display())]
    BindSource(PathBuf),
    #[error("{reason}")]
    Volume { reason: String },
    /// An error of the OCI runtime, such as `exec: "foo": executable file not found in $PATH`.
    #[error("{reason}")]
    Start { reason: String },
    #[error("No such container: {id}")]
    NoSuchContainer { id: String },
    #[error(transparent)]
    NotOwned(#[from] NotOwned),
    #[error("container {id} already exists")]
    Exists { id: String },
    #[error("container {id} is not running")]
    NotRunning { id: String },
    #[error("containerd is not available: {reason}")]
    Unavailable { reason: String },
    #[error("containerd cannot {action}: {reason}")]
    Containerd { action: &'static str, reason: String },
    #[error("cannot {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: Arc<io::Error>,
    },
}

/// The consequence of an error for the task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// This node cannot run the task, which becomes REJECTED.
    Reject,
    /// The task becomes FAILED.
    Fail,
    /// The same call may succeed soon.
    Retry,
}

fn explain_denial(answer: Option<&str>) -> String {
    match answer {
        Some(answer) => format!("the registry answers {answer}; --with-registry-auth sends a new login"),
        None => "it does not exist, or it needs other credentials (--with-registry-auth)".to_owned(),
    }
}

impl Error {
    pub fn config(field: &'static str, reason: impl Into<String>) -> Self {
        Self::Config { field, reason: reason.into() }
    }

    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source: Arc::new(source) }
    }

    /// Returns whether this node would fail to start any other task as well.
    pub fn is_node_fault(&self) -> bool {
        // containerd and runc pass errors of the system on as text only.
        let text = proto::with_causes(self).to_lowercase();
        let lacks_resources =
            ["no space left on device", "quota exceeded", "input/output error", "too many open files"];
        match self {
            Self::NotInstalled { .. } | Self::Unavailable { .. } => true,
            // It is about a file server or a plugin.
            Self::Volume { .. } => false,
            // In an error of runc, this is about a mount of the task.
            Self::Io { .. } | Self::Containerd { .. } if text.contains("read-only file system") => true,
            _ => lacks_resources.iter().any(|cause| text.contains(cause)),
        }
    }

    pub fn verdict(&self) -> Verdict {
        match self {
            Self::Reference { .. }
            | Self::NoSuchImage { .. }
            | Self::Denied { .. }
            | Self::PlainHttp { .. }
            | Self::Unreachable { .. }
            // The pull has waited, so it is the turn of another node.
            | Self::Busy { .. }
            | Self::Platform { .. }
            | Self::Archive { .. }
            | Self::Config { .. }
            | Self::NoAccount { .. }
            | Self::NotInstalled { .. }
            | Self::NoInit
            | Self::NotOwned(_)
            | Self::BindSource(_)
            | Self::Volume { .. }
            | Self::Pull { retry: false, .. } => Verdict::Reject,
            Self::Pull { retry: true, .. } | Self::DamagedLayer { .. } | Self::Unavailable { .. } => Verdict::Retry,
            Self::Start { .. }
            | Self::NoSuchContainer { .. }
            | Self::Exists { .. }
            | Self::ImageInUse { .. }
            | Self::ImageNeeded { .. }
            | Self::ImageHeld { .. }
            | Self::Unanswered(_)
            | Self::NotRunning { .. }
            | Self::Containerd { .. }
            | Self::Io { .. } => Verdict::Fail,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_the_fault_of_the_node_whoever_reports_it() {
        let runc = |reason: &str| Error::Start { reason: reason.into() };
        assert!(Error::io("create", "/data")(nix::errno::Errno::ENOSPC.into()).is_node_fault());
        assert!(Error::io("create", "/data")(nix::errno::Errno::EROFS.into()).is_node_fault());
        assert!(runc("mkdir /etc: no space left on device").is_node_fault());
        assert!(!runc("mkdir /config/a: read-only file system").is_node_fault());
        assert!(!Error::NoSuchImage { image: "web".into() }.is_node_fault());
    }
}
