//! A fake runtime for tests. It records all calls, and fails where a test wants it to.

mod volumes;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use compile_once::async_trait;
use futures_util::StreamExt;
use parking_lot::{Mutex, MutexGuard};
use proto::requests::Blob;
use tokio::sync::watch;

use super::{
    ContainerConfig, ContainerState, Controller, ExecConfig, Exit, OnExit, Runtime, Signal, Started, Status,
};
use crate::Error;
use crate::health::{HealthCheck, HealthSettings, Probed};
use crate::image::{PullPhase, PullProgress, RegistryAuth, ResolvedImage};
use crate::logs::{LogLine, LogQuery, LogStream};
use crate::services::Bytes;
use crate::volume::Volumes;

/// A method of [`Runtime`] that can be made to fail or to hang.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Call {
    Pull,
    Create,
    Start,
    Wait,
    Kill,
    Stop,
    Probe,
    Hook,
    Remove,
    List,
}

/// The way in which a call does not succeed.
#[derive(Debug, Clone)]
pub enum Fault {
    Error(Error),
    /// The call does its work and then returns this error, as if its answer was lost.
    Lost(Error),
    /// The call never returns.
    Hang,
}

/// A started container runs until [`exit`](Fake::exit), a signal that it does not ignore, the end of its script, or
/// [`Runtime::remove`]. Each call takes the next fault of its kind.
#[derive(Default)]
pub struct Fake {
    state: Mutex<Records>,
    /// The number of changes, by which waiting calls notice them.
    changed: watch::Sender<u64>,
    /// Without them, containers get no mounts.
    volumes: Option<Volumes>,
}

#[derive(Debug, Default)]
struct Records {
    containers: BTreeMap<String, Container>,
    faults: BTreeMap<Call, VecDeque<Fault>>,
    calls: Vec<(Call, String)>,
    ignore_stop: bool,
    missing_controllers: Vec<Controller>,
    /// The results of health checks, by container. Other health checks succeed.
    health: BTreeMap<String, Probed>,
    logs: BTreeMap<String, Vec<LogLine>>,
    /// The paths that images declare as volumes, by the beginning of the image's reference.
    image_volumes: Vec<(String, PathBuf)>,
    next_pid: u32,
}

#[derive(Debug, Clone)]
struct Container {
    config: ContainerConfig,
    status: Status,
    /// The directories of its volumes.
    mounted: Vec<PathBuf>,
}

impl Fake {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a fault for a later `call`, after those that were added before.
    pub fn fail(&self, call: Call, fault: Fault) {
        self.lock().faults.entry(call).or_default().push_back(fault);
    }

    /// From now on, containers ignore all signals but SIGKILL.
    pub fn ignore_stop(&self) {
        self.lock().ignore_stop = true;
    }

    pub fn remove_controller(&self, controller: Controller) {
        self.lock().missing_controllers.push(controller);
    }

    /// Sets the result of a container's health check.
    pub fn set_health(&self, id: &str, exit_code: u32, output: &str) {
        let probed = Probed { exit_code: Some(exit_code), output: output.to_owned() };
        self.lock().health.insert(id.to_owned(), probed);
    }

    /// Sets the output of a container. Of a query, only `until` has an effect.
    pub fn set_logs(&self, id: &str, lines: Vec<LogLine>) {
        self.lock().logs.insert(id.to_owned(), lines);
    }

    /// Ends a running container.
    pub fn exit(&self, id: &str, code: u32) {
        if let Some(container) = self.lock().containers.get_mut(id) {
            container.status =
                Status::Exited(Exit { code, oom: false, lost_logger: false, at: SystemTime::now() });
        }
        self.announce();
    }

    /// Adds a container, as if an earlier process had created it.
    pub fn put(&self, config: ContainerConfig, status: Status) {
        self.lock().containers.insert(config.id.clone(), Container { config, status, mounted: Vec::new() });
        self.announce();
    }

    pub fn config(&self, id: &str) -> Option<ContainerConfig> {
        self.lock().containers.get(id).map(|container| container.config.clone())
    }

    /// All calls so far in their order, with the container or image that they concerned.
    pub fn calls(&self) -> Vec<(Call, String)> {
        self.lock().calls.clone()
    }

    /// Returns once there was a `call` that concerned `subject`.
    pub async fn called(&self, call: Call, subject: &str) {
        self.until(|state| {
            state.calls.iter().any(|(made, about)| *made == call && about == subject).then_some(())
        })
        .await;
    }

