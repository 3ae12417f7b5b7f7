//! What a task has written holds its slot, whatever kind of mount it is in, and a blank mount holds nothing.

use std::sync::Arc;

use manager::features::volumes::Records;
use manager::rules::volumes::{edit, reports};
use proto::model::*;

use crate::support::*;

const TARGET: &str = "/data";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Named,
    NamedByService,
    NamedByNode,
    NamedBySlot,
    OfImage,
    HostPath,
    LocalPlugin,
}

/// The kinds whose files a node looks at.
const FOLDERS: [Kind; 6] =
    [Kind::Named, Kind::NamedByService, Kind::NamedByNode, Kind::NamedBySlot, Kind::OfImage, Kind::HostPath];

/// The point at which tasks write their first file.
#[derive(Clone, Copy, PartialEq)]
enum Writes {
    AtStart,
    AtStop,
    Never,
}

fn all_kinds() -> impl Iterator<Item = Kind> {
    FOLDERS.into_iter().chain([Kind::LocalPlugin])
}

fn with_mount(name: &str, replicas: u64, kind: Kind) -> Service {
    let mut service = service(name, replicas);
    let volume = |source: &str| Mount { kind: MountType::Volume, source: source.into(), ..Mount::default() };
    let mount = match kind {
        Kind::OfImage => return service,
        Kind::Named => volume("db"),
        Kind::NamedByService => volume("{{.Service.Name}}-data"),
        Kind::NamedByNode => volume("data-{{.Node.Hostname}}"),
        Kind::NamedBySlot => volume("db-{{.Task.Slot}}"),
        Kind::HostPath => Mount { source: "/srv/db".into(), ..Mount::default() },
        Kind::LocalPlugin => Mount { volume: Some(with_driver("shelf", &[])), ..volume("db") },
    };
    task_spec_of(&mut service).container.mounts.push(Mount { target: TARGET.into(), ..mount });
    service
}

fn with_driver(name: &str, options: &[(&str, &str)]) -> VolumeOptions {
    let options = options.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    VolumeOptions { driver: Some(Driver { name: name.into(), options }), ..VolumeOptions::default() }
}

fn status(world: &World, task: &Task, state: TaskState, writes: Writes) -> TaskStatus {
    let kept_data = match task.spec.container.mounts.first() {
        None => vec![KeptData::UnnamedVolume(TARGET.into())],
        Some(mount) => Vec::from_iter(mount.host_path().map(|path| KeptData::HostPath(path.into()))),
    };
    let is_blank = writes == Writes::Never || (writes == Writes::AtStop && !state.is_terminal());
    let mounts = MountFacts::new(Vec::from_iter(is_blank.then(|| TARGET.to_owned())), Vec::new());

    let container = ContainerStatus { pid: 1, kept_data, mounts, ..ContainerStatus::default() };
    TaskStatus { container: Some(container), ..TaskStatus::new(state, "", world.now()) }
}

/// Like `World::work`, with nodes that report their tasks' data.
async fn work(world: &World, writes: Writes) {
    for _ in 0..200 {
        let mut is_busy = world.plan_all().await | (world.settle(&Records).await > 0);

        let view = world.store.view();
        for task in view.tasks().iter().filter(|task| task.is_placed()) {
            let node = task.node.as_ref().and_then(|id| view.node(id));
            let state = task.desired.min(TaskState::Shutdown);
            if task.status.state < state && node.is_some_and(|node| node.status.state == NodeState::Ready) {
                let status = status(world, task, state, writes);
                world.write(|tx| reports::record(tx, task, &status)).await;
                world.change_task(&task.id, |task| task.status = status.clone()).await;
                is_busy = true;
            }
        }
        if !is_busy {
            return;
        }
    }
    panic!("the swarm does not come to rest");
}

async fn add_node(world: &World, id: &str) {
    let mut node = capable_node(id);
    node.description.as_mut().unwrap().engine.plugins.push(("Volume".into(), "shelf".into()));
    world.put(node).await;
}

/// The service runs on the first nodes, one replica on each. The node `spare` is empty.
async fn running(service: Service, writes: Writes) -> World {
    let world = World::with_nodes(0).await;
    for number in 1..=service.spec.mode.replicas().unwrap() {
        add_node(&world, &format!("n{number}")).await;
    }
    world.put(service).await;
    work(&world, writes).await;
    add_node(&world, "spare").await;
    world
}

async fn set_state(world: &World, node: &str, state: NodeState) {
    world.change_node(node, |node| node.status.state = state).await;
}

async fn drain(world: &World, node: &str) {
    world.change_node(node, |node| node.spec.availability = Availability::Drain).await;
}

