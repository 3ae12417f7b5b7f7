//! Recoveries as pure transactions. The snapshot has the nodes 1 and 2, and a service with two volumes on node 2.

use std::sync::Arc;

use proto::model::*;
use proto::recovery::Purpose;
use raft_store::Transaction;

use super::{begin, hindsight, leftovers, report, restores, succession};
use crate::features::cluster::FirstNode;
use crate::features::copies::backups::fixtures::{backup, bad_backup, day, target};
use crate::features::copies::backups::swarm_state;
use crate::features::copies::operations::reverting;
use crate::features::copies::state::side_copies;
use crate::fixtures::{in_state, node, node_id, service, service_id, store, task};
use crate::infra::nodes::replaced;
use crate::rules::volumes::losses::{self, Losses};
use crate::rules::volumes::{edit, listing};

async fn snapshot() -> Transaction {
    let mut tx = Transaction::trial_on(store().await.view(), day(9));
    let mut with_data = node(2);
    with_data.spec.annotations.labels.insert("disk".into(), "ssd".into());
    tx.create(node(1));
    tx.create(with_data);
    tx.create(target());

    let mut db = service(1, &[]);
    let spec = Arc::make_mut(&mut db.spec);
    Arc::make_mut(&mut spec.task).placement.constraints = vec!["node.labels.disk==ssd".into()];
    for name in ["shop_a", "shop_b"] {
        let mut volume = Volume::new(name.into(), VolumeKind::Named);
        volume.find_on(&node(2));
        tx.create(volume);
        spec.volume_group.push(name.into());
    }
    tx.create(db);
    tx
}

/// The first new machine becomes node 7.
fn recover(tx: &mut Transaction, purpose: Purpose, hostnames: &[&str]) -> Vec<String> {
    let key = tx.backup_targets().by_name("offsite").unwrap().recovery_key.clone();
    let recovery = begin::plan(tx, key.expose(), purpose).unwrap().unwrap();
    let first = FirstNode {
        id: node_id(7),
        availability: Availability::Active,
        raft_id: 7,
        addr: "192.0.2.7:2377".into(),
        certificate: Vec::new(),
    };
    begin::begin(tx, first, "new", Recovery { holds_all_tasks: false, ..recovery });

    for (number, hostname) in (7..).zip(hostnames) {
        let mut machine = node(number);
        machine.description.as_mut().unwrap().hostname = (*hostname).into();
        if number == 7 { tx.update(machine) } else { tx.create(machine) }
    }
    succession::replace_nodes(tx).unwrap()
}

fn plan(tx: &Transaction, volume: &str) -> Result<String, String> {
    let plan = restores::plan(Losses::of(tx).unwrap(), tx.volumes().get(&volume.into()).unwrap())?;
    Ok(format!("backup {} on {}", plan.backup.id, plan.node.name()))
}

fn mounting(number: u8, mount: Mount) -> Service {
    let mut service = service(number, &[]);
    Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).container.mounts = vec![mount];
    service
}

#[tokio::test]
async fn new_machines_succeed_by_name_and_otherwise_take_the_data() {
    for (machines, heir, last_note) in [
        (&["alpha", "HOST2"][..], "HOST2", "alpha takes the place of the lost node host1."),
        (&["alpha"], "alpha", "alpha takes the place of the lost node host2."),
        (&["host1"], "host1", "host1 also gets the labels of the lost node host2."),
    ] {
        let mut tx = snapshot().await;
        tx.create(backup(1, "AB"));

        assert_eq!(recover(&mut tx, Purpose::Recovery, machines).last().unwrap(), last_note);
        assert_eq!(plan(&tx, "shop_a"), Ok(format!("backup 1 on {heir}")));
        assert_eq!(succession::replace_nodes(&mut tx), Ok(Vec::new()));
    }
}

fn with_disk(mut node: Node, disk: &str) -> Node {
    node.description.as_mut().unwrap().engine.labels.insert(DISK_LABEL.into(), disk.into());
    node
}

