//! Tasks go back to the nodes of their volumes.

use std::sync::Arc;

use proto::model::*;
use proto::model::{MountType, VolumeOptions};

use crate::simulation::*;
use crate::support::*;

pub fn database(name: &str, replicas: u64) -> Service {
    let mut db = service(name, replicas);
    mount(&mut db, MountType::Volume, "db-{{.Task.Slot}}");
    db
}

fn with_affinity(mut service: Service, affinity: &str) -> Service {
    let labels = [("swarmd.affinity".into(), affinity.into())].into();
    let mounts = &mut task_spec_of(&mut service).container.mounts;
    mounts.last_mut().unwrap().volume = Some(VolumeOptions { labels, ..VolumeOptions::default() });
    service
}

/// The node of each slot.
fn nodes(world: &World, service: &str) -> Vec<Option<NodeId>> {
    world.live(service).iter().map(|task| task.node.clone()).collect()
}

fn placements(world: &World) -> Vec<Option<NodeId>> {
    world.store.view().volumes().iter().map(|volume| volume.node().cloned()).collect()
}

#[tokio::test(start_paused = true)]
async fn each_replica_finds_its_volume_after_updates_scaling_and_removal() {
    let world = World::with_nodes(2).await;
    world.put(database("db", 4)).await;
    world.put(database("backup", 3)).await;
    world.work().await;
    let first = placements(&world);
    assert_eq!((nodes(&world, "db"), nodes(&world, "backup")), (first.clone(), first[..3].to_vec()));
    world.put(node("n3")).await;
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        world.change_spec("db", |spec| spec.update.order = order).await;
        world.force("db").await;
        world.work().await;
        assert_eq!(nodes(&world, "db"), first);
    }
    world.observe(&world.live("db")[0].id, TaskState::Failed).await;
    world.scale("db", 2).await;
    world.work().await;
    assert_eq!(world.live("db").iter().map(|task| task.slot.0).collect::<Vec<_>>(), [1, 2]);
    world.write(|tx| tx.remove(ServiceId::from("db"))).await;
    world.put(database("again", 4)).await;
    world.work().await;
    assert_eq!((nodes(&world, "again"), placements(&world)), (first.clone(), first));
}

/// One replica on n1, and a second node.
async fn on_first_node(service: Service) -> World {
    let world = World::with_nodes(1).await;
    world.put(service).await;
    world.work().await;
    world.put(node("n2")).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_for_the_node_of_its_volume_until_that_is_released() {
    let world = on_first_node(database("db", 1)).await;
    let waits_since_it = async |state: &str| {
        world.work().await;
        let way_back = match state {
            "was removed" => "it returns when that machine joins again; ",
            _ => "it starts when that node is ready and active again; ",
        };
        let expected = format!(
            "no suitable node (volume db-1 is on node n1, which {state}): {way_back}\"swarmctl volume release db-1\" lets the \
             task start elsewhere, with an empty volume"
        );
        assert_eq!(world.live("db")[0].status.err, expected);
    };
    world.change_node("n1", |node| node.spec.availability = Availability::Drain).await;
    waits_since_it("is drained").await;
    world.change_node("n1", |node| node.status.state = NodeState::Down).await;
    waits_since_it("is down").await;
    world.write(|tx| tx.remove(NodeId::from("n1"))).await;
    waits_since_it("was removed").await;
    world.write(|tx| tx.remove(VolumeName::from("db-1"))).await;
    world.work().await;
    assert_eq!((world.running_on("db"), placements(&world)), (vec!["n2".into()], vec![Some("n2".into())]));
}

#[tokio::test(start_paused = true)]
async fn a_task_with_volumes_on_two_nodes_is_told_to_move_one() {
    let world = on_first_node(database("db", 1)).await;
    let mut logs = Volume::new("logs".into(), VolumeKind::Named);
    logs.find_on(&node("n2"));
    world.put(logs).await;

    let mut db = database("db", 1);
    mount(&mut db, MountType::Volume, "logs");
    let db = with_affinity(db, "required");
    world.change_spec("db", |spec| spec.task = db.spec.task.clone()).await;
    world.work().await;

    let reason = &world.live("db")[0].status.err;
    assert!(reason.contains("\"swarmctl volume move logs n1\" brings them together"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_preferred_volume_is_left_only_if_its_node_cannot_run_the_task() {
    let mut db = with_affinity(database("db", 1), "preferred");
    task_spec_of(&mut db).reservations.memory_bytes = 5 << 30;
    let world = on_first_node(db).await;
    world.force("db").await;
    world.work().await;
    assert_eq!(world.running_on("db"), ["n1"], "the new task waits for the memory of the old one");
    world.change_node("n1", |node| node.status.state = NodeState::Down).await;
    world.work().await;
    assert_eq!((world.running_on("db"), placements(&world)), (vec!["n2".into()], vec![Some("n2".into())]));
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_gets_an_affinity_is_placed_where_its_data_are() {
    let mut db = service("db", 1);
    mount(&mut db, MountType::Volume, "data");
    let world = on_first_node(db.clone()).await;
    let required = with_affinity(db, "required");
    world.change_spec("db", |spec| spec.task = required.spec.task.clone()).await;
    world.work().await;
    assert_eq!((world.running_on("db"), placements(&world)), (vec!["n1".into()], vec![Some("n1".into())]));
}

#[tokio::test(start_paused = true)]
async fn replicas_that_require_one_volume_run_on_one_node() {
    let world = World::with_nodes(3).await;
    let mut web = service("web", 3);
    mount(&mut web, MountType::Volume, "shared");
    world.put(with_affinity(web, "required")).await;
    world.work().await;
    assert_eq!(nodes(&world, "web"), vec![placements(&world)[0].clone(); 3]);
}

#[tokio::test(start_paused = true)]
async fn start_first_pauses_if_the_node_of_the_volume_allows_no_second_replica() {
    let mut db = database("db", 1);
    task_spec_of(&mut db).placement.max_replicas = 1;
    spec_of(&mut db).update.order = UpdateOrder::StartFirst;
    let world = on_first_node(db).await;
    world.force("db").await;
    world.work_for(6, |_| None).await;
    let (state, message) = world.update_status("db");
    assert_eq!((state, world.running_on("db")), (UpdateState::Paused, vec!["n1".into()]));
    for part in ["max replicas per node", "volume db-1 is on node n1", "--update-order stop-first"] {
        assert!(message.contains(part), "{message}");
    }
    world.change_spec("db", |spec| spec.update.order = UpdateOrder::StopFirst).await;
    world.work_for(6, |_| None).await;
    assert_eq!((world.live("db")[0].spec.force_update, world.running_on("db")), (1, vec!["n1".into()]));
}

#[tokio::test(start_paused = true)]
async fn a_missing_path_moves_only_a_volume_that_was_never_used() {
    let lacks_path = |task: &Task| LACKS_PATH.filter(|_| is_on(task, "n1"));
    let mut db = database("db", 2);
    mount(&mut db, MountType::Bind, "/srv");
    let world = World::with_nodes(2).await;
    world.put(db.clone()).await;
    world.work_with(lacks_path).await;
    assert_eq!(world.running_on("db"), ["n2", "n2"]);

    Arc::make_mut(&mut db.spec).mode = Mode::Replicated { replicas: 1 };
    let world = on_first_node(db).await;
    world.set_history_limit(0).await;
    world.force("db").await;
    world.work_for(70, lacks_path).await;
    assert_eq!((world.running_on("db").len(), placements(&world)), (1, vec![Some("n1".into())]));
}
