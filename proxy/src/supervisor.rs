//! Keeps a proxy with the current routes running, exactly while there are routes.
//!
//! Invariant: a proxy of an earlier daemon is left alone until the routes are known. If it exits before, its
//! successor gets the routes that it had.

mod config;
mod instance;
mod listeners;
mod proxy_metrics;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use proto::model::ServiceId;
use proto::route::proxy_command::Kind;
use proto::route::{ProxyStatus, ServiceTraffic};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

pub use self::config::{Config, Routes};
use self::instance::Instance;
use self::listeners::Listeners;

/// A proxy that hangs must not hold up the node's networking, or its metrics.
const PATIENCE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The kernel does not announce that a port has become free.
const BIND_PERIOD: Duration = Duration::from_secs(3);

/// The proxy sends nothing unasked, so it is polled while tasks wait for their open requests.
const BUSY_PERIOD: Duration = Duration::from_millis(100);

/// A handle; all clones refer to the same proxy.
#[derive(Clone, Default)]
pub struct Proxy {
    /// `None` until the routes are known.
    wanted: watch::Sender<Option<Routes>>,
    /// The routes of the last attempt, whether that has succeeded or not.
    handled: watch::Sender<Routes>,
    /// The routes that the proxy of an earlier daemon was serving.
    inherited: watch::Sender<Routes>,
    taken_ports: watch::Sender<Vec<u16>>,
    busy_tasks: watch::Sender<Vec<String>>,
    access_log_directory: Arc<OnceLock<PathBuf>>,
    report_requested: Arc<Notify>,
    report: watch::Sender<Option<ProxyStatus>>,
}

impl Proxy {
    /// Returns when the proxy sends new requests only to these tasks.
    pub async fn apply(&self, routes: Routes) {
        if self.wanted.borrow().as_ref() != Some(&routes) {
            self.wanted.send_replace(Some(routes.clone()));
            let _ = timeout(PATIENCE, self.handled.subscribe().wait_for(|handled| *handled == routes)).await;
        }
    }

    pub fn inherited_routes(&self) -> Routes {
        self.inherited.borrow().clone()
    }

    /// The ports that the proxy needs, and other programs have.
    pub fn taken_ports(&self) -> watch::Receiver<Vec<u16>> {
        self.taken_ports.subscribe()
    }

    /// The ids of the removed tasks that still have open requests. They are current when `apply` returns.
    pub fn busy_tasks(&self) -> watch::Receiver<Vec<String>> {
        self.busy_tasks.subscribe()
    }

    /// Returns whether routes are served on the TCP port.
    pub fn serves(&self, port: u16) -> bool {
        listeners::PORTS.contains(&port)
            && !self.handled.borrow().is_empty()
            && !self.taken_ports.borrow().contains(&port)
    }

    /// Returns `None` until the proxy is supervised.
    pub fn access_log_directory(&self) -> Option<&Path> {
        self.access_log_directory.get().map(PathBuf::as_path)
    }

    /// The counters of the routed services. Returns `None` if they are not known.
    pub async fn traffic(&self) -> Option<Vec<ServiceTraffic>> {
        // A node's first reading comes just before its routes, and the first requests are counted from it.
        let _ = timeout(PATIENCE, self.wanted.subscribe().wait_for(Option::is_some)).await;
        if self.wanted.borrow().as_ref()?.is_empty() {
            return Some(Vec::new());
        }
        Some(self.status().await?.traffic)
    }

    async fn status(&self) -> Option<ProxyStatus> {
        let mut report = self.report.subscribe();
        self.report_requested.notify_one();
        timeout(PATIENCE, report.changed()).await.ok().and_then(|_| report.borrow().clone())
    }

    pub async fn collect_metrics(&self, scrape: &metrics::Scrape) {
        let status = self.status().await;
        if status.is_some() || !self.handled.borrow().is_empty() {
            scrape
                .gauge("swarm_proxy_up", "1 if the proxy of this entry node has answered.", [])
                .add([], status.is_some().into());
        }
        status.iter().for_each(|status| proxy_metrics::add(scrape, status));
    }

