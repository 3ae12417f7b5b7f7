mod copies;
mod incidents;
mod protection;
mod remedies;
mod rollouts;

use std::time::{Duration, SystemTime};

use proto::model::*;
use proto::stats::ProblemCode;
use raft_store::Tables;

use super::*;
use crate::fixtures::{cluster, in_state, node, put, service, stack_with, store, task};
use crate::rules::condition::{critical, warning};

const DAY: u64 = 24 * 3600;

/// Two replicas, with these tasks in the first slot. The second slot runs.
async fn condition_after(seconds: u64, history: &[TaskState]) -> String {
    let store = store().await;
    let web = service(1, &[]);
    put(&store, [node(1)]).await;
    put(&store, [web.clone()]).await;
    put(&store, [in_state(task(2, &web, 1, &[]), TaskState::Running)]).await;
    for (number, state) in (10..).zip(history) {
        let mut task = Task { slot: Slot(1), ..in_state(task(number, &web, 1, &[]), *state) };
        task.status.timestamp = store.clock().now();
        task.status.err = if matches!(state, TaskState::Failed | TaskState::Pending) {
            "why".into()
        } else {
            String::new()
        };
        put(&store, [task]).await;
    }
    let condition = services::judge(&snapshot(&store, seconds), &web).condition;
    format!("{:?} {} {}", condition.severity(), condition.state, condition.reason)
}

fn snapshot(store: &Store, seconds_later: u64) -> Snapshot {
    let now = store.clock().now() + Duration::from_secs(seconds_later);
    Snapshot {
        now,
        wall_time: now,
        has_leader: true,
        ..Problems::new(store.clone(), Arc::default()).snapshot(Vec::new())
    }
}

#[tokio::test]
async fn a_service_is_not_healthy_until_a_task_runs() {
    let store = store().await;
    let web = service(1, &[]);
    put(&store, [node(1)]).await;
    put(&store, [web.clone()]).await;

    for (state, is_healthy) in [(TaskState::Starting, false), (TaskState::Running, true)] {
        let mut tasks = [1, 2].map(|number| in_state(task(number, &web, 1, &[]), state));
        for task in &mut tasks {
            task.status.timestamp = store.clock().now();
        }
        put(&store, tasks).await;
        assert_eq!(services::judge(&snapshot(&store, 0), &web).is_healthy(), is_healthy);
    }
}

#[tokio::test]
async fn only_present_trouble_counts_against_a_service() {
    use TaskState::{Assigned, Failed, Pending, Running};
    assert_eq!(condition_after(0, &[Failed, Running]).await, "Healthy healthy ");
    assert_eq!(
        condition_after(0, &[Failed, Failed, Failed, Running]).await,
        "Warning failing why (on node host1)"
    );
    assert_eq!(condition_after(61, &[Failed, Failed, Failed, Running]).await, "Healthy healthy ");
    assert_eq!(condition_after(3600, &[Failed]).await, "Warning failing why (on node host1)");
    assert_eq!(condition_after(0, &[Pending]).await, "Warning degraded why");
    assert_eq!(condition_after(0, &[Assigned]).await, "Changing starting assigned");
    assert_eq!(condition_after(3600, &[Assigned]).await, "Warning degraded assigned");
}

#[tokio::test]
async fn replicas_that_have_each_ended_once_are_in_no_loop() {
    use TaskState::{Assigned, Complete, Failed, Running};
    for (end, successor) in [(Failed, Running), (Complete, Assigned)] {
        let store = store().await;
        let mut web = service(1, &[]);
        Arc::make_mut(&mut web.spec).mode = Mode::Replicated { replicas: 3 };
        put(&store, [node(1)]).await;
        put(&store, [web.clone()]).await;

        for slot in 1..=3 {
            let ended = Task {
                status: TaskStatus::new(end, "", store.clock().now()),
                desired: TaskState::Shutdown,
                ..task(slot, &web, 1, &[])
            };
            let next = Task { slot: ended.slot, ..task(10 + slot, &web, 1, &[]) };
            put(&store, [ended, in_state(next, successor)]).await;
        }
        assert_eq!(listed(&snapshot(&store, 0)), [""; 0], "{end:?}");
    }

    assert!(condition_after(0, &[Complete, Complete, Assigned]).await.starts_with("Warning exiting"));
}

