//! Errors for clients: one line with the field, its value, and what is allowed or to be done.
//!
//! This module assigns the gRPC codes. A rule about a single message is checked in `validate`, one about several
//! objects in the transaction, and one that must hold for every change in the store.

use std::fmt::Display;

use proto::field::{self, FieldError};
use proto::printable::abridged;
use raft_store::{UpdateError, Violation};
use tonic::{Code, Status};

/// The number of objects that an error names.
const MAX_NAMED: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Malformed(#[from] proto::convert::Error),
    #[error("{field} has the value {value:?}: {remedy}")]
    Invalid { field: String, value: String, remedy: String },
    /// An invalid value that is too long or too secret to be shown.
    #[error("{field}: {reason}")]
    Refused { field: String, reason: String },
    #[error("{field}: {what} are not supported by this version")]
    Unsupported { field: String, what: &'static str },
    #[error("{kind} {name:?} was not found")]
    NotFound { kind: &'static str, name: String },
    #[error("{kind} {name:?} already exists: choose another name")]
    Exists { kind: &'static str, name: String },
    #[error("ingress network ({present}) is already present: remove it before you create another")]
    SecondIngress { present: String },
    #[error("update out of sequence: {kind} {id} has changed since it was read; read it again and repeat")]
    OutOfSequence { kind: &'static str, id: String },
    /// The request is valid, but does not fit the state of the swarm.
    #[error("{0}")]
    Precondition(String),
    /// Like `Precondition`, where one field is the cause.
    #[error("{field}: {reason}")]
    Conflict { field: String, reason: String },
    #[error("{0}")]
    Denied(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The client can do nothing about it.
    #[error("{0}")]
    Internal(String),
}

impl Error {
    pub fn invalid(field: impl Display, value: impl Display, remedy: impl Into<String>) -> Self {
        Self::Invalid { field: field.to_string(), value: value.to_string(), remedy: remedy.into() }
    }

    pub fn unsupported(field: impl Into<String>, what: &'static str) -> Self {
        Self::Unsupported { field: field.into(), what }
    }

    pub fn not_found(kind: &'static str, name: impl Display) -> Self {
        Self::NotFound { kind, name: name.to_string() }
    }

    /// Names the object of a stack that the error is about. The field becomes `services[shop_web].spec.mode`, for example.
    #[must_use]
    pub fn about(self, kind: &str, name: &str) -> Self {
        let object = format!("{kind}s[{name}]");
        match self.field() {
            Some(FieldError { field, value: Some(value), reason }) => {
                Self::Invalid { field: format!("{object}.{field}"), value, remedy: reason }
            }
            Some(FieldError { field, reason, .. }) => {
                Self::Refused { field: format!("{object}.{field}"), reason }
            }
            None => Self::Conflict { field: object, reason: self.to_string() },
        }
    }

    /// Appends another remedy to an error about a field.
    #[must_use]
    pub fn with_advice(mut self, advice: &str) -> Self {
        if let Self::Invalid { remedy: text, .. }
        | Self::Refused { reason: text, .. }
        | Self::Conflict { reason: text, .. } = &mut self
        {
            *text = format!("{text}, {advice}");
        }
        self
    }

    /// The field of the request that the error is about.
    pub fn field(&self) -> Option<FieldError> {
        let (field, value, reason) = match self.clone() {
            Self::Malformed(error) => return Some((&error).into()),
            Self::Unsupported { field, what } => {
                return Some((&field::Error::unsupported(field, what)).into());
            }
            Self::Invalid { field, value, remedy } => (field, Some(value), remedy),
            Self::Refused { field, reason } | Self::Conflict { field, reason } => (field, None, reason),
            _ => return None,
        };
        Some(FieldError { field, value, reason })
    }

    pub const fn code(&self) -> Code {
        match self {
            // `Unimplemented` would mean that the call is unknown, but only the value is.
            Self::Malformed(_) | Self::Invalid { .. } | Self::Refused { .. } | Self::Unsupported { .. } => {
                Code::InvalidArgument
            }
            Self::NotFound { .. } => Code::NotFound,
            Self::Exists { .. } | Self::SecondIngress { .. } => Code::AlreadyExists,
            Self::OutOfSequence { .. } => Code::Aborted,
            Self::Precondition(_) | Self::Conflict { .. } => Code::FailedPrecondition,
            Self::Denied(_) => Code::PermissionDenied,
            Self::Unavailable(_) => Code::Unavailable,
            Self::Internal(_) => Code::Internal,
        }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let status = Self::new(error.code(), abridged(&error.to_string()));
        match error.field() {
            Some(field) => field.attach_to(status),
            None => status,
        }
    }
}

/// Lists the first names for an error, and counts the others.
pub fn enumerate(names: &[String]) -> String {
    let shown = names.iter().take(MAX_NAMED).cloned().collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_NAMED) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Converts the error of an update.
pub fn status(error: UpdateError<Error>) -> Status {
    let code = match &error {
        UpdateError::Aborted(error) => return error.clone().into(),
        UpdateError::Violated(violation) => violation_code(violation),
        UpdateError::Denied(_) => Code::PermissionDenied,
        UpdateError::Conflict => Code::Aborted,
        UpdateError::LostLeadership | UpdateError::NoQuorum(_) => Code::Unavailable,
        // The update may have been committed.
        UpdateError::Unknown(_) | UpdateError::DiskStalled | UpdateError::Stopped => Code::DeadlineExceeded,
        UpdateError::NoSpace(_) => Code::ResourceExhausted,
        UpdateError::TooLarge { .. } | UpdateError::Unstorable(_) => Code::InvalidArgument,
    };
    Status::new(code, abridged(&error.to_string()))
}

const fn violation_code(violation: &Violation) -> Code {
    match violation {
        Violation::NameTaken { .. } | Violation::Exists { .. } => Code::AlreadyExists,
        Violation::Missing { .. } => Code::NotFound,
        Violation::TooMany { .. } | Violation::TooMuchData { .. } => Code::ResourceExhausted,
        Violation::SubnetOverlap { .. } | Violation::Immutable { .. } => Code::InvalidArgument,
        Violation::AddressTaken { .. }
        | Violation::PortTaken { .. }
        | Violation::RouteTaken { .. }
        | Violation::VniTaken { .. }
        | Violation::InUse { .. }
        | Violation::Backwards { .. } => Code::FailedPrecondition,
    }
}
