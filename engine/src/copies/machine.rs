//! All that copies need of the runtime: the volumes, and control over the containers that mount them.

use std::io;
use std::time::{Duration, Instant};

use compile_once::async_trait;
use tokio_util::sync::CancellationToken;

use crate::Error;
use crate::health::Probed;
use crate::runtime::containerd::{Barrier, Containerd, DataUser, Scope};
use crate::runtime::{ExecConfig, ProcessId};
use crate::volume::Volumes;

#[async_trait]
pub(crate) trait Machine: Send + Sync {
    fn volumes(&self) -> &Volumes;

    /// Includes the containers that do not run.
    async fn data_users(&self, scope: &Scope) -> Result<Vec<DataUser>, Error>;

    async fn raise_barrier(&self, scope: Scope) -> Result<Barrier, Error>;

    /// Calls `work` with its deadline. Returns the length of the pause, or `None` if the containers were thawed too early.
    fn while_frozen(
        &self,
        containers: &[&str],
        limit: Duration,
        work: &mut dyn FnMut(Instant),
    ) -> io::Result<Option<Duration>>;

    async fn run_hook(
        &self,
        process: ProcessId<'_>,
        command: &[String],
        limit: Duration,
        cancel: &CancellationToken,
    ) -> Result<Probed, Error>;
}

#[async_trait]
impl Machine for Containerd {
    fn volumes(&self) -> &Volumes {
        Self::volumes(self)
    }

    async fn data_users(&self, scope: &Scope) -> Result<Vec<DataUser>, Error> {
        self.inventory.data_users(scope).await
    }

    async fn raise_barrier(&self, scope: Scope) -> Result<Barrier, Error> {
        self.barriers.raise(scope).await
    }

    fn while_frozen(
        &self,
        containers: &[&str],
        limit: Duration,
        work: &mut dyn FnMut(Instant),
    ) -> io::Result<Option<Duration>> {
        let frozen = self.freezer.freeze(containers, limit)?;
        work(frozen.deadline());
        Ok(frozen.thaw())
    }

    async fn run_hook(
        &self,
        process: ProcessId<'_>,
        command: &[String],
        limit: Duration,
        cancel: &CancellationToken,
    ) -> Result<Probed, Error> {
        let config = ExecConfig { command: command.to_vec(), ..ExecConfig::default() };
        self.probes.run(process, &config, limit, cancel).await
    }
}