#[tokio::test]
async fn a_replaced_machine_gets_its_labels_back_once() {
    let mut tx = snapshot().await;
    tx.update(with_disk(Node::clone(tx.node(&node_id(2)).unwrap()), "disk2"));
    recover(&mut tx, Purpose::Recovery, &["host2"]);
    losses::record(&mut tx, None);

    let mut namesake = with_disk(node(2), "wiped");
    assert_eq!(replaced::restore_labels(&mut tx, &mut namesake), None);

    let mut returned = with_disk(node(9), "disk2");
    assert_eq!(replaced::restore_labels(&mut tx, &mut returned).unwrap().id, node_id(2));
    assert_eq!(returned.spec.annotations.labels.get("disk").unwrap(), "ssd");
    assert_eq!(replaced::restore_labels(&mut tx, &mut with_disk(node(10), "disk2")), None);
}

/// The data that node 2 had when it was lost, after a backup has replaced it.
fn last_data_on(node: &Node) -> SideCopy {
    let mut copy = SideCopy::new("last".into(), node, CopyPurpose::Diverged);
    copy.place.has_data = true;
    copy
}

#[tokio::test]
async fn the_copies_of_a_lost_machine_do_not_pass_for_those_of_its_namesake() {
    let mut tx = snapshot().await;
    recover(&mut tx, Purpose::Recovery, &["host2"]);
    let own = SideCopy::new("own".into(), tx.node(&node_id(7)).unwrap(), CopyPurpose::Replaced);
    edit::change(&mut tx, &"shop_a".into(), |volume| {
        volume.side_copies.extend([last_data_on(&node(2)), own]);
    });

    assert_eq!(listing::lost_copies(&tx, tx.volumes().get(&"shop_a".into()).unwrap()), ["last"]);
    let refusal =
        reverting::start(&mut tx, &"last".into(), reverting::Options::default()).unwrap_err().to_string();
    assert!(refusal.starts_with("copy last is on the lost machine host2"), "{refusal}");
}

#[test]
fn the_last_data_of_a_returned_machine_supersedes_its_older_copies() {
    let mut volume = Volume::new("shop_a".into(), VolumeKind::Named);
    let [beside, elsewhere] =
        [2, 3].map(|number| SideCopy::new("old".into(), &node(number), CopyPurpose::Found));
    assert!(!side_copies::is_superseded(&volume, &beside));

    volume.side_copies.push(last_data_on(&node(2)));
    assert!(side_copies::is_superseded(&volume, &beside));
    assert!(!side_copies::is_superseded(&volume, &elsewhere));
}

#[tokio::test]
async fn a_lost_node_cannot_be_removed_while_the_machines_are_awaited() {
    let mut tx = snapshot().await;
    recover(&mut tx, Purpose::Recovery, &["host1"]);
    assert!(losses::check_removal(&tx, &node(2)).is_ok());

    let waiting = Recovery { holds_all_tasks: true, ..Losses::of(&tx).unwrap().recovery.clone() };
    losses::record(&mut tx, Some(waiting));
    assert!(losses::check_removal(&tx, &node(2)).is_err());
    assert!(losses::check_removal(&tx, &node(7)).is_ok());
}

#[tokio::test]
async fn a_constraint_that_no_machine_meets_is_named() {
    let mut tx = snapshot().await;
    let mut slow = Node::clone(tx.node(&node_id(1)).unwrap());
    slow.spec.annotations.labels.insert("disk".into(), "hdd".into());
    tx.update(slow);
    recover(&mut tx, Purpose::Recovery, &["host1"]);

    let report = report::result(Losses::of(&tx).unwrap());
    assert!(report.obstacles[0].contains("service svc1 (node.labels.disk==ssd)"), "{report:?}");
    assert!(report.service_ids.is_empty());
}

#[tokio::test]
async fn a_group_comes_from_its_newest_backup_that_is_whole_and_not_known_to_be_bad() {
    let mut tx = snapshot().await;
    recover(&mut tx, Purpose::Recovery, &["host2"]);
    assert!(plan(&tx, "shop_a").unwrap_err().contains("has no backup"));

    tx.create(bad_backup(3, "AB"));
    assert_eq!(plan(&tx, "shop_a").unwrap(), "backup 3 on host2");

    tx.create(backup(1, "AB"));
    tx.create(backup(2, "ABc"));
    tx.create(backup(4, "Ab"));
    tx.create(Backup { state: BackupState::Removing, ..backup(5, "AB") });
    assert_eq!(plan(&tx, "shop_a").unwrap(), "backup 2 on host2");
}