    /// Runs until it is dropped, which leaves the proxy running.
    pub async fn supervise(self, config: Config) {
        self.access_log_directory.get_or_init(|| config.access_log_directory());

        let (instance, listeners) = Instance::adopt(&config).await.unzip();
        let mut supervisor =
            Supervisor { config, instance, listeners: Listeners::new(listeners.unwrap_or_default()) };
        let mut inherited = supervisor.export().await;
        self.inherited.send_replace(inherited.clone());
        let mut wanted = self.wanted.subscribe();

        loop {
            let routes = wanted.borrow_and_update().clone();
            let pause = match routes {
                Some(routes) => {
                    inherited = Routes::default();
                    self.attempt(&mut supervisor, routes).await
                }
                None if supervisor.instance.is_none() && !inherited.is_empty() => {
                    self.attempt(&mut supervisor, inherited.clone()).await
                }
                None => None,
            };
            tokio::select! {
                _ = wanted.changed() => {}
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                () = supervisor.until_exit() => {}
                () = self.report_requested.notified() => drop(self.report.send_replace(supervisor.report().await)),
            }
        }
    }

    /// Returns the pause before another attempt, if one is needed.
    async fn attempt(&self, supervisor: &mut Supervisor, routes: Routes) -> Option<Duration> {
        let result = supervisor.ensure(&routes).await;
        let taken = supervisor.listeners.taken();
        if *self.taken_ports.borrow() != taken {
            self.taken_ports.send_replace(taken.clone());
        }

        let busy =
            supervisor.instance.as_ref().map(|instance| instance.busy_tasks.clone()).unwrap_or_default();
        if *self.busy_tasks.borrow() != busy {
            self.busy_tasks.send_replace(busy.clone());
        }

        self.handled.send_replace(routes);
        if let Err(error) = result {
            let log = supervisor.config.directory.join(instance::ERROR_LOG);
            tracing::error!(%error, log = %log.display(), "cannot run the proxy for routes");
            return Some(RETRY_PAUSE);
        }
        if !busy.is_empty() {
            return Some(BUSY_PERIOD);
        }
        (!taken.is_empty()).then_some(BIND_PERIOD)
    }
}

/// Stops the proxy when the machine shuts down. No supervisor may be running.
pub async fn stop(config: &Config) {
    if let Some((instance, _)) = Instance::adopt(config).await {
        instance.end(Kind::Stop).await;
    }
}

struct Supervisor {
    config: Config,
    instance: Option<Instance>,
    listeners: Listeners,
}

impl Supervisor {
    async fn ensure(&mut self, routes: &Routes) -> io::Result<()> {
        if routes.is_empty() {
            self.listeners = Listeners::default();
            if let Some(instance) = self.instance.take() {
                instance.end(Kind::Stop).await;
                std::fs::remove_file(&self.config.socket)?;
            }
            return Ok(());
        }
        if let Some(mut instance) = self.instance.take() {
            instance.update(routes).await?;
            self.instance = Some(instance);
        }
        let listeners = self.listeners.ensure()?;
        if listeners.is_empty()
            || self.instance.as_ref().is_some_and(|instance| instance.is_current(listeners))
        {
            return Ok(());
        }
        let successor = Instance::start(&self.config, listeners, routes).await?;
        instance::promote_successor(&self.config, self.instance.replace(successor)).await
    }

    /// The routes of the running proxy; none if it does not tell.
    async fn export(&mut self) -> Routes {
        let Some(instance) = &mut self.instance else { return Routes::default() };
        let ProxyStatus { services, settings, .. } = instance.ask(Kind::Export).await.unwrap_or_default();
        tracing::info!(services = services.len(), "adopted the proxy for routes");

        let by_id =
            services.into_iter().map(|service| (ServiceId::from(service.id.as_str()), Arc::new(service)));
        Routes { services: by_id.collect(), settings: Arc::new(settings.unwrap_or_default()) }
    }

    async fn report(&mut self) -> Option<ProxyStatus> {
        self.instance.as_mut()?.ask(Kind::Report).await.ok()
    }

    async fn until_exit(&mut self) {
        let Some(instance) = &mut self.instance else { return std::future::pending().await };
        instance.exited().await;
        tracing::error!("the proxy for routes has exited");
        self.instance = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_reading_of_the_traffic_waits_for_the_routes() {
        let proxy = Proxy::default();
        assert_eq!(proxy.traffic().await, None);

        let (traffic, ()) = tokio::join!(proxy.traffic(), proxy.apply(Routes::default()));
        assert_eq!(traffic, Some(Vec::new()));
    }
}
