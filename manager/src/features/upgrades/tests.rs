//! The service and the leader's loop, with a real store and simulated nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::model::{Node, NodeId, NodeState, Reachability, Upgrade};
use proto::upgrade::command::Kind;
use proto::upgrade::upgrades_server::Upgrades as _;
use proto::upgrade::*;
use raft_store::{Actor, Leadership, Store, Term};
use release::Digest;
use release::fixtures::{self, INDEX, KEY, OTHER_KEY, SIGNATURE};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};

use super::link::Transport;
use super::order::{self, Next};
use super::{Link, Upgrades, plan};
use crate::fixtures::{cluster, manager, node, node_id, put, remove, store};
use crate::infra::audit::Audit;
use crate::infra::operation::repetition;
use crate::infra::reconcile::LeaderContext;

/// It needs two pieces.
static PACKAGE: &[u8] = &fixtures::PACKAGE;

struct Machine {
    version: &'static str,
    architecture: &'static str,
    /// `None` for a node that falls silent when it switches.
    result: Option<Phase>,
    received: Vec<u8>,
    installed_sha256: String,
    verify_error: &'static str,
    /// The keys with which it was last told to verify a signature.
    trusted_keys: Vec<String>,
}

#[derive(Default)]
struct Fleet {
    machines: Mutex<HashMap<NodeId, Machine>>,
    /// The nodes that were told to install, in order.
    switched: Mutex<Vec<NodeId>>,
}

#[compile_once::async_trait]
impl Transport for Fleet {
    async fn send(&self, node: &NodeId, command: Kind) -> Result<Reply, Status> {
        let mut machines = self.machines.lock();
        let machine = machines.get_mut(node).unwrap();
        let mut reply = Reply::default();

        match command {
            Kind::Describe(_) => {
                reply.installation = Some(Installation {
                    format: "deb".into(),
                    architecture: machine.architecture.into(),
                    version: machine.version.into(),
                    installed_sha256: machine.installed_sha256.clone(),
                    received_sha256: Digest::of(&machine.received).to_string(),
                });
            }
            Kind::Write(piece) => {
                machine.received.truncate(piece.offset as usize);
                machine.received.extend_from_slice(&piece.data);
            }
            Kind::Read(offset) => {
                let rest = &machine.received[offset as usize..];
                reply.data = rest[..rest.len().min(Piece::MAX_BYTES)].to_vec().into();
            }
            Kind::Verify(file) => {
                machine.trusted_keys = file.proof.unwrap_or_default().trusted_keys;
                assert!(machine.received == PACKAGE);
                reply.error = machine.verify_error.into();
            }
            Kind::Install(job) => {
                self.switched.lock().push(node.clone());
                let phase = machine.result.ok_or_else(|| Status::unavailable("silent"))?;
                if phase == Phase::Upgraded {
                    machine.installed_sha256 = job.package.unwrap().sha256;
                }
                reply.job = Some(Job { phase: phase.into(), ..Job::default() });
            }
            Kind::Discard(_) => machine.received.clear(),
            Kind::CheckHealth(_) => unreachable!("only a supervisor asks that"),
        }
        Ok(reply)
    }
}

/// The leader `host1`, the follower `host2`, and the workers `host3` and `host4`.
struct Swarm {
    store: Store,
    fleet: Arc<Fleet>,
    api: Upgrades,
}

/// The store in memory has its own id for the leader.
fn id(number: u8) -> NodeId {
    if number == 1 { "memory".into() } else { node_id(number) }
}

/// A request that the guard has let through.
fn admitted<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(Actor::System);
    request
}

fn start_request(index: &str, signature: &str) -> Request<StartRequest> {
    let timing = Some(Timing { timeout_seconds: 60, monitor_seconds: 1 });
    admitted(StartRequest { index: index.into(), timing, signature: signature.into() })
}

impl Swarm {
    async fn new() -> Self {
        let store = store().await;
        put(&store, [Node { id: id(1), ..manager(1, "a:1") }, manager(2, "b:1"), node(3), node(4)]).await;
        store.membership().add(id(2), "b:1".into()).await.unwrap();

        let machine = || Machine {
            version: "0.4.0",
            architecture: "x86_64",
            result: Some(Phase::Upgraded),
            received: Vec::new(),
            installed_sha256: String::new(),
            verify_error: "",
            trusted_keys: Vec::new(),
        };
        let fleet = Arc::<Fleet>::default();
        fleet.machines.lock().extend((1..=4).map(|number| (id(number), machine())));

        let (audit, _) = Audit::new(store.clone(), id(1));
        let api = Upgrades { store: store.clone(), link: Link(fleet.clone()), audit };
        Self { store, fleet, api }
    }

    fn change(&self, number: u8, change: impl FnOnce(&mut Machine)) {
        change(self.fleet.machines.lock().get_mut(&id(number)).unwrap());
    }

    async fn change_node(&self, number: u8, change: impl FnOnce(&mut Node)) {
        let mut node = Node::clone(self.store.view().node(&id(number)).unwrap());
        change(&mut node);
        put(&self.store, [node]).await;
    }

