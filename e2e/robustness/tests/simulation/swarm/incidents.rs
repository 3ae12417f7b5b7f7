//! The things that happen to the swarm only in fixed scripts. Each does what the daemon or the machine would do.

use std::convert::Infallible;
use std::fs;
use std::time::Duration;

use manager::features::copies::recovery;
use proto::Clock;
use proto::model::NodeId;
use proto::recovery::Purpose;
use proto::wire::control_client::ControlClient;
use raft_store::backup::Backup;
use raft_store::{Actor, Store, Transaction, View};
use restic::{RecoveryKey, Repository, STATE_FILE, STATE_TAG, SWARM_REPOSITORY, Settings, Storage};
use robustness::{MANAGER, Node};
use tonic::transport::Channel;

use super::{Parts, Simulation, first_node, new_worker, tick};
use crate::node::{self, Machine, Replica};

impl Simulation {
    pub fn replicas(&self) -> Vec<Replica> {
        let machines = self.parts.machines.iter();
        machines.flat_map(|(node, machine)| node::replicas(*node, &machine.runtime)).collect()
    }

    /// Ends all containers of a node with an error.
    pub fn crash_tasks(&mut self, node: Node) {
        let _context = self.runtime.enter();
        let runtime = &self.machine(node).runtime;
        node::replicas(node, runtime).for_each(|replica| runtime.exit(&replica.id, 1));
    }

    pub fn stop_manager(&mut self) {
        self.runtime.block_on(self.parts.stop_manager());
    }

    pub fn start_manager(&mut self) {
        let _context = self.runtime.enter();
        self.parts.start_manager(Clock::system());
    }

    pub fn restart_daemon(&mut self, node: Node) {
        self.runtime.block_on(async {
            self.parts.machine(node).stop_daemon().await;
            self.parts.machine(node).start_daemon();
        });
    }

    pub fn shut_down(&mut self, node: Node) {
        self.runtime.block_on(Box::pin(self.parts.machine(node).shut_down()));
    }

    pub fn leave(&mut self, node: Node) {
        self.runtime.block_on(Box::pin(self.parts.machine(node).leave()));
    }

    pub fn join(&mut self, node: Node) {
        self.runtime.block_on(Box::pin(self.parts.join(node)));
    }

    /// Runs `work` whenever the swarm runs, until the end of the process.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.parts.port.tasks.spawn_on(work, self.runtime.handle());
    }

    /// From now on, the nodes too may talk over unix sockets.
    pub fn keep_ticking(&self) {
        self.spawn(tick());
    }

    /// Makes calls as the manager's daemon does for Docker's API.
    pub fn call<T>(&self, calls: impl AsyncFnOnce(ControlClient<Channel>) -> T) -> T {
        let _context = self.runtime.enter();
        let channel = swarm_client::socket::connect_lazily(self.machine(MANAGER).socket());
        self.runtime.block_on(self.over_sockets(Box::pin(calls(ControlClient::new(channel)))))
    }

    /// Empty machines take the places of the manager and of the `lost` worker. The manager starts from the newest state in
    /// the storage, as after the first step of `backup recover`.
    pub fn recover(&mut self, storage: &str, key: &str, lost: Node) {
        self.runtime.block_on(Box::pin(async {
            self.parts.stop_manager().await;
            self.parts.replace_machine(MANAGER).await;
            self.parts.replace_machine(lost).await;

            let file = download_state(storage, key).await;
            let backup =
                Backup::read(&mut file.as_slice(), key, &self.shared_folder.join("scratch")).unwrap();
            self.parts.begin_recovery(backup.view(), key).await;
            self.parts.join(lost).await;
        }));
    }
}

impl Parts {
    async fn replace_machine(&mut self, node: Node) {
        let mut old = self.machines.remove(&node).unwrap();
        old.power_off().await;
        fs::remove_dir_all(&old.data_root).unwrap();

        let new = Machine::new(node, old.data_root.parent().unwrap(), &self.port).await;
        self.machines.insert(node, new);
    }

    async fn begin_recovery(&mut self, state: View, key: &str) {
        let plan = recovery::plan(&state, key, Purpose::Recovery).unwrap().unwrap();
        let id = self.machines[&MANAGER].id.clone();
        self.store = Store::in_memory_from(state, Clock::system(), id.clone(), "");

        let begin = |tx: &mut Transaction| {
            recovery::begin(tx, first_node(id.clone()), &MANAGER.to_string(), plan.clone());
            Ok::<_, Infallible>(())
        };
        self.store.update(&Actor::System, begin).await.unwrap();
        self.start_manager(Clock::system());
        self.machine(MANAGER).start_daemon();
    }

    async fn join(&mut self, node: Node) {
        let [manager, id]: [NodeId; 2] = [MANAGER, node].map(|it| self.machines[&it].id.clone());
        let create = |tx: &mut Transaction| {
            let worker = new_worker(id.clone(), tx.node(&manager).unwrap());
            tx.create(worker);
            Ok::<_, Infallible>(())
        };
        self.store.update(&Actor::System, create).await.unwrap();

        self.machine(node).power_on();
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

async fn download_state(url: &str, key: &str) -> Vec<u8> {
    let settings = Settings { url, region: "", ca_pem: "", host_keys: "", bucket_lookup: "" };
    let key: RecoveryKey = key.parse().unwrap();
    let repository = Repository::open(Storage::new(settings, &[]).unwrap(), &key, SWARM_REPOSITORY);

    let snapshots = repository.snapshots().await.unwrap();
    let newest = snapshots.iter().find(|snapshot| snapshot.has_tag(STATE_TAG)).unwrap();
    repository.dump(&newest.id, STATE_FILE).await.unwrap()
}
