//! Errors, with the status codes that Docker has for them.

use http::StatusCode;
use proto::RefusalCause;
use proto::field::FieldError;
use tonic::{Code, Status};

/// SDKs expect these texts in place of the node's messages.
const NOT_A_MANAGER: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect \
                             this node to swarm and try again. On a worker, run the command on a manager instead.";
const ALREADY_A_MEMBER: &str = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.";

#[derive(Clone, Debug)]
pub struct Error {
    pub status: StatusCode,
    pub message: String,
}

impl Error {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(kind: &str, name: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("{kind} {name} not found"))
    }

    pub fn unsupported(what: &str) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, format!("{what} is not supported by this version of swarmd"))
    }

    pub fn unsupported_endpoint(method: &str, path: &[&str]) -> Self {
        Self::unsupported(&format!("{method} /{}", path.join("/")))
    }

    /// For calls that the node answers itself. Docker has 503 if the node's part in a swarm rules a request out.
    pub fn of_node(status: Status) -> Self {
        match status.code() {
            Code::FailedPrecondition => Self::unavailable(&status),
            _ => status.into(),
        }
    }

    fn unavailable(status: &Status) -> Self {
        let text = match RefusalCause::of(status) {
            Some(RefusalCause::NotAManager) => NOT_A_MANAGER.into(),
            Some(RefusalCause::AlreadyAMember) => ALREADY_A_MEMBER.into(),
            _ => docker_json::capitalized(status.message()),
        };
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let code = match status.code() {
            Code::FailedPrecondition
                if matches!(
                    RefusalCause::of(&status),
                    Some(RefusalCause::NotAManager | RefusalCause::Locked)
                ) =>
            {
                return Self::unavailable(&status);
            }
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::AlreadyExists => StatusCode::CONFLICT,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            // In Docker, this includes "update out of sequence".
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(code, with_json_field(&status).unwrap_or_else(|| status.message().into()))
    }
}

/// Returns the message of a status about one field, with the field's path in the JSON.
fn with_json_field(status: &Status) -> Option<String> {
    let field = FieldError::of(status)?.field;
    Some(docker_json::json_field(&field)? + status.message().strip_prefix(&field)?)
}

impl From<engine::Error> for Error {
    fn from(error: engine::Error) -> Self {
        use engine::Error::*;
        let status = match error {
            NoSuchImage { .. } | NoSuchContainer { .. } | Denied { .. } | Platform { .. } => {
                StatusCode::NOT_FOUND
            }
            Reference { .. }
            | Archive { .. }
            | Config { .. }
            | NoAccount { .. }
            | BindSource(_)
            | Start { .. } => StatusCode::BAD_REQUEST,
            ImageInUse { .. } | Exists { .. } | NotRunning { .. } => StatusCode::CONFLICT,
            NotOwned(_) => StatusCode::FORBIDDEN,
            Unavailable { .. } => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, proto::with_causes(&error))
    }
}

impl From<docker_json::read::Error> for Error {
    fn from(error: docker_json::read::Error) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<swarm_client::filters::Error> for Error {
    fn from(error: swarm_client::filters::Error) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<docker_json::detach_keys::Error> for Error {
    fn from(error: docker_json::detach_keys::Error) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<proto::convert::Error> for Error {
    fn from(error: proto::convert::Error) -> Self {
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("cannot read the answer of the manager: {error}"),
        )
    }
}