fn updating(service: Service) -> Service {
    let status = UpdateStatus { state: UpdateState::Updating, ..UpdateStatus::default() };
    Service { update_status: Some(Box::new(status)), ..service }
}

/// Stores a volume with data on node 1, and returns a service that needs it.
async fn service_with_volume(store: &Store) -> Service {
    let mut volume = Volume::new("data".into(), VolumeKind::Named);
    volume.find_on(&node(1));
    put(store, [volume.clone()]).await;

    let mut db = service(1, &[]);
    Arc::make_mut(&mut db.spec).volume_group = vec![volume.id];
    db
}

fn unplaced_task(service: &Service) -> Task {
    let mut pending = in_state(task(10, service, 1, &[]), TaskState::Pending);
    pending.status.err = "no suitable node".into();
    Task { node: None, slot: Slot(1), ..pending }
}

#[tokio::test]
async fn an_update_names_the_stalled_disk_that_it_waits_for() {
    let store = store().await;
    put(&store, [node_with(&[NodeCondition::DiskStalled])]).await;
    let db = updating(service_with_volume(&store).await);
    let old = in_state(task(1, &db, 1, &[]), TaskState::Running);
    put(&store, [db.clone()]).await;
    put(&store, [old.clone()]).await;
    assert_eq!(listed(&snapshot(&store, 0)), ["critical disk_stalled"]);

    let successor = Task { desired: TaskState::Ready, ..unplaced_task(&db) };
    put(&store, [successor.clone()]).await;
    let blocked = find(&snapshot(&store, 0), ProblemCode::UpdateBlocked);
    assert_eq!(blocked.cause(), "it waits for node host1, which has a disk that does not answer");

    put(&store, [old, successor].map(|task| Task { desired: TaskState::Shutdown, ..task })).await;
    assert_eq!(listed(&snapshot(&store, 0)), ["critical disk_stalled", "critical update_blocked"]);
}

#[tokio::test]
async fn an_update_whose_new_task_finds_no_node_is_a_problem() {
    let store = store().await;
    let web = updating(service(1, &[]));
    put(&store, [web.clone()]).await;
    let pending = in_state(task(1, &web, 1, &[]), TaskState::Pending);
    put(&store, [Task { node: None, desired: TaskState::Ready, ..pending }]).await;

    let state_after = |seconds| services::judge(&snapshot(&store, seconds), &web).condition.state;
    assert_eq!([0, 3600].map(state_after), ["updating", "update waits"]);
}

/// Each problem must come with a remedy.
fn listed(snapshot: &Snapshot) -> Vec<String> {
    let describe = |problem: Problem| {
        assert!(!problem.remedy().is_empty(), "{problem:?}");
        format!("{} {}", problem.severity().name(), problem.code().name())
    };
    list::all(snapshot).into_iter().map(describe).collect()
}

#[test]
fn the_manual_lists_every_code() {
    let manual = include_str!("../../../../../docs/operate/problems.md");
    for code in (1..).map_while(|number| ProblemCode::try_from(number).ok()) {
        assert!(manual.contains(&format!("`{}`", code.name())), "{code:?}");
    }
}

fn node_with(conditions: &[NodeCondition]) -> Node {
    let mut worn = node(1);
    worn.description.get_or_insert_default().set_conditions(conditions.iter().copied().collect());
    worn
}

fn down(mut node: Node) -> Node {
    node.status.state = NodeState::Down;
    node
}

fn find(snapshot: &Snapshot, code: ProblemCode) -> Problem {
    list::all(snapshot).into_iter().find(|problem| problem.code() == code).unwrap()
}

#[tokio::test]
async fn each_condition_of_a_node_is_listed_until_the_node_is_down() {
    let store = store().await;
    for condition in NodeCondition::ALL {
        let name = condition.name();
        let is_critical = matches!(name, "disk_stalled" | "disk_errors" | "disk_full");
        let severity = if is_critical { "critical" } else { "warning" };

        put(&store, [node_with(&[condition])]).await;
        assert_eq!(listed(&snapshot(&store, 0)), [format!("{severity} {name}")]);
    }

    put(&store, [down(node_with(&NodeCondition::ALL))]).await;
    assert_eq!(listed(&snapshot(&store, 0)), ["critical node_down"]);
}

