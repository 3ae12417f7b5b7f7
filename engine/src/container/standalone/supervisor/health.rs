//! Runs the health check of a user's container. Unlike a task, an unhealthy container keeps running, and may recover.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;

use proto::with_causes;

use super::Supervisor;
use crate::container::Status;
use crate::container::standalone::registry::Entry;
use crate::container::standalone::warn_if_failed;
use crate::health::{Monitor, Recovery};

impl Supervisor {
    /// Checks a running container, if it has a health check, until the future is dropped.
    pub(super) async fn check_health(&self, entry: &Arc<Entry>) -> Infallible {
        let Some(health) = entry.get().state.health else { return pending().await };
        match self.runtime.health_check(&entry.id).await {
            Ok(Some(check)) => {
                let mut monitor = Monitor::new(check, health, Recovery::Possible);
                loop {
                    self.probe(entry, &mut monitor).await;
                }
            }
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(
                    container = entry.id,
                    error = with_causes(&error),
                    "cannot read a health check"
                );
            }
        }
        pending().await
    }

    async fn probe(&self, entry: &Arc<Entry>, monitor: &mut Monitor) {
        let started = entry.get().state.started;
        let age = || started.and_then(|started| started.elapsed().ok()).unwrap_or_default();
        tokio::time::sleep(monitor.pause(age())).await;
        let _ = entry.subscribe().wait_for(|container| container.state.status != Status::Paused).await;

        let age = age();
        let Ok(probe) = self.runtime.probe(&entry.id, monitor.check()).await else { return };
        let has_changed = monitor.record(probe, age);
        entry.modify(|container| container.state.health = Some(monitor.health().clone()));
        if has_changed {
            self.store.publish(entry, &format!("health_status: {}", monitor.health().status.as_str()), &[]);
            // The end of the container cancels this future, which must not interrupt a write.
            let (store, owned) = (self.store.clone(), entry.clone());
            let save = async move {
                let _lock = owned.lock().await?;
                store.commit(&owned, |_| {}).await
            };
            warn_if_failed(&entry.id, "save a container's health", self.complete(save).await);
        }
    }
}
