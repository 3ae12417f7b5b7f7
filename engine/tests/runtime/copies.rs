//! Copies of volumes that real containers write to.

mod freezing;
mod history;
mod hooks;
mod swapping;

use std::fs;
use std::path::PathBuf;

use engine::copies::{
    Access, Copies, CopyRequest, Error, Job, LastPass, ReceiveMode, SideCopyRef, VolumeRef,
};
use engine::runtime::{ContainerConfig, Mount, MountKind, VolumeOptions};
use engine::volume::VolumeSpec;
use proto::copy::Copied;
use proto::model::FreezeOptions;

use crate::node::{LIMIT, Node, within_limit};

const IDLE: &str = "while :; do sleep 1000; done";

struct Site {
    copies: Copies,
    node: Node,
}

impl Site {
    async fn start() -> Self {
        let node = Node::start().await;
        Self { copies: Copies::open(node.runtime.clone().unwrap()).await, node }
    }

    /// A task of the service `db`, which mounts each volume at its name.
    fn task(&self, id: &str, script: &str, volumes: &[&str]) -> ContainerConfig {
        let mount = |name: &&str| Mount {
            target: format!("/{name}").into(),
            read_only: false,
            kind: MountKind::Volume {
                name: Some((*name).into()),
                copy: true,
                options: VolumeOptions::default(),
            },
        };
        let labels = [("com.docker.swarm.service.name".into(), "db".into())].into();
        ContainerConfig {
            mounts: volumes.iter().map(mount).collect(),
            labels,
            ..self.node.script(id, script)
        }
    }

    async fn run(&self, id: &str, script: &str, volumes: &[&str]) {
        self.node.start_container(&self.task(id, script, volumes)).await;
    }

    /// Creates the volume if it is missing, and writes its file `row`.
    async fn write(&self, volume: &str, row: &str) {
        let labels = [("tier".into(), "gold".into())].into();
        let spec = VolumeSpec { name: Some(volume.into()), labels, ..VolumeSpec::default() };
        self.node.runtime().volumes().create(spec, None).await.unwrap();
        fs::write(self.live(volume, "row"), row).unwrap();
    }

    fn live(&self, volume: &str, file: &str) -> PathBuf {
        self.node.runtime().volumes().mountpoint(volume).join(file)
    }

    async fn copied(&self, copy: &SideCopyRef, file: &str) -> String {
        let access = self.copies.read(copy).await.unwrap();
        read(access.folder().join(Access::DATA).join(file))
    }

    async fn copy(&self, copies: &[SideCopyRef], last_pass: LastPass) -> Result<Copied, Error> {
        within_limit(self.copies.copy(request(copies, last_pass), None, &Job::default())).await
    }

    async fn send(
        &self,
        target: &Self,
        copies: &[SideCopyRef],
        last_pass: LastPass,
        mode: ReceiveMode,
    ) -> Copied {
        let (near, far) = tokio::io::duplex(1 << 16);
        let job = Job::default();
        let (sent, received) = tokio::join!(
            within_limit(self.copies.copy(request(copies, last_pass), Some(Box::new(near)), &job)),
            within_limit(target.copies.receive(copies.to_vec(), mode, Box::new(far), &job)),
        );

        let sent = sent.unwrap();
        assert_eq!(sent.generation, received.unwrap().generation);
        sent
    }
}

fn side(volume: &str, id: &str) -> SideCopyRef {
    SideCopyRef { volume: VolumeRef { name: volume.into(), host_path: None }, id: id.into() }
}

fn request(copies: &[SideCopyRef], last_pass: LastPass) -> CopyRequest {
    CopyRequest { copies: copies.to_vec(), last_pass, bytes_per_second: None }
}

fn frozen() -> LastPass {
    LastPass::Frozen(FreezeOptions { max_pause: Some(LIMIT), ..FreezeOptions::default() })
}

fn read(path: PathBuf) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[track_caller]
fn assert_fails<T>(outcome: Result<T, Error>, reason: &str) {
    let message = proto::with_causes(&outcome.map(drop).unwrap_err());
    assert!(message.contains(reason), "{message}");
}
