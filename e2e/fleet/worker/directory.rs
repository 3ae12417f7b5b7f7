//! The network directory of a simulated worker.
//!
//! One process reads the directories of all workers. To keep up with the managers, it decodes only the fields that show
//! whether a directory is complete, and keeps only 64 bits of each task's id.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;

use endpoint_batch::flags;
use prost::bytes::Bytes;
use proto::network::directory_client::DirectoryClient;
use proto::network::{ConfirmRequest, Confirmed, Gone, Known, Moment, WatchRequest};
use tonic::Request;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

use super::{Counts, Error, MESSAGE_BYTES, Session, State, next};

const WATCH: &str = "/swarm.network.v1.Directory/Watch";

#[derive(Default)]
pub struct Directory {
    networks: HashMap<String, Network>,
    index: u64,
    moment: Option<Moment>,
    /// The index to confirm for each network.
    unconfirmed: HashMap<String, u64>,
}

#[derive(Default)]
struct Network {
    /// The table of tasks to which batches refer, and whether each is ready.
    rows: Vec<(u64, bool)>,
    ready_rows: usize,
    /// The ready tasks that have no row. Hashing all tasks would make the fleet slower than the managers.
    ready_without_row: HashSet<u64>,
    /// A node that is sent again counts again.
    nodes: usize,
}

pub async fn follow(session: &Session<'_>) -> Result<Infallible, Error> {
    let request = Request::new(session.worker.state.lock().directory.watch_request(&session.id));
    let mut grpc = Grpc::new(session.channel.clone()).max_decoding_message_size(MESSAGE_BYTES);
    grpc.ready().await?;
    let stream = grpc.server_streaming(request, PathAndQuery::from_static(WATCH), ProstCodec::default());
    let mut stream = stream.await?.into_inner();
    loop {
        let response: WatchResponse = next(&mut stream).await?;
        let State { directory, counts, .. } = &mut *session.worker.state.lock();
        directory.apply(response, counts);
        session.worker.directory_changed.notify_one();
    }
}

pub async fn confirm(session: &Session<'_>) -> Result<Infallible, Error> {
    loop {
        session.worker.directory_changed.notified().await;
        let unconfirmed = std::mem::take(&mut session.worker.state.lock().directory.unconfirmed);
        if !unconfirmed.is_empty() {
            let confirmed =
                unconfirmed.into_iter().map(|(network_id, index)| Confirmed { network_id, index });
            let request = ConfirmRequest {
                session_id: session.id.clone(),
                confirmed: confirmed.collect(),
                busy_task_ids: Vec::new(),
            };
            DirectoryClient::new(session.channel.clone()).confirm(request).await?;
        }
    }
}

impl Directory {
    pub fn ready_tasks(&self, network: &str) -> usize {
        self.networks.get(network).map_or(0, Network::ready_tasks)
    }

    /// Returns whether the worker knows the mesh's `tasks`, and its `nodes` too if it runs one of these tasks.
    pub fn knows_mesh(&self, tasks: usize, nodes: usize, has_task_on: impl Fn(&str) -> bool) -> bool {
        // Only the ingress network has nodes.
        let ingress = self.networks.iter().find(|(_, network)| network.nodes > 0);
        ingress.is_some_and(|(id, mesh)| {
            mesh.ready_tasks() == tasks && (mesh.nodes >= nodes || !has_task_on(id))
        })
    }

    fn watch_request(&self, session: &str) -> WatchRequest {
        let known = self.networks.keys().map(|id| Known { network_id: id.clone(), moment: self.moment });
        WatchRequest { session_id: session.to_owned(), index: self.index, known: known.collect() }
    }

    fn apply(&mut self, response: WatchResponse, counts: &mut Counts) {
        counts.messages += 1;
        self.moment = response.moment;
        for update in response.updates {
            self.index = update.index;
            if update.confirm {
                self.unconfirmed.insert(update.network_id.clone(), update.index);
            }
            if update.complete.is_some() || update.gone.is_some() {
                self.networks.remove(&update.network_id);
            }
            let Some(difference) = update.complete.map(Into::into).or(update.difference) else { continue };
            counts.received_endpoints += difference.set_endpoints.len();
            let network = self.networks.entry(update.network_id).or_default();
            network.apply(&difference);
            for batch in &update.endpoint_batches {
                counts.received_endpoints += batch.changes.len() + batch.set_endpoints.len();
                network.apply_batch(batch);
            }
        }
    }
}