    async fn plan(&self) -> Result<PlanResponse, Status> {
        let request = PlanRequest { index: INDEX.into(), signature: SIGNATURE.into() };
        Ok(self.api.plan(Request::new(request)).await?.into_inner())
    }

    async fn add_key(&self, key: &str) -> Result<(), Status> {
        self.api.add_key(admitted(KeyRequest { key: key.into() })).await.map(drop)
    }

    async fn remove_key(&self, key: &str) -> Result<(), Status> {
        self.api.remove_key(admitted(KeyRequest { key: key.into() })).await.map(drop)
    }

    /// Returns the number of uploads.
    async fn start(&self) -> usize {
        let mut sources = self.plan().await.unwrap().sources;
        sources.retain(|source| source.needs_upload);
        for source in &sources {
            let piece = Some(Piece { offset: 0, data: PACKAGE.into() });
            self.api
                .upload(Request::new(UploadRequest { node_id: source.node_id.clone(), piece }))
                .await
                .unwrap();
        }

        self.api.start(start_request(INDEX, SIGNATURE)).await.unwrap();
        sources.len()
    }

    /// Lets a newly elected leader work for so many minutes of the paused clock.
    async fn lead(&self, minutes: u64) -> Arc<Upgrade> {
        let store = self.store.clone();
        let term = Term(store.leadership().borrow().leading.unwrap().0 + 1);
        store.set_leadership(Leadership { leading: Some(term), leader: Some(1) });

        let context =
            LeaderContext { clock: store.clock(), store, term, term_ended: CancellationToken::new() };
        let leading = super::run(context, self.api.link.clone());
        tokio::time::timeout(Duration::from_mins(minutes), leading).await.unwrap_err();
        self.store.view().upgrade().unwrap().clone()
    }

