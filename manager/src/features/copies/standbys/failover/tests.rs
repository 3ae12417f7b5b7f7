//! The planner and the service on a real store. The volume is on node 2, and its standby on node 3.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lease::{Cause, Request, Verdict};
use proto::Clock;
use proto::capabilities::{self, Capabilities};
use proto::model::*;
use proto::stats::Problem;
use raft_store::{Actor, Store};

use super::planner::Planner;
use super::service::{Leases, assignments};
use super::status;
use crate::features::copies::standbys::{fence, obstacles, promotion};
use crate::features::copies::state::standbys::groups;
use crate::features::monitoring::problems::{Problems, list};
use crate::fixtures::{self, node_id, put, task_id};
use crate::infra::reconcile::{Reconciler as _, WorkItems};

const MAX_AGE: Duration = Duration::from_mins(5);

struct Swarm {
    store: Store,
    leases: Leases,
}

fn node(number: u8, managers: &[u8]) -> Node {
    let is_manager = managers.contains(&number);
    let mut node =
        if is_manager { fixtures::manager(number, "192.0.2.1:2377") } else { fixtures::node(number) };
    let labels = &mut node.description.as_mut().unwrap().engine.labels;
    labels.insert(capabilities::LABEL.into(), Capabilities::OWN.to_string());
    node
}

fn database(network_mode: NetworkMode) -> Service {
    let mut service = fixtures::service(1, &[]);
    let spec = Arc::make_mut(&mut service.spec);
    spec.volume_group = vec!["db".into()];

    let task = Arc::make_mut(&mut spec.task);
    let mount =
        Mount { kind: MountType::Volume, source: "db".into(), target: "/db".into(), ..Mount::default() };
    task.container.mounts = vec![mount];
    task.network_mode = network_mode;
    service
}

impl Swarm {
    async fn new(managers: &[u8], age: Duration) -> Self {
        let began = tokio::time::Instant::now();
        let wall = SystemTime::now();
        let store = Store::in_memory_with_clock(Clock::new(move || wall + began.elapsed()));
        put(&store, [fixtures::cluster()]).await;
        let nodes = [1, 2, 3].map(|number| node(number, managers));

        let failover = Some(Failover { max_age: MAX_AGE, lease: Failover::DEFAULT_LEASE });
        let mut volume = Volume::new("db".into(), VolumeKind::Named);
        volume.find_on(&nodes[1]);
        volume.standby = Some(Box::new(StandbyPolicy { count: 1, failover, ..StandbyPolicy::default() }));
        volume.side_copies.push(SideCopy::new("copy".into(), &nodes[2], CopyPurpose::Standby));

        let mut standby = Standby::new("copy".into(), node_id(3), volume.id.clone());
        standby.volumes.insert(volume.id.clone(), volume.epoch);
        standby.as_of = Some(store.clock().now() - age);

        let services = [database(NetworkMode::Attached), fixtures::service(2, &[])];
        let tasks = [fixtures::task(1, &services[0], 2, &[]), fixtures::task(2, &services[1], 2, &[])];
        put(&store, nodes).await;
        put(&store, [volume]).await;
        put(&store, [standby]).await;
        put(&store, services).await;
        put(&store, tasks).await;

        let swarm = Self { leases: Leases::new(store.clone()), store };
        swarm.settle().await;
        swarm
    }

    async fn armed(managers: &[u8], age: Duration) -> Self {
        let swarm = Self::new(managers, age).await;
        swarm.ask(Request::Arm { waivers: 0 }).await;
        assert_eq!(swarm.status(), "armed");
        swarm
    }

    async fn settle(&self) {
        for _ in 0..10 {
            let now = self.store.clock().now();
            let actions = Planner.plan(&self.store.view(), &WorkItems::All, now).actions;
            if actions.is_empty() {
                return;
            }
            let applied = self.store.update(&Actor::System, |tx| {
                actions.iter().for_each(|action| Planner.apply(action, now, tx));
                Ok::<_, ()>(())
            });
            applied.await.unwrap();
        }
        panic!("the planner does not come to rest");
    }

    async fn set_state(&self, number: u8, state: NodeState) {
        let mut node = Node::clone(self.store.view().node(&node_id(number)).unwrap());
        node.status.state = state;
        put(&self.store, [node]).await;
        self.settle().await;
    }

    async fn set_availability(&self, number: u8, availability: Availability) {
        let mut node = Node::clone(self.store.view().node(&node_id(number)).unwrap());
        node.spec.availability = availability;
        put(&self.store, [node]).await;
        self.settle().await;
    }

    async fn announce_shutdown(&self) {
        let mut node = Node::clone(self.store.view().node(&node_id(2)).unwrap());
        node.description.as_mut().unwrap().engine.labels.insert(SHUTDOWN_LABEL.into(), "true".into());
        put(&self.store, [node]).await;
        self.settle().await;
    }

    async fn end_task(&self) {
        let mut task = Task::clone(self.store.view().task(&task_id(1)).unwrap());
        task.status.state = TaskState::Shutdown;
        put(&self.store, [task]).await;
        self.settle().await;
    }