impl Network {
    fn ready_tasks(&self) -> usize {
        self.ready_rows + self.ready_without_row.len()
    }

    fn apply(&mut self, difference: &NetworkDifference) {
        // Plain endpoints come only at the start of a stream, whose first batch resets the table.
        if !difference.set_endpoints.is_empty() || !difference.removed_endpoints.is_empty() {
            self.reset_rows();
            self.change(&difference.set_endpoints, &difference.removed_endpoints);
        }
        self.nodes += difference.set_nodes.len();
    }

    fn apply_batch(&mut self, batch: &EndpointBatch) {
        if batch.reset {
            self.reset_rows();
        }
        for id in batch.task_ids.as_chunks().0 {
            let task = u128::from_be_bytes(*id) as u64;
            if !self.ready_without_row.is_empty() {
                self.ready_without_row.remove(&task);
            }
            self.rows.push((task, false));
        }
        let mut row = 0;
        for change in &batch.changes {
            row += (change >> flags::BITS) as usize;
            let is_ready = change & flags::READY != 0;
            let was_ready = std::mem::replace(&mut self.rows[row].1, is_ready);
            self.ready_rows = self.ready_rows + usize::from(is_ready) - usize::from(was_ready);
        }
        self.change(&batch.set_endpoints, &batch.removed_endpoints);
    }

    fn reset_rows(&mut self) {
        self.ready_without_row
            .extend(self.rows.drain(..).filter_map(|(task, is_ready)| is_ready.then_some(task)));
        self.ready_rows = 0;
    }

    /// Changes tasks that have no row.
    fn change(&mut self, set: &[Endpoint], removed: &[Bytes]) {
        let set = set.iter().map(|endpoint| (&endpoint.task_id, endpoint.ready));
        for (id, is_ready) in set.chain(removed.iter().map(|id| (id, false))) {
            let id =
                u128::from_str_radix(&String::from_utf8_lossy(id), 36).expect("the fleet has only tasks");
            match is_ready {
                true => self.ready_without_row.insert(id as u64),
                false => self.ready_without_row.remove(&(id as u64)),
            };
        }
    }
}

#[derive(prost::Message)]
struct WatchResponse {
    #[prost(message, repeated, tag = "1")]
    updates: Vec<NetworkUpdate>,
    #[prost(message, optional, tag = "2")]
    moment: Option<Moment>,
}

#[derive(prost::Message)]
struct NetworkUpdate {
    #[prost(string, tag = "1")]
    network_id: String,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(message, optional, tag = "3")]
    complete: Option<NetworkDirectory>,
    #[prost(message, optional, tag = "4")]
    difference: Option<NetworkDifference>,
    #[prost(message, optional, tag = "5")]
    gone: Option<Gone>,
    #[prost(bool, tag = "6")]
    confirm: bool,
    #[prost(message, repeated, tag = "7")]
    endpoint_batches: Vec<EndpointBatch>,
}

#[derive(prost::Message)]
struct EndpointBatch {
    #[prost(bool, tag = "1")]
    reset: bool,
    #[prost(bytes = "bytes", tag = "4")]
    task_ids: Bytes,
    #[prost(uint64, repeated, tag = "9")]
    changes: Vec<u64>,
    #[prost(message, repeated, tag = "10")]
    set_endpoints: Vec<Endpoint>,
    #[prost(bytes = "bytes", repeated, tag = "11")]
    removed_endpoints: Vec<Bytes>,
}

#[derive(prost::Message)]
struct NetworkDirectory {
    #[prost(message, repeated, tag = "1")]
    endpoints: Vec<Endpoint>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    nodes: Vec<Bytes>,
}

#[derive(prost::Message)]
struct NetworkDifference {
    #[prost(message, repeated, tag = "1")]
    set_endpoints: Vec<Endpoint>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    removed_endpoints: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "7")]
    set_nodes: Vec<Bytes>,
}

#[derive(prost::Message)]
struct Endpoint {
    #[prost(bytes = "bytes", tag = "1")]
    task_id: Bytes,
    #[prost(bool, tag = "10")]
    ready: bool,
}

impl From<NetworkDirectory> for NetworkDifference {
    fn from(NetworkDirectory { endpoints, nodes }: NetworkDirectory) -> Self {
        Self { set_endpoints: endpoints, removed_endpoints: Vec::new(), set_nodes: nodes }
    }
}