#[tokio::test]
async fn the_catalog_adds_later_verdicts_before_the_restores_and_later_backups_after_them() {
    let mut tx = snapshot().await;
    tx.create(backup(1, "AB"));
    tx.create(backup(2, "AB"));
    recover(&mut tx, Purpose::Recovery, &["host2"]);
    let catalog = [backup(3, "AB"), bad_backup(2, "AB"), backup(1, "AB")];

    assert!(hindsight::adopt_verdicts(&mut tx, &catalog).concat().starts_with("Backup 2 has failed"));
    assert_eq!(plan(&tx, "shop_a").unwrap(), "backup 1 on host2");

    assert!(hindsight::adopt_later_backups(&mut tx, &catalog).is_some());
    assert_eq!(tx.backups().get(&"3".into()).unwrap().origin, BackupOrigin::Manual);
    assert_eq!(hindsight::adopt_later_backups(&mut tx, &catalog), None);
}

#[tokio::test]
async fn a_surviving_standby_is_kept_and_left_to_the_user() {
    let mut tx = snapshot().await;
    tx.create(backup(1, "AB"));
    recover(&mut tx, Purpose::Recovery, &["host2"]);

    let standby = SideCopy::new("c1".into(), &node(7), CopyPurpose::Standby);
    edit::change(&mut tx, &"shop_b".into(), |volume| volume.side_copies.push(standby));
    leftovers::clear(&mut tx);

    assert!(plan(&tx, "shop_a").unwrap_err().contains("volume revert shop_b c1"));
    assert!(tx.backup_targets().iter().all(|target| target.is_read_only));
}

#[tokio::test]
async fn a_task_waits_for_a_volume_that_only_its_predecessor_has_named() {
    let mut tx = snapshot().await;
    let cache = mounting(2, Mount { kind: MountType::Volume, source: "loose".into(), ..Mount::default() });
    let mut old = in_state(task(1, &cache, 1, &[]), TaskState::Running);
    old.status.container = Some(ContainerStatus::default());
    tx.create(cache.clone());
    tx.create(old);
    recover(&mut tx, Purpose::Recovery, &["host1"]);

    let global = Task { slot: Slot(0), ..in_state(task(2, &cache, 7, &[]), TaskState::Pending) };
    assert!(losses::wait_phrase(&tx, &global).unwrap().contains("loose"));

    edit::release(&mut tx, &"loose".into()).unwrap();
    assert_eq!(losses::wait_phrase(&tx, &global), None);
}

#[tokio::test]
async fn a_rehearsal_has_no_egress_and_mounts_no_file_server() {
    let mut tx = snapshot().await;
    let driver = Driver { name: "local".into(), options: [("device".into(), ":/export".into())].into() };
    let volume = Some(VolumeOptions { driver: Some(driver), ..VolumeOptions::default() });
    tx.create(mounting(2, Mount { kind: MountType::Volume, volume, ..Mount::default() }));
    recover(&mut tx, Purpose::Rehearsal, &["host1"]);

    let [db, files] = [1, 2].map(|number| tx.service(&service_id(number)).unwrap());
    assert!(db.spec.task.egress.is_set() && !db.is_stopped());
    assert!(files.is_stopped());
}

#[test]
fn an_image_is_kept_while_a_state_needs_it() {
    let snapshots = ["image=old", "image=new", "needs=new", "catalog=t1"].map(|tag| restic::Snapshot {
        id: tag.into(),
        time: day(1),
        tags: vec![tag.into()],
    });

    let unneeded = swarm_state::unneeded_images(&snapshots.each_ref());
    assert_eq!(Vec::from_iter(unneeded.iter().map(|snapshot| snapshot.id.as_str())), ["image=old"]);
}
