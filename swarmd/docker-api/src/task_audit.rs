//! Reports to the audit log what a client of this node's own socket does to a task. A request that comes
//! through a tunnel is recorded by the manager instead.

use engine::container::Container;
use engine::{Engine, Owner};
use proto::account::report_exec_request::Action;

use crate::request::Request;
use crate::routes::Route;

pub struct Report {
    action: Action,
    detail: String,
}

impl Report {
    /// Returns `None` for a request that needs no entry. An exec reports itself, with its command.
    pub fn of(route: &Route, container: &Container, request: &Request) -> Option<Self> {
        let (action, detail) = match (route.method, route.action()) {
            _ if !Owner::SwarmTask.has(&container.id) => return None,
            ("PUT", "archive") => (Action::Copy, format!("to {}", request.parameter("path"))),
            ("GET", "archive") => (Action::Copy, format!("from {}", request.parameter("path"))),
            (_, "export") => (Action::Copy, "from /".into()),
            (_, "attach" | "ws") => (Action::Attach, String::new()),
            (_, "kill") | ("DELETE", _) => (Action::Kill, request.parameter("signal").into()),
            (_, "stop") => (Action::Stop, request.parameter("signal").into()),
            _ => return None,
        };
        Some(Self { action, detail })
    }

    pub async fn send(self, engine: &Engine, task: &Container) {
        engine.for_tasks.services.report_action(&task.id, self.action, &self.detail).await;
    }
}