#[tokio::test]
async fn a_manager_lists_its_full_disk_without_a_report() {
    let store = store().await;
    put(&store, [node_with(&[NodeCondition::LowDiskSpace]), node(2)]).await;

    let full = Snapshot {
        own_node: Some(node(1).id),
        store_condition: Some(NodeCondition::DiskFull),
        ..snapshot(&store, 0)
    };
    assert_eq!(listed(&full), ["critical disk_full"]);
}

#[tokio::test]
async fn a_manager_without_a_leader_says_so() {
    assert_eq!(
        listed(&Snapshot { has_leader: false, ..snapshot(&store().await, 0) }),
        ["critical no_leader"]
    );
}

#[tokio::test]
async fn a_failed_job_stays_listed_during_its_next_run() {
    let store = store().await;
    let failed = JobStatus { state: JobState::Failed, message: "exit 3".into(), ..JobStatus::default() };
    let mut job = service(1, &[]);
    Arc::make_mut(&mut job.spec).mode = Mode::GlobalJob;

    for status in [failed.next_run(store.clock().now()), failed] {
        put(&store, [Service { job_status: Some(Box::new(status)), ..job.clone() }]).await;
        assert_eq!(listed(&snapshot(&store, 0)), ["warning job_failed"]);
    }
    assert!(find(&snapshot(&store, 0), ProblemCode::JobFailed).remedy().contains("update --force svc1"));
}

#[tokio::test]
async fn an_automatic_rollback_is_listed_for_an_hour() {
    let view = store().await.view();
    let start = SystemTime::UNIX_EPOCH;
    let is_listed = |is_automatic_rollback, seconds| {
        let state = UpdateState::RollbackCompleted;
        let status = UpdateStatus {
            state,
            completed_at: Some(start),
            is_automatic_rollback,
            ..UpdateStatus::default()
        };
        let web = Service { update_status: Some(Box::new(status)), ..service(1, &[]) };
        services::recent_rollback(&view, &web, start + Duration::from_secs(seconds)).is_some()
    };

    assert!(is_listed(true, 3599));
    assert!(!is_listed(true, 3600));
    assert!(!is_listed(false, 0));
}

#[tokio::test]
async fn another_copy_of_a_named_volume_is_left_behind() {
    let store = store().await;
    let mut volume = Volume::new("shop_data".into(), VolumeKind::Named);
    volume.find_on(&node(1));
    put(&store, [node(1), node(2)]).await;
    put(&store, [volume.clone()]).await;
    assert_eq!(listed(&snapshot(&store, 0)), [""; 0]);

    volume.former.push(VolumeCopy { has_data: true, ..VolumeCopy::on(&node(2)) });
    put(&store, [volume]).await;
    assert_eq!(listed(&snapshot(&store, 0)), ["warning data_left_behind"]);
}

#[tokio::test]
async fn no_remedy_deletes_a_copy_while_the_current_one_may_be_lost() {
    let store = store().await;
    let mut volume = Volume::new("shop_data".into(), VolumeKind::Named);
    volume.find_on(&node(2));
    volume.find_on(&node(1));
    put(&store, [node(1), node(2)]).await;
    put(&store, [volume]).await;
    let offers_deletion =
        || find(&snapshot(&store, 0), ProblemCode::DataLeftBehind).remedy().contains("--discard");
    assert!(offers_deletion());

    let mut down = node(1);
    down.status.state = NodeState::Down;
    for doubtful in [down, Node { owes_inventory: true, description: None, ..node(1) }] {
        put(&store, [doubtful]).await;
        assert!(!offers_deletion());
    }
}

#[tokio::test]
async fn an_unnamed_volume_is_left_behind_unless_it_is_a_cache() {
    for (path, problems) in [
        ("/var/cache/nginx", 0),
        ("/root/.cache", 0),
        ("/var/lib/postgresql/data", 1),
        ("/runner", 1),
        ("/srv/geocache", 1),
    ] {
        let mount = SlotMount { service: "svc1".into(), slot: Slot(1), path: path.into() };
        let mut volume = Volume::new(mount.volume_name(), VolumeKind::Unnamed(mount));
        volume.find_on(&node(1));
        volume.find_on(&node(2));

        let store = store().await;
        put(&store, [node(1), node(2)]).await;
        put(&store, [service(1, &[])]).await;
        put(&store, [volume]).await;
        assert_eq!(listed(&snapshot(&store, 0)), vec!["warning data_left_behind"; problems], "{path}");
    }
}

