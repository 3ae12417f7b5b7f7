//! Data without a standby or a backup, and the remedy for data on a lost node.

use proto::capabilities::{self, Capabilities};

use super::*;
use crate::features::copies::backups::fixtures::{backup, schedule, target};
use crate::features::copies::remedy;
use crate::fixtures::{node_id, remove};

fn volume(name: &str) -> Volume {
    let mut volume = Volume { owner: Some("shop".into()), ..Volume::new(name.into(), VolumeKind::Named) };
    volume.find_on(&node(1));
    volume
}

fn with_standby(volume: Volume) -> Volume {
    Volume { standby: Some(Box::new(StandbyPolicy { count: 1, ..StandbyPolicy::default() })), ..volume }
}

fn user_of(name: &str) -> Service {
    let mut service = service(1, &[]);
    let spec = Arc::make_mut(&mut service.spec);
    spec.volume_group = vec![name.into()];
    let mount =
        Mount { kind: MountType::Volume, source: name.into(), target: "/data".into(), ..Mount::default() };
    Arc::make_mut(&mut spec.task).container.mounts.push(mount);
    service
}

fn names(store: &Store, code: ProblemCode) -> Vec<String> {
    list::all(&snapshot(store, 0)).into_iter().filter(|it| it.code() == code).map(|it| it.name).collect()
}

#[tokio::test]
async fn data_without_protection_is_a_problem_once_the_swarm_has_a_target_or_a_standby() {
    let store = store().await;
    let mut blank = volume("shop_cache");
    blank.current.as_mut().unwrap().is_blank = true;
    put(&store, [node(1)]).await;
    put(&store, [volume("shop_a"), volume("shop_b"), volume("shop_c"), blank]).await;
    let unprotected = || names(&store, ProblemCode::DataUnprotected).join(" ");

    assert_eq!(unprotected(), "");
    assert_eq!(list::of_unprotected_data(&snapshot(&store, 0)).len(), 3, "the overview mentions these");

    put(&store, [with_standby(volume("shop_c"))]).await;
    assert_eq!(unprotected(), "shop_a shop_b");

    put(&store, [volume("shop_c")]).await;
    put(&store, [target()]).await;
    let remedy = find(&snapshot(&store, 0), ProblemCode::DataUnprotected).remedy();
    for command in ["create --volume shop_a --target offsite", "--standby 1 shop_a", "--exclude shop_a"] {
        assert!(remedy.contains(command), "{remedy}");
    }

    put(&store, [backup(1, "Ab")]).await;
    put(&store, [Volume { is_excluded: true, ..volume("shop_c") }]).await;
    assert_eq!(unprotected(), "shop_b");

    put(&store, [schedule()]).await;
    assert_eq!(unprotected(), "");
}

#[tokio::test]
async fn the_data_of_a_global_service_needs_protection_unless_it_is_blank_a_cache_or_disposable() {
    for (target_path, affinity, is_blank, is_problem) in [
        ("/data", "", false, true),
        ("/data", "", true, false),
        ("/data", "none", false, false),
        ("/var/cache/nginx", "", false, false),
    ] {
        let store = store().await;
        let options =
            VolumeOptions { labels: [(AFFINITY_LABEL.into(), affinity.into())].into(), ..Default::default() };
        let mut agent = user_of("logs");
        let spec = Arc::make_mut(&mut agent.spec);
        spec.mode = Mode::Global;
        spec.volume_group.clear();
        let mount = &mut Arc::make_mut(&mut spec.task).container.mounts[0];
        mount.target = target_path.into();
        mount.volume = Some(options);

        let mut running = Task { slot: Slot(0), ..in_state(task(1, &agent, 1, &[]), TaskState::Running) };
        let mounts = MountFacts::new(Vec::from_iter(is_blank.then(|| target_path.into())), Vec::new());
        running.status.container = Some(ContainerStatus { mounts, ..ContainerStatus::default() });
        put(&store, [node(1)]).await;
        put(&store, [target()]).await;
        put(&store, [agent]).await;
        put(&store, [running]).await;

        let found = names(&store, ProblemCode::DataUnprotected);
        assert_eq!(found == ["logs"], is_problem, "{target_path} {affinity} {is_blank}");
    }
}

#[tokio::test]
async fn a_standby_that_has_stayed_with_the_old_volume_is_a_problem_even_with_backups() {
    let store = store().await;
    put(&store, [node(1)]).await;
    put(&store, [target()]).await;
    put(&store, [schedule()]).await;
    put(&store, [with_standby(volume("shop_pgdata"))]).await;
    put(&store, [volume("shop_pgdata16")]).await;
    put(&store, [user_of("shop_pgdata16")]).await;

    let problem = find(&snapshot(&store, 0), ProblemCode::ProtectionLeftBehind);
    assert_eq!(problem.headline(), "volume shop_pgdata16: no standby");
    assert!(problem.remedy().contains("--standby 1 shop_pgdata16"), "{}", problem.remedy());

    put(&store, [with_standby(volume("shop_pgdata16"))]).await;
    assert!(names(&store, ProblemCode::ProtectionLeftBehind).is_empty());
}

#[tokio::test]
async fn the_remedy_for_a_lost_node_begins_with_the_newest_copy_and_ends_with_a_release() {
    let store = store().await;
    let hours_ago = |hours| store.clock().now() - Duration::from_hours(hours);
    let mut spare = node(2);
    spare
        .description
        .as_mut()
        .unwrap()
        .engine
        .labels
        .insert(capabilities::LABEL.into(), Capabilities::OWN.to_string());
    let db = user_of("shop_a");
    put(&store, [down(node(1)), spare]).await;
    put(&store, [target()]).await;
    put(&store, [volume("shop_a")]).await;
    put(&store, [db.clone()]).await;
    put(&store, [unplaced_task(&db)]).await;

    let remedy = || find(&snapshot(&store, 0), ProblemCode::TasksUnplaced).remedy();
    let commands = || Vec::from_iter(remedy().split('"').skip(1).step_by(2).map(String::from));
    let stored = || {
        let view = store.view();
        remedy::for_waiting_task(&view, view.volumes().get(&"shop_a".into()).unwrap())
    };
    let restore = "swarmctl backup restore --volume shop_a --node host2 1";
    let promote = "swarmctl volume promote shop_a";
    let release = "swarmctl volume release shop_a";
    assert_eq!(commands(), [release]);
    assert_eq!(stored(), None);

    put(&store, [Backup { started_at: hours_ago(3), ..backup(1, "A") }]).await;
    assert_eq!(commands(), [restore, release]);
    assert!(remedy().starts_with("Restore backup 1, which is 3h old"), "{}", remedy());
    assert!(stored().unwrap().starts_with("Restore backup 1, which is from "));

    let copy = SideCopy::new("copy".into(), &node(2), CopyPurpose::Standby);
    put(&store, [Volume { side_copies: vec![copy], ..with_standby(volume("shop_a")) }]).await;
    for (hours, expected) in [(1, [promote, restore, release]), (5, [restore, promote, release])] {
        let standby = Standby {
            as_of: Some(hours_ago(hours)),
            volumes: [("shop_a".into(), 1)].into(),
            ..Standby::new("copy".into(), node_id(2), "shop_a".into())
        };
        put(&store, [standby]).await;
        assert_eq!(commands(), expected);
    }

    remove(&store, node_id(1)).await;
    assert_eq!(commands(), [restore, promote, release]);
}
