//! One row of the table of endpoints, and how it matches a path.

use engine::Engine;
use engine::container::Container;
use engine::exec::Processes;
use futures_util::future::BoxFuture;

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::Answer;

const ONE_SEGMENT: &str = "{name}";
const ANY_SEGMENTS: &str = "{name..}";

pub struct Route {
    pub method: &'static str,
    pub path: &'static str,
    /// Managers may send this request to a node through a tunnel.
    pub is_tunneled: bool,
    pub handler: Handler,
}

/// The kind of a handler decides what the router looks up for it. A `&str` is the name in the path, or empty.
#[allow(clippy::type_complexity, reason = "the arguments are the point of each variant")]
pub enum Handler {
    /// Calls the daemon's gRPC services, as `swarmctl` does.
    Swarm(for<'a> fn((&'a Daemon, &'a Engine, &'a str, Request)) -> BoxFuture<'a, Answer>),
    /// Needs only this machine.
    Machine(for<'a> fn((&'a Engine, &'a str, Request)) -> BoxFuture<'a, Answer>),
    /// Acts on the container that the path names.
    Container(for<'a> fn((&'a Engine, &'a Container, Request)) -> BoxFuture<'a, Answer>),
    /// Acts on the exec that the path names.
    Exec(for<'a> fn((&'a Processes, &'a str, Request)) -> BoxFuture<'a, Answer>),
}

impl Route {
    /// Returns the name in `path`, which is empty if the route takes none. Returns `None` if the path does not match.
    pub fn name_in(&self, mut path: &[&str]) -> Option<String> {
        let mut pattern = self.path.split('/').skip(1);
        while let Some(expected) = pattern.next() {
            if [ONE_SEGMENT, ANY_SEGMENTS].contains(&expected) {
                let name = path.strip_suffix(&Vec::from_iter(pattern)[..])?;
                return (name.len() == 1 || expected == ANY_SEGMENTS).then(|| name.join("/"));
            }
            path = path.strip_prefix(&[expected])?;
        }
        path.is_empty().then(String::new)
    }

    /// Orders routes from a fixed path to one that matches any number of segments.
    pub fn generality(&self) -> impl Ord + use<> {
        (self.path.contains(ANY_SEGMENTS), self.path.contains(ONE_SEGMENT))
    }

    /// Returns the error for a request whose container was not found. As in Docker, a fault of its JSON comes first.
    pub async fn first_error(&self, mut request: Request, not_found: Error) -> Error {
        let has_json = ["exec", "update"].contains(&self.action());
        if has_json && let Err(fault) = request.json().await { fault } else { not_found }
    }

    /// The last segment of the path, such as `kill`.
    pub fn action(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or_default()
    }
}