/// Makes the spare node the scheduler's first choice.
async fn crowd_first_node(world: &World) {
    let mut crowd = service("crowd", 3);
    task_spec_of(&mut crowd).placement.constraints.push("node.id==n1".into());
    world.put(crowd).await;
    world.work().await;
}

#[tokio::test(start_paused = true)]
async fn a_slot_returns_to_its_data() {
    for kind in all_kinds() {
        let world = running(with_mount("db", 1, kind), Writes::AtStart).await;
        crowd_first_node(&world).await;
        let returns = async |after: &str| {
            work(&world, Writes::AtStart).await;
            assert_eq!(world.running_on("db"), ["n1"], "{kind:?} after {after}");
        };

        world.force("db").await;
        returns("an update").await;

        world.scale("db", 0).await;
        work(&world, Writes::AtStart).await;
        world.scale("db", 1).await;
        returns("scaling").await;

        world.write(|tx| tx.remove(ServiceId::from("db"))).await;
        work(&world, Writes::AtStart).await;
        world.put(with_mount("db", 1, kind)).await;
        returns("its removal").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_for_the_node_of_its_data_until_that_is_released() {
    for kind in all_kinds() {
        let world = running(with_mount("db", 1, kind), Writes::AtStart).await;
        set_state(&world, "n1", NodeState::Down).await;
        work(&world, Writes::AtStart).await;
        assert!(!world.running_on("db").contains(&"spare".into()), "{kind:?}");

        world.write(|tx| tx.remove(NodeId::from("n1"))).await;
        work(&world, Writes::AtStart).await;
        let name = world.store.view().volumes().iter().next().unwrap().id.clone();
        let reason = world.live("db")[0].status.err.clone();
        assert!(reason.contains("on node n1, which was removed"), "{kind:?}: {reason}");
        assert!(reason.contains(&format!("swarmctl volume release {name}")), "{kind:?}: {reason}");

        world.write(|tx| edit::release(tx, &name).unwrap()).await;
        work(&world, Writes::AtStart).await;
        assert_eq!(world.running_on("db"), ["spare"], "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_without_data_fails_over_and_leaves_nothing_behind() {
    for kind in FOLDERS {
        let world = running(with_mount("db", 1, kind), Writes::Never).await;
        set_state(&world, "n1", NodeState::Down).await;
        work(&world, Writes::Never).await;
        assert_eq!(world.running_on("db"), ["spare"], "{kind:?}");

        set_state(&world, "n1", NodeState::Ready).await;
        world.write(|tx| tx.remove(ServiceId::from("db"))).await;
        work(&world, Writes::Never).await;
        let view = world.store.view();
        assert!(view.volumes().iter().all(|volume| volume.former.is_empty()), "{kind:?}");
        assert_eq!(view.volumes().len(), usize::from(kind == Kind::NamedBySlot), "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn data_that_a_task_writes_when_it_stops_holds_its_successor() {
    for kind in FOLDERS {
        for (writes, nodes) in [(Writes::AtStop, &[][..]), (Writes::Never, &["spare"])] {
            let drained = running(with_mount("db", 1, kind), writes).await;
            drain(&drained, "n1").await;
            work(&drained, writes).await;
            assert_eq!(drained.running_on("db"), nodes, "{kind:?} in a drain");

            let constrained = running(with_mount("db", 1, kind), writes).await;
            let leave = |spec: &mut ServiceSpec| {
                Arc::make_mut(&mut spec.task).placement.constraints.push("node.id!=n1".into());
            };
            constrained.change_spec("db", leave).await;
            work(&constrained, writes).await;
            assert_eq!(constrained.running_on("db"), nodes, "{kind:?} with a new constraint");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_write_during_a_partition_is_kept_as_a_former_copy() {
    for kind in [Kind::Named, Kind::NamedBySlot, Kind::OfImage] {
        let world = running(with_mount("db", 1, kind), Writes::Never).await;
        set_state(&world, "n1", NodeState::Down).await;
        work(&world, Writes::Never).await;

        set_state(&world, "n1", NodeState::Ready).await;
        work(&world, Writes::AtStart).await;
        let view = world.store.view();
        let volume = view.volumes().iter().next().unwrap();
        assert_eq!(Vec::from_iter(volume.former.iter().map(|copy| copy.node.as_str())), ["n1"], "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn data_that_a_restore_has_set_aside_is_no_former_copy() {
    let world = running(with_mount("db", 1, Kind::OfImage), Writes::AtStart).await;
    set_state(&world, "n1", NodeState::Down).await;

    let view = world.store.view();
    let mut volume = Volume::clone(view.volumes().iter().next().unwrap());
    volume.side_copies.push(SideCopy {
        id: "diverged".into(),
        place: volume.current.take().unwrap(),
        purpose: CopyPurpose::Diverged,
        generation: 0,
        taken_at: None,
        expiry: Expiry::Never,
        activation: ActivationState::SetAside,
    });
    volume.find_on(view.node(&"spare".into()).unwrap());
    world.write(|tx| edit::save(tx, volume.clone())).await;
    work(&world, Writes::AtStart).await;

    set_state(&world, "n1", NodeState::Ready).await;
    work(&world, Writes::AtStart).await;
    assert_eq!(world.store.view().volumes().get(&volume.id).unwrap().former, []);
}

#[tokio::test(start_paused = true)]
async fn a_replica_moves_on_only_while_another_runs_on_a_copy_of_that_name() {
    for kind in [Kind::Named, Kind::HostPath, Kind::LocalPlugin] {
        let world = running(with_mount("web", 2, kind), Writes::AtStart).await;
        crowd_first_node(&world).await;
        let nodes = || Vec::from_iter(world.live("web").iter().map(|task| task.node.clone()));
        let before = nodes();
        world.force("web").await;
        work(&world, Writes::AtStart).await;
        assert_eq!(nodes(), before, "{kind:?}");

        set_state(&world, "n1", NodeState::Down).await;
        set_state(&world, "n2", NodeState::Down).await;
        work(&world, Writes::AtStart).await;
        assert!(!world.running_on("web").contains(&"spare".into()), "{kind:?}");

        set_state(&world, "n2", NodeState::Ready).await;
        work(&world, Writes::AtStart).await;
        assert_eq!(world.running_on("web"), ["n2", "spare"], "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_services_go_to_the_data_unless_their_constraints_keep_them_apart() {
    let world = running(with_mount("db", 1, Kind::Named), Writes::AtStart).await;
    let mut apart = with_mount("apart", 1, Kind::Named);
    task_spec_of(&mut apart).placement.constraints.push("node.id==spare".into());
    world.put(with_mount("dump", 1, Kind::Named)).await;
    world.put(apart).await;
    work(&world, Writes::AtStart).await;
    assert_eq!([world.running_on("dump"), world.running_on("apart")], [["n1"], ["spare"]]);

    world.write(|tx| tx.remove(ServiceId::from("db"))).await;
    world.put(with_mount("renamed", 1, Kind::Named)).await;
    work(&world, Writes::AtStart).await;
    assert_eq!(world.running_on("renamed"), ["n1"]);
}

#[tokio::test(start_paused = true)]
async fn disposable_data_holds_nothing() {
    for kind in [Kind::Named, Kind::OfImage, Kind::HostPath] {
        let world = running(with_mount("db", 1, kind), Writes::AtStart).await;
        set_state(&world, "n1", NodeState::Down).await;
        work(&world, Writes::AtStart).await;

        let labels = || [(AFFINITY_LABEL.into(), "none".into())].into();
        world.change_spec("db", |spec| spec.annotations.labels = labels()).await;
        work(&world, Writes::AtStart).await;
        assert_eq!(world.running_on("db"), ["spare"], "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_service_waits_for_the_last_task_of_the_removed_one_on_shared_storage() {
    let on_file_server = |name| {
        let mut service = with_mount(name, 1, Kind::Named);
        let options = with_driver("local", &[("type", "nfs"), ("device", ":/db")]);
        task_spec_of(&mut service).container.mounts[0].volume = Some(options);
        service
    };
    let world = running(on_file_server("db"), Writes::AtStart).await;
    set_state(&world, "n1", NodeState::Down).await;
    world.write(|tx| tx.remove(ServiceId::from("db"))).await;
    world.put(on_file_server("renamed")).await;
    work(&world, Writes::AtStart).await;
    assert!(world.live("renamed")[0].status.err.contains("swarmctl node rm n1"));

    set_state(&world, "n1", NodeState::Ready).await;
    work(&world, Writes::AtStart).await;
    assert_eq!(world.running_on("renamed").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_single_replica_on_shared_storage_never_runs_twice() {
    for (read_only, order, fails_over) in [
        (false, UpdateOrder::StopFirst, false),
        (false, UpdateOrder::StartFirst, true),
        (true, UpdateOrder::StopFirst, true),
    ] {
        let mut db = with_mount("db", 1, Kind::Named);
        spec_of(&mut db).update.order = order;
        let mount = &mut task_spec_of(&mut db).container.mounts[0];
        mount.volume = Some(with_driver("local", &[("type", "nfs"), ("device", ":/db")]));
        mount.read_only = read_only;

        let world = running(db, Writes::AtStart).await;
        set_state(&world, "n1", NodeState::Down).await;
        work(&world, Writes::AtStart).await;
        assert_eq!(world.running_on("db") == ["spare"], fails_over, "{read_only} {order:?}");

        world.write(|tx| tx.remove(NodeId::from("n1"))).await;
        work(&world, Writes::AtStart).await;
        assert_eq!(world.running_on("db"), ["spare"]);
    }
}
