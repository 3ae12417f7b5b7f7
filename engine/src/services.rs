//! Asks the managers which of this machine's volumes and images the services of its swarm need, and reads the images
//! that the swarm holds.
//!
//! A service may need them while it has no container here, so everything that deletes one asks first. Nothing is cached: an
//! outdated answer would delete data.
//!
//! Invariant: a node of a swarm gets a manager's answer or an error, never an empty answer in place of one.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use compile_once::async_trait;
use futures_util::stream::BoxStream;
use proto::account::ReportExecRequest;
use proto::account::report_exec_request::Action;
use proto::requests::Blob;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

pub use proto::wire::GetUsageResponse as Usage;

/// The time after a start or the end of a session in which a question waits for the next session.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The manager with which this node has a session. An error is a reason for users.
#[async_trait]
pub trait Manager: Send + Sync {
    /// Each of `images` is a digest, or a full name with a tag.
    async fn usage(&self, volumes: Vec<String>, images: Vec<String>) -> Result<Usage, String>;
    async fn report_removed(&self, volumes: Vec<String>) -> Result<(), String>;
    async fn report_action(&self, report: ReportExecRequest) -> Result<(), String>;

    /// Returns the digest, if the swarm holds an image of this name.
    async fn find_image(&self, name: String) -> Result<Option<String>, String>;

    async fn read_blob(&self, blob: Blob) -> Result<Bytes, Refusal>;
}

/// The parts of a blob.
pub type Bytes = BoxStream<'static, Result<prost::bytes::Bytes, String>>;

/// The reason why a blob cannot be read.
pub struct Refusal {
    pub reason: String,
    pub may_pass: bool,
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("this node cannot ask a manager what the services need ({0})")]
pub struct Unanswered(String);

/// A handle; all clones share the same session.
#[derive(Clone, Default)]
pub struct Services {
    session: Arc<watch::Sender<Session>>,
    swarm_data: Arc<OnceLock<PathBuf>>,
}

#[derive(Default)]
struct Session {
    manager: Option<Arc<dyn Manager>>,
    expected_until: Option<Instant>,
}

/// Dropping it ends the session.
pub struct Connected<'a>(&'a Services);

impl Services {
    /// The machine is a node while this path exists, even if it is locked or its worker cannot start.
    pub(crate) fn set_swarm_data(&self, path: PathBuf) {
        self.swarm_data.get_or_init(|| path);
    }

    /// Lets the questions of the next seconds wait for a session.
    pub fn expect_manager(&self) {
        self.session.send_replace(Session {
            manager: None,
            expected_until: Some(Instant::now() + RECONNECT_TIMEOUT),
        });
    }

    pub fn connect(&self, manager: Arc<dyn Manager>) -> Connected<'_> {
        self.session.send_replace(Session { manager: Some(manager), expected_until: None });
        Connected(self)
    }

    /// Adds an action on a task to the audit log. The action must also work while no manager answers.
    pub async fn report_action(&self, task: &str, action: Action, detail: &str) {
        let command = proto::printable::abridged(detail).into_owned();
        let request = ReportExecRequest { task_id: task.into(), command, action: action.into() };
        let report = self.ask(|manager| async move { manager.report_action(request).await });
        if !matches!(timeout(REPORT_TIMEOUT, report).await, Ok(Ok(()))) {
            tracing::warn!(task, ?action, "no manager has recorded an action on a task");
        }
    }

    pub(crate) async fn of_volumes(&self, names: Vec<String>) -> Result<Usage, Unanswered> {
        self.usage(names, Vec::new()).await
    }

    /// Each of `names` is a digest, or a full name with a tag.
    pub(crate) async fn of_images(&self, names: Vec<String>) -> Result<Usage, Unanswered> {
        self.usage(Vec::new(), names).await
    }

    /// Drops the placements of the `removed` volumes that `usage` shows as created, so that nobody takes them for lost.
    pub(crate) async fn report_removed(&self, usage: Usage, removed: &[String]) {
        let mut placed = usage.created_volumes;
        placed.retain(|name| removed.contains(name));
        if !placed.is_empty()
            && let Err(error) = self.ask(|manager| async move { manager.report_removed(placed).await }).await
        {
            tracing::warn!(%error, "the placements of removed volumes stay until \"swarmctl volume release\"");
        }
    }

    /// Returns the digest, if the swarm holds an image of this name. Users can still pull while no manager answers.
    pub(crate) async fn find_image(&self, name: &str) -> Option<String> {
        let name = self.is_node().then(|| name.to_owned())?;
        self.ask(|manager| async move { manager.find_image(name).await }).await.ok()?
    }

    pub(crate) async fn read_blob(&self, blob: Blob) -> Result<Bytes, Refusal> {
        let unreachable =
            || Refusal { reason: "this node has no session with a manager".into(), may_pass: true };
        self.manager().await.ok_or_else(unreachable)?.read_blob(blob).await
    }

    async fn usage(&self, volumes: Vec<String>, images: Vec<String>) -> Result<Usage, Unanswered> {
        if (volumes.is_empty() && images.is_empty()) || !self.is_node() {
            return Ok(Usage::default());
        }
        self.ask(|manager| async move { manager.usage(volumes, images).await }).await
    }

    pub(crate) fn is_node(&self) -> bool {
        self.swarm_data.get().is_some_and(|path| path.try_exists().unwrap_or(true))
    }

    async fn ask<T, F: Future<Output = Result<T, String>>>(
        &self,
        call: impl FnOnce(Arc<dyn Manager>) -> F,
    ) -> Result<T, Unanswered> {
        let manager =
            self.manager().await.ok_or_else(|| Unanswered("it has no session with one".to_owned()))?;
        let late = |_| Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs()));
        timeout(ANSWER_TIMEOUT, call(manager)).await.unwrap_or_else(late).map_err(Unanswered)
    }

    async fn manager(&self) -> Option<Arc<dyn Manager>> {
        let mut session = self.session.subscribe();
        let deadline = session.borrow().expected_until.unwrap_or_else(Instant::now);
        let connected = timeout_at(deadline, session.wait_for(|session| session.manager.is_some())).await;
        connected.ok()?.ok()?.manager.clone()
    }
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.expect_manager();
    }
}

/// A node of a swarm with one service, `shop`.
#[cfg(test)]
pub(crate) mod fake {
    use super::*;

    /// The names of the volumes and images that the service needs.
    pub(crate) struct Shop(pub &'static [&'static str]);

    pub(crate) fn node() -> Services {
        let services = Services::default();
        services.set_swarm_data("/".into());
        services
    }

    #[async_trait]
    impl Manager for Shop {
        async fn usage(&self, volumes: Vec<String>, images: Vec<String>) -> Result<Usage, String> {
            let needed = |names: Vec<String>| {
                names
                    .into_iter()
                    .filter(|name| self.0.contains(&name.as_str()))
                    .map(|name| (name, "shop".into()))
                    .collect()
            };
            Ok(Usage { volumes: needed(volumes), images: needed(images), created_volumes: Vec::new() })
        }

        async fn report_removed(&self, volumes: Vec<String>) -> Result<(), String> {
            Err(format!("{volumes:?} have no placement"))
        }

        async fn report_action(&self, _: ReportExecRequest) -> Result<(), String> {
            Ok(())
        }

        async fn find_image(&self, _: String) -> Result<Option<String>, String> {
            Ok(None)
        }

        async fn read_blob(&self, _: Blob) -> Result<Bytes, Refusal> {
            Err(Refusal { reason: "it holds no images".into(), may_pass: false })
        }
    }
}