#[tokio::test]
async fn certificates_are_listed_before_they_expire() {
    let store = store().await;
    let now = store.clock().now();
    let signers = identity::Signers::anonymous(proto::Clock::system());
    let mut worker = node(1);
    let issued =
        crate::manager_certificate::new_identity(&store.view(), worker.id.clone(), &signers, now).await;
    let (identity, root) = issued.unwrap();
    worker.certificate.chain = identity.certificate().pem().into();
    put(&store, [worker]).await;

    assert_eq!(listed(&snapshot(&store, 80 * DAY)), [""; 0]);
    assert_eq!(listed(&snapshot(&store, 82 * DAY)), ["warning node_certificate_expiring"]);
    assert_eq!(listed(&snapshot(&store, 91 * DAY)), ["critical node_certificate_expiring"]);

    let days_before_end = |days| root.expiry().unwrap() - Duration::from_secs(days * DAY);
    assert_eq!(certificates::of_root(&cluster(), days_before_end(31)), None);
    assert!(certificates::of_root(&cluster(), days_before_end(29)).is_some());
}

#[test]
fn a_failed_deploy_includes_only_the_trouble_of_the_service_that_it_blames() {
    let blaming_web = |is_taken_back, deploy| proto::stats::Condition {
        blame: Some(proto::stats::Blame { service_name: "web".into(), is_taken_back }),
        ..deploy
    };
    let failed =
        blaming_web(false, warning(ProblemCode::DeployFailed, "deploy failed", "web: exit 1", "Go back."));
    let taken_back = blaming_web(true, warning(ProblemCode::DeployFailed, "rolled back", "web: exit 1", ""));
    let failing = |reason| critical(ProblemCode::TasksFailing, "failing", reason, "Look.");
    let rolled_back = warning(ProblemCode::UpdateRolledBack, "rolled back", "exit 1", "");

    for (trouble, reason) in
        [("exit 1 (on node host2)", "web: exit 1"), ("exit 2", "web: exit 1; now: exit 2")]
    {
        let merged = critical(ProblemCode::DeployFailed, "deploy failed", reason, "Look. Go back.");
        assert_eq!(stacks::merge(&failed, "web", &failing(trouble)), Some(blaming_web(false, merged)));
    }
    assert_eq!(stacks::merge(&failed, "db", &failing("exit 1")), None);
    assert_eq!(stacks::merge(&taken_back, "web", &failing("exit 1")), None);
    assert_eq!(stacks::merge(&taken_back, "web", &rolled_back), Some(taken_back));
}

#[tokio::test]
async fn the_swarms_time_is_listed_unless_the_managers_own_clock_is_wrong() {
    let store = store().await;
    let time_gap = Some(Duration::from_secs(DAY + 1));
    let ahead = || Snapshot { own_node: Some(node(1).id), time_gap, ..snapshot(&store, 0) };

    put(&store, [node(1)]).await;
    assert!(find(&ahead(), ProblemCode::TimeAhead).cause().contains("24h ahead of the clock of host1"));

    put(&store, [node_with(&[NodeCondition::ClockSkew])]).await;
    assert_eq!(listed(&ahead()), ["warning clock_skew"]);
}

#[tokio::test]
async fn two_nodes_with_one_tunnel_address_are_one_problem() {
    let store = store().await;
    put(&store, [node(1), Node { status: node(1).status, ..node(2) }]).await;
    assert_eq!(listed(&snapshot(&store, 0)), ["warning tunnel_address_shared"]);
}

fn constrained(mut service: Service) -> Service {
    let placement = &mut Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).placement;
    placement.constraints = vec!["node.labels.x==y".into()];
    placement.max_replicas = 1;
    service
}

