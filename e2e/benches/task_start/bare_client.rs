//! Starts copies of a task's container with the fewest calls to containerd, as a floor for swarmd's share of that work.

use std::error::Error;
use std::fs;
use std::path::Path;

use containerd_api::containers::containers_client::ContainersClient;
use containerd_api::containers::{Container, CreateContainerRequest, ListContainersRequest};
use containerd_api::snapshots::PrepareSnapshotRequest;
use containerd_api::snapshots::snapshots_client::SnapshotsClient;
use containerd_api::tasks::tasks_client::TasksClient;
use containerd_api::tasks::{CreateTaskRequest, DeleteTaskRequest, KillRequest, StartRequest, WaitRequest};
use e2e::Host;
use futures_util::future::try_join_all;
use serde_json::Value;
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};

use super::{TASKS, thread_seconds};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Returns this process's milliseconds of CPU time for each container. The worker's swarmd must be gone, since it would
/// remove containers that it does not know.
#[tokio::main(flavor = "current_thread")]
pub async fn measure(worker: &Host, run: usize) -> Result<f64> {
    let socket = worker.exec_root().join("containerd/containerd.sock");
    let channel = Endpoint::try_from(format!("unix://{}", socket.display()))?.connect().await?;
    let mut all = ContainersClient::new(channel.clone())
        .list_stream(request(ListContainersRequest::default()))
        .await?
        .into_inner();
    let original = all.message().await?.and_then(|it| it.container).ok_or("the worker has no container")?;
    let record: Value = serde_json::from_slice(&original.extensions["swarm.container"].value)?;
    let image = record["snapshot"].as_str().ok_or("the container has no snapshot")?;
    let ids = Vec::from_iter((0..TASKS).map(|number| format!("copy{run}-{number}")));
    let copies = ids.iter().map(|id| copy(&original, id)).collect::<Result<Vec<_>>>()?;

    let (own, folder) = (i32::try_from(std::process::id())?, worker.exec_root());
    let before = thread_seconds(own);
    try_join_all(copies.into_iter().map(|container| start(&channel, container, image, &folder))).await?;
    let used = thread_seconds(own) - before;
    try_join_all(ids.iter().map(|id| stop(TasksClient::new(channel.clone()), id))).await?;
    Ok(1000.0 * used / TASKS as f64)
}

fn copy(original: &Container, id: &str) -> Result<Container> {
    let mut container = Container { id: id.into(), snapshot_key: id.into(), ..original.clone() };
    let encoded = &mut container.spec.as_mut().ok_or("the container has no spec")?.value;
    let mut spec: Value = serde_json::from_slice(encoded)?;
    let cgroup = &mut spec["linux"]["cgroupsPath"];
    *cgroup = cgroup.as_str().unwrap_or_default().replace(&original.id, id).into();
    *encoded = serde_json::to_vec(&spec)?;
    Ok(container)
}

async fn start(channel: &Channel, container: Container, image: &str, folder: &Path) -> Result<()> {
    let (id, snapshotter) = (container.id.clone(), container.snapshotter.clone());
    fs::create_dir(folder.join(&id))?;
    for name in ["hostname", "hosts", "resolv.conf"] {
        fs::write(folder.join(&id).join(name), &id)?;
    }
    ContainersClient::new(channel.clone())
        .create(request(CreateContainerRequest { container: Some(container) }))
        .await?;
    let snapshot =
        PrepareSnapshotRequest { snapshotter, key: id.clone(), parent: image.into(), ..Default::default() };
    let rootfs = SnapshotsClient::new(channel.clone()).prepare(request(snapshot)).await?.into_inner().mounts;
    let mut tasks = TasksClient::new(channel.clone());
    tasks
        .create(request(CreateTaskRequest { container_id: id.clone(), rootfs, ..Default::default() }))
        .await?;
    tasks.start(request(StartRequest { container_id: id, ..Default::default() })).await?;
    Ok(())
}

async fn stop(mut tasks: TasksClient<Channel>, id: &str) -> Result<()> {
    tasks.kill(request(KillRequest { container_id: id.into(), signal: 9, ..Default::default() })).await?;
    tasks.wait(request(WaitRequest { container_id: id.into(), ..Default::default() })).await?;
    tasks.delete(request(DeleteTaskRequest { container_id: id.into() })).await?;
    Ok(())
}

fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("containerd-namespace", MetadataValue::from_static("swarm"));
    request
}
