//! The ways to nodes, for tests in which no node connects.

use std::sync::Arc;

use raft_store::Store;

use super::logbroker::Logs;
use super::requests::Tunnels;
use crate::fixtures::node_id;
use crate::infra::managers::Connections;

struct NoOtherManagers;

impl proto::Dial for NoOtherManagers {
    fn channel(&self, addr: &str) -> tonic::transport::Channel {
        panic!("the test has no manager at {addr}")
    }
}

pub fn connections() -> Connections {
    Connections::new(Arc::new(NoOtherManagers))
}

pub fn tunnels(store: &Store) -> Arc<Tunnels> {
    Arc::new(Tunnels::new(node_id(1), store.clone(), Arc::default(), connections(), Default::default()))
}

pub fn logs(store: &Store) -> Logs {
    Logs::new(node_id(1), store.clone(), Arc::default(), connections(), Default::default())
}