    fn lock(&self) -> MutexGuard<'_, Records> {
        self.state.lock()
    }

    fn announce(&self) {
        self.changed.send_modify(|count| *count += 1);
    }

    async fn until<T>(&self, mut condition: impl FnMut(&Records) -> Option<T>) -> T {
        let mut changed = self.changed.subscribe();
        loop {
            changed.borrow_and_update();
            if let Some(found) = condition(&self.lock()) {
                return found;
            }
            changed.changed().await.expect("the sender lives as long as self");
        }
    }

    /// Records the call, applies its fault, and does `work`.
    async fn act<T>(
        &self,
        call: Call,
        subject: &str,
        work: impl FnOnce(&mut Records) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let fault = {
            let mut state = self.lock();
            state.calls.push((call, subject.to_owned()));
            state.faults.get_mut(&call).and_then(VecDeque::pop_front)
        };
        self.announce();
        match fault {
            Some(Fault::Error(error)) => return Err(error),
            Some(Fault::Hang) => std::future::pending::<()>().await,
            Some(Fault::Lost(error)) => {
                let _ = work(&mut self.lock());
                self.announce();
                return Err(error);
            }
            None => {}
        }
        let outcome = work(&mut self.lock());
        self.announce();
        outcome
    }
}

impl Records {
    fn get(&mut self, id: &str) -> Result<&mut Container, Error> {
        self.containers.get_mut(id).ok_or_else(|| Error::NoSuchContainer { id: id.to_owned() })
    }

    fn signal(&mut self, id: &str, signal: Signal) -> Result<(), Error> {
        let ignored = self.ignore_stop && signal != Signal::KILL;
        let container = self.get(id)?;
        if !matches!(container.status, Status::Running { .. }) {
            return Err(Error::NotRunning { id: id.to_owned() });
        }
        if !ignored {
            let code = 128 + u32::from(signal.number());
            container.status =
                Status::Exited(Exit { code, oom: false, lost_logger: false, at: SystemTime::now() });
        }
        Ok(())
    }
}

impl Container {
    fn state(&self) -> ContainerState {
        ContainerState {
            id: self.config.id.clone(),
            image: self.config.image.clone(),
            labels: self.config.labels.clone(),
            status: self.status.clone(),
        }
    }

    /// The health check of the container's settings, since the fake has no images.
    fn check(&self) -> Option<HealthCheck> {
        self.config.health.merge(&HealthSettings::default(), None)
    }

    fn exit(&self) -> Option<Exit> {
        match &self.status {
            Status::Exited(exit) => Some(exit.clone()),
            Status::Created | Status::Running { .. } => None,
        }
    }
}

/// Understands the one script `sleep <seconds>; exit <code>`.
fn scripted_end(script: &str) -> Option<(Duration, u32)> {
    let (seconds, code) = script.strip_prefix("sleep ")?.split_once("; exit ")?;
    Some((Duration::from_secs(seconds.parse().ok()?), code.parse().ok()?))
}

fn digest(image: &str) -> String {
    format!("sha256:{:064x}", image.len())
}

#[async_trait]
impl Runtime for Fake {
    async fn pull(
        &self,
        image: &str,
        _auth: Option<&RegistryAuth>,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        let image = image.to_owned();
        let subject = image.clone();
        let digest = digest(&image);
        let resolved = ResolvedImage { reference: image, digest };
        self.act(Call::Pull, &subject, |_| Ok(())).await?;
        progress.send_replace(PullProgress { phase: PullPhase::Done, ..PullProgress::default() });
        Ok(resolved)
    }

    async fn pull_from_swarm(
        &self,
        image: &str,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        self.pull(image, None, progress).await
    }

    async fn hold_for_swarm(&self, image: &str) -> Result<(), Error> {
        self.pull_from_swarm(image, &watch::Sender::default()).await.map(drop)
    }

    async fn read_blob(&self, blob: &Blob) -> Result<Bytes, Error> {
        Err(Error::NoSuchImage { image: blob.image.clone() })
    }

    async fn create(&self, config: &ContainerConfig) -> Result<(), Error> {
        let mounted = self.provide_volumes(config).await?;
        self.act(Call::Create, &config.id, |state| {
            if state.containers.contains_key(&config.id) {
                return Err(Error::Exists { id: config.id.clone() });
            }
            let container = Container { config: config.clone(), status: Status::Created, mounted };
            state.containers.insert(config.id.clone(), container);
            Ok(())
        })
        .await
    }

    async fn start(&self, id: &str) -> Result<Started, Error> {
        self.act(Call::Start, id, |state| {
            state.next_pid += 1;
            let pid = state.next_pid;
            let container = state.get(id)?;
            let is_checked = container.check().is_some();
            match container.status {
                Status::Created => {
                    container.status = Status::Running { pid };
                    Ok(Started { pid, is_checked })
                }
                // An earlier call has started the container.
                Status::Running { pid } => Ok(Started { pid, is_checked }),
                Status::Exited(_) => Err(Error::Exists { id: id.to_owned() }),
            }
        })
        .await
    }

    async fn watch(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        self.act(Call::Wait, id, |state| state.get(id).map(|_| ())).await?;
        let ended = self.until(|state| match state.containers.get(id) {
            Some(container) => container.exit().map(Ok),
            None => Some(Err(Error::NoSuchContainer { id: id.to_owned() })),
        });
        let script = async {
            if let Some((duration, code)) =
                self.config(id).and_then(|config| scripted_end(config.args.last()?))
            {
                tokio::time::sleep(duration).await;
                self.exit(id, code);
            }
            std::future::pending().await
        };
        let exit = tokio::select! {
            biased;
            ended = ended => ended?,
            never = script => never,
        };
        on_exit(&exit);
        self.release_volumes(id).await;
        Ok(exit)
    }

