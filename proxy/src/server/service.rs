//! Chooses the task for a request, and counts a service's traffic.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use http::HeaderValue;
use parking_lot::RwLock;
use proto::route::{RoutedService, ServiceTraffic};
use ring::digest::{SHA256, digest};
use tokio::time::{Instant, sleep};

use super::backend::{Backend, TaskFailure};
use super::meter::Meters;

/// After a ready task has gone, requests wait so long for a replacement.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(20);

/// Nothing announces that a new task has begun to listen.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Service {
    pub name: String,
    /// The name of the sticky cookie.
    pub cookie: String,
    tasks: RwLock<Tasks>,
    turn: AtomicUsize,
    pub meters: Meters,
    retries: AtomicU64,
}

#[derive(Default)]
struct Tasks {
    ready: Vec<Arc<Backend>>,
    /// Until then, a request waits if no task takes it.
    replacing_until: Option<Instant>,
    is_wanted: bool,
}

impl Service {
    pub fn new(name: String) -> Self {
        Self { cookie: format!("swarm_{}", pseudonym(&name)), name, ..Self::default() }
    }

    /// Tasks that stay keep their connections. Returns the tasks that have gone.
    pub fn update(&self, service: &RoutedService) -> Vec<Arc<Backend>> {
        let mut tasks = self.tasks.write();
        let mut earlier: HashMap<_, _> =
            tasks.ready.drain(..).map(|backend| (backend.task.clone(), backend)).collect();
        for (task, address) in &service.backends {
            let new = || Some(Arc::new(Backend::new(task.clone(), pseudonym(task), address.parse().ok()?)));
            tasks.ready.extend(earlier.remove(task).or_else(new));
        }
        if !earlier.is_empty() {
            tasks.replacing_until = Some(Instant::now() + REPLACEMENT_TIMEOUT);
        }
        tasks.is_wanted = service.routing.as_ref().is_some_and(|routing| routing.wants_tasks);
        earlier.into_values().collect()
    }

    pub fn ready_tasks(&self) -> Vec<Arc<Backend>> {
        self.tasks.read().ready.clone()
    }

    pub fn has_working_task(&self) -> bool {
        self.tasks.read().ready.iter().any(|backend| !backend.is_suspended())
    }

    /// Returns whether new requests have to wait for a task.
    pub fn is_stalled(&self) -> bool {
        let tasks = self.tasks.read();
        tasks.is_wanted && tasks.ready.is_empty()
    }

    /// Returns a task that has not `failed`. While tasks are being replaced, it waits for one, and gives the
    /// failed ones another chance.
    pub async fn choose(
        &self,
        session: Option<&[u8]>,
        failed: &mut Vec<TaskFailure>,
    ) -> Option<Arc<Backend>> {
        loop {
            if let Some(backend) = self.try_choose(session, failed) {
                return Some(backend);
            }
            if !self.is_replacing() {
                return None;
            }

            sleep(RETRY_PAUSE).await;
            failed.clear();
        }
    }

    /// Prefers the session's task, and otherwise goes round robin. A suspended task is the last resort.
    fn try_choose(&self, session: Option<&[u8]>, failed: &[TaskFailure]) -> Option<Arc<Backend>> {
        let ready = &self.tasks.read().ready;
        let turn = self.turn.fetch_add(1, Relaxed).checked_rem(ready.len())?;
        let (passed, ahead) = ready.split_at(turn);
        let sticky = session.and_then(|session| ready.iter().find(|it| it.session.as_bytes() == session));

        let has_failed = |backend: &Arc<Backend>| failed.iter().any(|it| Arc::ptr_eq(&it.backend, backend));
        let mut candidates = sticky.into_iter().chain(ahead).chain(passed).filter(|it| !has_failed(it));

        let healthy = candidates.clone().find(|backend| !backend.is_suspended());
        healthy.or_else(|| candidates.next()).cloned()
    }

    pub fn is_replacing(&self) -> bool {
        let tasks = self.tasks.read();
        tasks.is_wanted && tasks.replacing_until > Some(Instant::now())
    }

    pub fn session_cookie(&self, backend: &Backend, has_tls: bool) -> HeaderValue {
        let secure = if has_tls { "; Secure" } else { "" };
        let cookie = format!("{}={}; Path=/; HttpOnly; SameSite=Lax{secure}", self.cookie, backend.session);
        cookie.try_into().expect("pseudonyms are printable")
    }

    pub fn count_retry(&self) {
        self.retries.fetch_add(1, Relaxed);
    }

    pub fn traffic(&self) -> ServiceTraffic {
        ServiceTraffic {
            service_name: self.name.clone(),
            retries: self.retries.load(Relaxed),
            ..self.meters.read()
        }
    }
}

/// Keeps names and ids out of cookies.
fn pseudonym(text: &str) -> String {
    digest(&SHA256, text.as_bytes()).as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}