    fn take_switched(&self) -> Vec<NodeId> {
        let mut switched = std::mem::take(&mut *self.fleet.switched.lock());
        switched.dedup();
        switched
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_goes_last_and_its_successor_finishes() {
    let swarm = Swarm::new().await;
    swarm.change(1, |leader| leader.result = None);
    assert_eq!(swarm.start().await, 1);
    assert_eq!(swarm.lead(5).await.switching().unwrap().hostname, "host1");
    assert!(swarm.plan().await.unwrap_err().message().contains("is running"));

    swarm.change(1, |leader| leader.result = Some(Phase::Upgraded));
    assert_eq!(swarm.lead(1).await.state, State::Complete);
    assert_eq!(swarm.take_switched(), [3, 4, 2, 1].map(id));
    assert!(swarm.plan().await.unwrap().sources.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_failure_stops_the_upgrade_and_the_next_run_continues() {
    repetition::exempt_this_test();
    let swarm = Swarm::new().await;
    swarm.change(2, |machine| machine.verify_error = "the disk is full");
    swarm.start().await;
    assert_eq!(swarm.lead(1).await.error, "host2: the disk is full; no node was changed");
    assert!(swarm.take_switched().is_empty());

    swarm.change(2, |machine| machine.verify_error = "");
    swarm.change(4, |machine| machine.result = Some(Phase::RolledBack));
    assert_eq!(swarm.start().await, 0);
    assert!(swarm.lead(1).await.error.contains("rolled back"));
    assert_eq!(swarm.take_switched(), [3, 4].map(id));

    swarm.change(4, |machine| machine.result = None);
    swarm.start().await;
    let stopped = swarm.lead(15).await;
    assert_eq!((stopped.state, stopped.switching()), (State::Stopped, None));
    assert_eq!(swarm.take_switched(), [id(4)]);
}

#[tokio::test(start_paused = true)]
async fn cancelling_waits_for_the_switching_node() {
    let swarm = Swarm::new().await;
    swarm.change(3, |machine| machine.result = Some(Phase::Installing));
    swarm.start().await;
    swarm.lead(1).await;

    swarm.api.cancel(admitted(Empty {})).await.unwrap();
    assert!(swarm.lead(1).await.switching().is_some());

    swarm.change(3, |machine| machine.result = Some(Phase::Upgraded));
    assert_eq!(swarm.lead(1).await.state, State::Cancelled);
    assert_eq!(swarm.take_switched(), [id(3)]);
    swarm.change(4, |machine| assert!(machine.received.is_empty()));
}

#[tokio::test(start_paused = true)]
async fn nodes_join_leave_and_change_roles_meanwhile() {
    let swarm = Swarm::new().await;
    swarm.start().await;
    swarm.store.membership().add(id(3), "c:1".into()).await.unwrap();
    remove(&swarm.store, &id(2)).await;
    put(&swarm.store, [node(5)]).await;

    let upgrade = swarm.lead(1).await;
    assert_eq!(swarm.take_switched(), [4, 3, 1].map(id));
    assert_eq!(Vec::from_iter(upgrade.steps_in(StepState::Skipped).map(Step::node)), [id(5)]);
}

#[tokio::test(start_paused = true)]
async fn no_node_switches_that_the_swarm_cannot_spare() {
    let swarm = Swarm::new().await;
    swarm.start().await;
    swarm.change_node(2, |node| node.status.state = NodeState::Down).await;
    let upgrade = swarm.lead(2).await;
    assert_eq!(upgrade.error, "node host2 is not ready");

    swarm.change_node(2, |node| node.status.state = NodeState::Ready).await;
    let mut members = swarm.store.membership().members();
    assert!(matches!(order::next(&upgrade, &swarm.store.view(), &members), Next::Switch(_)));

    members[1].reachability = Reachability::Unreachable;
    assert!(matches!(order::next(&upgrade, &swarm.store.view(), &members), Next::Wait { .. }));
    assert!(plan::check_managers(&swarm.store.view(), &members).is_err());

    let obstacle = |members: &[_]| order::obstacle(&upgrade, &swarm.store.view(), members).unwrap();
    assert!(obstacle(&members).starts_with("manager host2 is unreachable"));
    assert_eq!(obstacle(&members[1..]), "this manager reaches no leader");
}

#[tokio::test(start_paused = true)]
async fn the_status_names_a_switching_node_that_is_cut_off() {
    let swarm = Swarm::new().await;
    swarm.change(3, |machine| machine.result = None);
    swarm.start().await;
    swarm.lead(1).await;

    let reasons = async || {
        let upgrade = swarm.api.get(Request::new(Empty {})).await.unwrap().into_inner().upgrade.unwrap();
        String::from_iter(upgrade.steps.into_iter().map(|step| step.reason))
    };
    assert_eq!(reasons().await, "");

    swarm.change_node(3, |node| node.status.state = NodeState::Down).await;
    assert_eq!(reasons().await, "node host3 is unreachable");
}

#[tokio::test]
async fn the_plan_says_why_it_skips_a_node_or_refuses() {
    let swarm = Swarm::new().await;
    let outdate = |node: &mut Node| node.description.as_mut().unwrap().engine.version = "0.2.0".into();
    swarm.change_node(3, outdate).await;
    swarm.change_node(4, |node| node.status.state = NodeState::Down).await;

    let steps = swarm.plan().await.unwrap().steps;
    assert!(steps[0].reason.contains("node add") && steps[1].reason.contains("not ready"), "{steps:?}");

    swarm.change_node(4, |node| node.status.mark_as_left()).await;
    assert!(swarm.plan().await.unwrap().steps[1].reason.contains("node rm"));

    let refusal = async || swarm.plan().await.unwrap_err().message().to_owned();
    swarm.change(2, |machine| machine.architecture = "aarch64");
    assert!(refusal().await.contains("host2 needs swarmd-0.5.0-linux-arm64.deb"));
    swarm.change(2, |machine| machine.version = "0.10.0");
    assert!(refusal().await.contains("to downgrade"));
    swarm.change_node(2, outdate).await;
    assert!(refusal().await.contains("node add"));
}

#[tokio::test(start_paused = true)]
async fn a_swarm_with_keys_starts_only_what_one_of_them_has_signed() {
    let swarm = Swarm::new().await;
    put(&swarm.store, [cluster()]).await;
    (1..=4).for_each(|number| swarm.change(number, |machine| machine.received = PACKAGE.into()));
    let refusal = async |request| swarm.api.start(request).await.unwrap_err().message().to_owned();

    swarm.add_key(OTHER_KEY).await.unwrap();
    assert!(swarm.plan().await.unwrap_err().message().contains("release-key add"));
    assert!(refusal(start_request(INDEX, SIGNATURE)).await.contains("not trusted"));

    swarm.add_key(KEY).await.unwrap();
    let changed = format!("{INDEX}{}  install.sh\n", Digest::of(b""));
    assert!(refusal(start_request(&changed, SIGNATURE)).await.contains("it was changed"));
    assert!(refusal(start_request(INDEX, "")).await.contains("no signature"));
    assert!(swarm.store.view().upgrade().is_none());

    swarm.start().await;
    assert_eq!(swarm.lead(1).await.state, State::Complete);
    swarm.change(3, |machine| assert_eq!(machine.trusted_keys, [OTHER_KEY, KEY]));
}

#[tokio::test]
async fn keys_are_added_once_and_the_last_one_stays() {
    let swarm = Swarm::new().await;
    put(&swarm.store, [cluster()]).await;
    for key in [KEY, fixtures::KEY_FILE, OTHER_KEY] {
        swarm.add_key(key).await.unwrap();
    }
    assert!(swarm.add_key("nonsense").await.unwrap_err().message().contains("not a public key"));

    let id = KEY.parse::<release::Key>().unwrap().id().to_string();
    swarm.remove_key(&id).await.unwrap();
    assert!(swarm.remove_key(KEY).await.unwrap_err().message().contains("no such key"));
    assert!(swarm.remove_key(OTHER_KEY).await.unwrap_err().message().contains("add another key first"));

    assert_eq!(swarm.api.list_keys(Request::new(Empty {})).await.unwrap().into_inner().keys, [OTHER_KEY]);
}