    async fn refresh(&self, as_of: SystemTime) {
        put(&self.store, [Standby { as_of: Some(as_of), due_at: None, ..self.standby() }]).await;
        self.settle().await;
    }

    fn standby(&self) -> Standby {
        Standby::clone(self.store.view().standbys().iter().next().unwrap())
    }

    async fn ask(&self, request: Request) -> Verdict {
        self.leases.answer(&node_id(2), &self.lease(), request).await.unwrap().verdict
    }

    fn lease(&self) -> LeaseId {
        self.store.view().leases().iter().next().unwrap().id.clone()
    }

    fn status(&self) -> String {
        let view = self.store.view();
        status::of(&view, &groups::all(&view)[0], self.store.clock().now()).unwrap().to_string()
    }

    fn is_promoting(&self) -> bool {
        promotion::under_way(&self.store.view(), &"db".into()).is_some()
    }
}

#[tokio::test]
async fn a_standby_is_promoted_only_after_its_node_has_waited_out_the_lease() {
    let swarm = Swarm::armed(&[1, 2, 3], Duration::ZERO).await;
    let lease = swarm.lease();
    assert!(swarm.leases.record_expiry(&node_id(3), &lease).await.is_err());

    swarm.set_state(2, NodeState::Down).await;
    assert_eq!(swarm.status(), "failing over");
    assert_eq!(swarm.ask(Request::Disarm(Cause::DaemonStopped)).await, Verdict::Refused);
    assert!(swarm.leases.record_expiry(&node_id(1), &lease).await.is_err());
    assert!(!swarm.is_promoting());

    swarm.leases.record_expiry(&node_id(3), &lease).await.unwrap();
    swarm.settle().await;
    assert!(swarm.is_promoting());

    swarm.set_state(2, NodeState::Ready).await;
    assert_eq!(swarm.ask(Request::Renew).await, Verdict::Refused);
}

#[tokio::test]
async fn a_holder_that_returns_in_time_gets_a_new_lease() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    let old = swarm.lease();
    swarm.set_state(2, NodeState::Down).await;
    swarm.set_state(2, NodeState::Ready).await;

    assert_eq!(swarm.status(), "arming");
    assert!(swarm.leases.record_expiry(&node_id(3), &old).await.is_err());
    assert!(swarm.leases.answer(&node_id(2), &old, Request::Renew).await.is_err());
}

#[tokio::test]
async fn a_shutdown_fails_over_after_a_refresh_that_follows_the_end_of_the_tasks() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    swarm.announce_shutdown().await;
    swarm.refresh(swarm.store.clock().now()).await;
    assert_eq!(swarm.standby().due_at, None);

    swarm.end_task().await;
    assert!(swarm.standby().due_at.is_some());
    assert_eq!(swarm.ask(Request::Renew).await, Verdict::Renewed);

    swarm.refresh(swarm.store.clock().now() + Duration::from_secs(1)).await;
    swarm.leases.record_expiry(&node_id(3), &swarm.lease()).await.unwrap();
    swarm.set_state(2, NodeState::Down).await;
    assert!(swarm.is_promoting());
}

#[tokio::test]
async fn a_shutdown_without_a_last_refresh_blocks_the_failover() {
    for request in [Request::Renew, Request::Disarm(Cause::DaemonStopped)] {
        let swarm = Swarm::armed(&[1], Duration::ZERO).await;
        swarm.announce_shutdown().await;
        swarm.end_task().await;
        swarm.ask(request).await;
        swarm.set_state(2, NodeState::Down).await;

        assert_eq!(
            swarm.status(),
            "blocked: the machine was shut down before the standby had its last writes"
        );
        assert_eq!(swarm.ask(Request::Renew).await, Verdict::Renewed);
    }
}

#[tokio::test]
async fn only_the_holder_renews_and_that_writes_nothing() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    let view = swarm.store.view();

    assert_eq!(swarm.ask(Request::Renew).await, Verdict::Renewed);
    assert!(swarm.leases.answer(&node_id(3), &swarm.lease(), Request::Renew).await.is_err());
    assert_eq!(swarm.store.view().index(), view.index());
    assert_eq!([1, 2, 3].map(|number| assignments(&view, &node_id(number)).len()), [0, 1, 1]);
}

