//! Decides whether a failed request is sent again, and whether its task is to blame. It does no I/O.
//!
//! Invariant: a request that may have reached a task is repeated only if its method is idempotent.

use std::io::ErrorKind;

use bytes::Bytes;
use http::Method;
use http_body_util::{Either, Full};

use super::backend::{Origin, Outcome, SendError, TaskFailure};
use super::error::Error;
use super::pool::Reuse;
use super::transport::Transport;
use super::upload::RequestBody;

/// A request that crashes its task must not crash all of them.
const MAX_DELIVERIES: usize = 3;

/// The attempts that one request has made so far.
pub struct Attempts {
    /// The tasks that the next attempt avoids, in the order in which they failed.
    pub failed: Vec<TaskFailure>,
    /// The idle connections that the next attempt may use.
    pub reuse: Reuse,
    replay: Replay,
}

/// Says whether a request can be sent again after a task may have received it.
enum Replay {
    Safe { body: Full<Bytes>, deliveries: usize },
    Unsafe,
}

pub enum Verdict {
    Retry(RequestBody),
    GiveUp(TaskFailure),
}

impl Attempts {
    pub fn new(method: &Method, body: &RequestBody, transport: &Transport) -> Self {
        let replay = match body {
            Either::Left(buffered) if method.is_idempotent() => {
                Replay::Safe { body: buffered.clone(), deliveries: 0 }
            }
            _ => Replay::Unsafe,
        };
        let reuse = match replay {
            Replay::Safe { .. } => Reuse::Any,
            // A new connection would lose the login.
            Replay::Unsafe if transport.has_login() => Reuse::Any,
            Replay::Unsafe => Reuse::Recent,
        };
        Self { failed: Vec::new(), reuse, replay }
    }

    /// Records a failed attempt, and decides whether there is another.
    pub fn judge(&mut self, error: SendError) -> Verdict {
        let SendError { failure, origin, outcome } = error;

        let body = match (outcome, &mut self.replay) {
            (Outcome::NotSent(body), _) => body,
            (Outcome::MaybeDelivered, Replay::Unsafe) => return Verdict::GiveUp(failure),
            (Outcome::MaybeDelivered, Replay::Safe { body, deliveries }) => {
                // A task that has never answered is still starting, so this request did not crash it.
                if failure.backend.has_answered() {
                    *deliveries += 1;
                }
                if *deliveries >= MAX_DELIVERIES {
                    return Verdict::GiveUp(failure);
                }
                Either::Left(body.clone())
            }
        };

        // A pooled connection may only have been closed for being idle, so its task stays a candidate.
        if origin == Origin::New {
            if !is_refused_handshake(&failure.error) {
                failure.backend.suspend();
            }
            self.failed.push(failure);
        }

        // On a new connection, the next failure rules out its task. That bounds the number of attempts.
        self.reuse = Reuse::Never;
        Verdict::Retry(body)
    }
}

/// A client can cause this error by asking for a name that the task's certificate lacks.
fn is_refused_handshake(error: &Error) -> bool {
    matches!(error, Error::TaskTls(error) if error.kind() == ErrorKind::InvalidData)
}