    async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        self.act(Call::Kill, id, |state| state.signal(id, signal)).await
    }

    async fn stop(&self, id: &str, signal: Option<Signal>, grace: Duration) -> Result<(), Error> {
        let signal = signal.unwrap_or(Signal::TERM);
        let sent = self.act(Call::Stop, id, |state| state.signal(id, signal)).await;
        match sent {
            Err(Error::NotRunning { .. }) => return Ok(()),
            sent => sent?,
        }
        let ended = self.until(|state| match state.containers.get(id) {
            Some(container) => container.exit().map(|_| ()),
            None => Some(()),
        });
        if tokio::time::timeout(grace, ended).await.is_err() {
            let _ = self.lock().signal(id, Signal::KILL);
            self.announce();
        }
        Ok(())
    }

    fn counters(&self, _: &str, _: u32) -> super::Counters {
        super::Counters::default()
    }

    fn missing_controllers(&self) -> Vec<Controller> {
        self.lock().missing_controllers.clone()
    }

    async fn health_check(&self, id: &str) -> Result<Option<HealthCheck>, Error> {
        self.lock().get(id).map(|container| container.check())
    }

    async fn probe(&self, id: &str, _check: &HealthCheck) -> Result<Probed, Error> {
        self.act(Call::Probe, id, |state| {
            let healthy = Probed { exit_code: Some(0), output: String::new() };
            let probed = state.health.get(id).cloned().unwrap_or(healthy);
            match state.get(id)?.status {
                Status::Running { .. } => Ok(probed),
                _ => Err(Error::NotRunning { id: id.to_owned() }),
            }
        })
        .await
    }

    /// The hook `false` fails.
    async fn run_lifecycle_hook(&self, id: &str, hook: &ExecConfig, _: Duration) -> Result<Probed, Error> {
        let probed = Probed { exit_code: Some((hook.command == ["false"]).into()), output: String::new() };
        self.act(Call::Hook, id, |_| Ok(probed)).await
    }

    async fn remove(&self, id: &str) -> Result<(), Error> {
        self.act(Call::Remove, id, |state| {
            state.containers.remove(id);
            Ok(())
        })
        .await?;
        self.remove_volumes(id).await;
        Ok(())
    }

    async fn list(&self) -> Result<Vec<ContainerState>, Error> {
        self.act(Call::List, "", |state| Ok(state.containers.values().map(Container::state).collect())).await
    }

    async fn inspect(&self, id: &str) -> Result<Option<ContainerState>, Error> {
        Ok(self.lock().containers.get(id).map(Container::state))
    }

    fn log_attributes(&self, _: &str) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    fn logs(&self, id: &str, query: LogQuery) -> LogStream {
        let mut lines = self.lock().logs.get(id).cloned().unwrap_or_default();
        lines.retain(|line| query.until.is_none_or(|until| line.time <= until));
        futures_util::stream::iter(lines).map(Ok).boxed()
    }

    fn log_directory(&self, _id: &str) -> Option<PathBuf> {
        None
    }

    async fn remove_logs(&self, _id: &str) -> Result<(), Error> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn config(id: &str) -> ContainerConfig {
        ContainerConfig { id: id.to_owned(), ..ContainerConfig::default() }
    }

    #[tokio::test]
    async fn a_container_runs_until_the_test_ends_it() {
        let fake = Arc::new(Fake::new());
        fake.create(&config("a")).await.unwrap();
        fake.start("a").await.unwrap();
        let exit = tokio::join!(fake.wait("a"), async {
            fake.called(Call::Wait, "a").await;
            fake.exit("a", 3);
        });
        assert_eq!(exit.0.unwrap().code, 3);
        assert!(matches!(fake.start("a").await, Err(Error::Exists { .. })));
        fake.remove("a").await.unwrap();
        assert_eq!(fake.list().await.unwrap(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn faults_occur_in_order_and_stop_kills_after_the_grace_period() {
        let fake = Fake::new();
        let lost = Error::Unavailable { reason: "x".to_owned() };
        fake.fail(Call::Create, Fault::Error(lost.clone()));
        fake.fail(Call::Create, Fault::Lost(lost));
        for _ in 0..2 {
            assert!(matches!(fake.create(&config("a")).await, Err(Error::Unavailable { .. })));
        }
        assert!(matches!(fake.create(&config("a")).await, Err(Error::Exists { .. })));
        fake.start("a").await.unwrap();
        fake.ignore_stop();
        fake.stop("a", None, Duration::from_secs(10)).await.unwrap();
        assert_eq!(fake.wait("a").await.unwrap().code, 137);
        fake.fail(Call::Remove, Fault::Hang);
        let removal = tokio::time::timeout(Duration::from_secs(1), fake.remove("a"));
        assert!(removal.await.is_err());
    }
}