#[tokio::test]
async fn the_route_of_a_service_that_was_stopped_on_purpose_is_no_problem() {
    let store = store().await;
    let mut wiki = service(1, &[]);
    Arc::make_mut(&mut wiki.spec).routes = vec!["wiki.internal:80".parse().unwrap()];
    put(&store, [wiki.clone()]).await;
    assert_eq!(find(&snapshot(&store, 0), ProblemCode::RouteWithoutTasks).name, "wiki.internal");

    put(&store, [Service { stopped_at: Some(store.clock().now()), ..wiki.clone() }]).await;
    assert_eq!(listed(&snapshot(&store, 0)), [""; 0]);

    Arc::make_mut(&mut wiki.spec).mode = Mode::Replicated { replicas: 0 };
    put(&store, [wiki]).await;
    assert_eq!(listed(&snapshot(&store, 0)), [""; 0]);
}

#[tokio::test]
async fn a_global_service_that_matches_no_node_is_listed_unless_it_is_parked() {
    let store = store().await;
    let mut agent = constrained(service(1, &[]));
    Arc::make_mut(&mut agent.spec).mode = Mode::Global;
    put(&store, [node(1)]).await;
    put(&store, [agent.clone()]).await;

    let problem = find(&snapshot(&store, 0), ProblemCode::TasksUnplaced);
    assert_eq!(problem.cause(), "no node meets its constraints (node.labels.x==y)");

    Arc::make_mut(&mut agent.spec).update.failure_action = FailureAction::Continue;
    put(&store, [agent]).await;
    assert_eq!(listed(&snapshot(&store, 0)), [""; 0]);
}

#[tokio::test]
async fn a_continued_update_is_failing_only_after_a_new_failure() {
    let store = store().await;
    let failed_at = store.clock().now();
    let mut web = updating(service(1, &[]));
    put(&store, [node(1)]).await;
    put(&store, [web.clone()]).await;
    put(
        &store,
        [Task { status: TaskStatus::new(TaskState::Failed, "", failed_at), ..task(1, &web, 1, &[]) }],
    )
    .await;

    let second = Duration::from_secs(1);
    for (started_at, state) in [(failed_at + second, "updating"), (failed_at - second, "failing")] {
        web.update_status.as_mut().unwrap().started_at = Some(started_at);
        assert_eq!(services::judge(&snapshot(&store, 2), &web).condition.state, state);
    }
}

#[tokio::test]
async fn a_recorded_failure_gets_the_node_of_its_task() {
    let store = store().await;
    let web = service(1, &[]);
    let failed = in_state(task(1, &web, 1, &[]), TaskState::Failed);
    put(&store, [node(1)]).await;
    put(&store, [web.clone()]).await;
    put(&store, [failed.clone()]).await;
    let view = store.view();

    assert_eq!(
        cause::of_status(&view, "task1: disk full", Some(&"task1".into())),
        "task1: disk full (on node host1)"
    );
    assert_eq!(cause::of_status(&view, "no node", None), "no node");

    let failure = Failure { service: "web".into(), reason: "disk full".into(), task: Some(failed.id) };
    assert_eq!(cause::of_deploy(&view, &failure), "web: disk full (on node host1)");
}

#[tokio::test]
async fn a_failed_deploy_drops_the_advice_for_a_task_that_runs_now() {
    let reason = "task svc1.1 is pending: run \"swarmctl volume release db\"";
    let failure = Failure { service: "svc1".into(), reason: reason.into(), task: None };

    for (state, has_advice) in [(TaskState::Pending, true), (TaskState::Running, false)] {
        let store = store().await;
        put(&store, [node(1)]).await;
        put(&store, [service(1, &[])]).await;
        put(&store, [in_state(task(1, &service(1, &[]), 1, &[]), state)]).await;
        assert_eq!(cause::of_lasting_failure(&store.view(), &failure).contains("release"), has_advice);
    }
}

#[test]
fn a_failed_deploy_of_a_revision_that_has_run_before_is_left_to_its_services() {
    let now = SystemTime::UNIX_EPOCH;

    for (state, is_listed) in [(RolloutState::Failed, true), (RolloutState::Deployed, false)] {
        let stack = stack_with(Rollout::new(1, RolloutState::Failed, now), state);
        assert_eq!(stacks::judge_rollout(&Tables::default(), &stack, now).is_some(), is_listed);
    }
}