#[tokio::test]
async fn an_old_standby_or_a_waiver_blocks_the_failover_and_leaves_the_lease() {
    for (age, request, reason) in [
        (2 * MAX_AGE, Request::Renew, "and the limit is 5m"),
        (Duration::ZERO, Request::Disarm(Cause::DaemonStopped), "swarmd was stopped on host2"),
    ] {
        let swarm = Swarm::armed(&[1], age).await;
        swarm.ask(request).await;
        swarm.set_state(2, NodeState::Down).await;

        let status = swarm.status();
        assert!(status.starts_with("blocked") && status.ends_with(reason), "{status}");
        assert_eq!(swarm.ask(Request::Renew).await, Verdict::Renewed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_ages_for_as_long_as_the_lost_holder_keeps_its_lease() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    swarm.set_availability(3, Availability::Pause).await;
    swarm.set_state(2, NodeState::Down).await;
    assert_eq!(swarm.ask(Request::Renew).await, Verdict::Renewed);

    tokio::time::advance(Duration::from_hours(6)).await;
    swarm.set_availability(3, Availability::Active).await;

    assert!(
        swarm.status().starts_with("blocked: the old tasks may have written for 6h"),
        "{}",
        swarm.status()
    );
    assert_eq!(swarm.ask(Request::Renew).await, Verdict::Renewed);
}

#[tokio::test(start_paused = true)]
async fn a_standby_ages_until_its_node_has_waited_out_the_lease_and_no_longer() {
    for (before_expiry, after_expiry, is_promoted) in
        [(2 * MAX_AGE, Duration::ZERO, false), (Failover::DEFAULT_LEASE, 2 * MAX_AGE, true)]
    {
        let swarm = Swarm::armed(&[1], Duration::ZERO).await;
        swarm.set_state(2, NodeState::Down).await;

        for time in [before_expiry, after_expiry] {
            tokio::time::advance(time).await;
            swarm.leases.record_expiry(&node_id(3), &swarm.lease()).await.unwrap();
        }
        swarm.settle().await;
        assert_eq!(swarm.is_promoting(), is_promoted, "{}", swarm.status());
    }
}

#[tokio::test]
async fn a_lease_that_outlasts_the_limit_disarms_the_failover() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    let mut volume = Volume::clone(swarm.store.view().volumes().get(&"db".into()).unwrap());
    volume.standby.as_mut().unwrap().failover = Some(Failover { max_age: MAX_AGE, lease: MAX_AGE });
    put(&swarm.store, [volume]).await;
    swarm.settle().await;

    assert!(swarm.status().starts_with("disarmed: every standby would be too old"), "{}", swarm.status());
}

#[tokio::test]
async fn there_is_no_lease_while_the_quorum_depends_on_either_node() {
    for (managers, part) in [(&[3][..], "standby"), (&[1, 3][..], "standby"), (&[2][..], "volume")] {
        let swarm = Swarm::new(managers, Duration::ZERO).await;
        assert!(swarm.status().ends_with(&format!("which has the {part}")), "{}", swarm.status());
        assert!(swarm.store.view().leases().is_empty());
    }

    let swarm = Swarm::armed(&[1, 2, 3], Duration::ZERO).await;
    swarm.set_state(1, NodeState::Down).await;
    assert!(swarm.store.view().leases().is_empty());
}

#[tokio::test]
async fn the_network_of_the_host_ends_the_lease() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    put(&swarm.store, [database(NetworkMode::Host)]).await;
    swarm.settle().await;

    let view = swarm.store.view();
    assert_eq!(swarm.status(), "disarmed: service svc1 uses the host's network, which cannot be fenced");
    assert!(obstacles::check(&view, &groups::all(&view)[0]).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_forced_promotion_waits_out_a_lease_and_orphans_only_the_tasks_of_its_volumes() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    let term = swarm.store.leadership().borrow().leading.unwrap();
    let start = tokio::time::Instant::now();

    fence::cut_off(&swarm.store, term, &BTreeSet::from(["db".into()]), &node_id(2)).await.unwrap();
    assert!(start.elapsed() > Failover::DEFAULT_LEASE);
    assert_eq!(swarm.ask(Request::Renew).await, Verdict::Refused);

    let view = swarm.store.view();
    let states = [1, 2].map(|number| view.task(&task_id(number)).unwrap().status.state);
    assert_eq!(states, [TaskState::Orphaned, TaskState::Assigned]);
}

#[test]
fn a_lease_covers_the_tasks_that_mount_its_volumes() {
    let mut task = fixtures::task(1, &database(NetworkMode::Attached), 2, &[]);
    task.service_annotations.labels.insert(STACK_LABEL.into(), "shop".into());
    let mounts =
        [(MountType::Volume, "log-{{.Task.Slot}}"), (MountType::Bind, "/srv/db"), (MountType::Bind, "/")];
    let mounts = mounts.map(|(kind, source)| Mount { kind, source: source.into(), ..Mount::default() });
    Arc::make_mut(&mut task.spec).container.mounts.extend(mounts);

    for name in ["db", "log-1", "svc1.1-data-b9979e13", "svc1.1:/srv/db", "shop:/srv", "shop:/srv/db/wal"] {
        assert!(task.uses_any(&[name.into()].into()), "{name}");
    }
    for name in ["log-2", "svc1.10-data-b9979e13", "shop:/srv/db2", "wiki:/srv/db"] {
        assert!(!task.uses_any(&[name.into()].into()), "{name}");
    }
}

#[tokio::test]
async fn no_remedy_advises_a_promotion_during_a_failover() {
    let swarm = Swarm::armed(&[1], Duration::ZERO).await;
    swarm.set_state(2, NodeState::Down).await;

    let snapshot = Problems::new(swarm.store.clone(), Arc::default()).snapshot(Vec::new());
    let remedies = String::from_iter(list::all(&snapshot).iter().map(Problem::remedy));
    assert!(
        remedies.contains("a failover is under way") && !remedies.contains("volume promote"),
        "{remedies}"
    );
}
