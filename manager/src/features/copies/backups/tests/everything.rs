//! A backup of everything saves each kind of data, or says that it has not.

use std::sync::Arc;

use proto::capabilities::{self, Capabilities, Capability};
use proto::model::*;
use proto::volume::{InventoryItem, Report};
use raft_store::{Store, Transaction};

use super::trial;
use crate::features::copies::backups::fixtures::{backup, day, target};
use crate::features::copies::backups::restore_plan::{self, Order};
use crate::features::copies::backups::{records, remainder, restoring, saving};
use crate::features::copies::inventory::survey::Survey;
use crate::features::copies::operations::lifecycle;
use crate::features::copies::standbys::settings;
use crate::features::copies::state::{destination, group};
use crate::fixtures::{in_state, node, node_id, put, service, store, task, task_id};
use crate::rules::volumes::holds;

fn capable(number: u8) -> Node {
    let mut node = node(number);
    let labels = [
        (capabilities::LABEL.into(), Capabilities::OWN.to_string()),
        (LOCAL_PLUGINS_LABEL.into(), "persist".into()),
    ];
    node.description.as_mut().unwrap().engine.labels = labels.into();
    node
}

fn mount(source: &str, driver: &str, affinity: &str) -> Mount {
    let options = VolumeOptions {
        labels: [(AFFINITY_LABEL.into(), affinity.into())].into(),
        driver: Some(Driver { name: driver.into(), ..Driver::default() }),
        ..VolumeOptions::default()
    };
    let kind = if source.starts_with('/') { MountType::Bind } else { MountType::Volume };
    Mount {
        kind,
        source: source.into(),
        target: format!("/data/{source}"),
        volume: Some(options),
        ..Mount::default()
    }
}

/// A global service runs on two nodes, with these mounts.
async fn swarm(mounts: Vec<Mount>) -> Store {
    let store = store().await;
    let mut agent = service(1, &[]);
    let spec = Arc::make_mut(&mut agent.spec);
    spec.mode = Mode::Global;
    Arc::make_mut(&mut spec.task).container.mounts = mounts;

    let tasks = [1, 2].map(|number| {
        let mut task =
            Task { slot: Slot(0), ..in_state(task(number, &agent, number, &[]), TaskState::Running) };
        let kept_data =
            vec![KeptData::UnnamedVolume("/state".into()), KeptData::HostPath("/srv/spool".into())];
        task.status.container = Some(ContainerStatus { kept_data, ..ContainerStatus::default() });
        task
    });
    put(&store, [1, 2, 3].map(capable)).await;
    put(&store, [target()]).await;
    put(&store, [agent]).await;
    put(&store, tasks).await;
    store
}

fn item(name: &str) -> InventoryItem {
    InventoryItem { name: name.into(), ..InventoryItem::default() }
}

fn survey(first: Vec<InventoryItem>, second: Vec<InventoryItem>) -> Survey {
    let report = |inventory| Report { inventory, ..Report::default() };
    Survey {
        reports: [(node_id(1), report(first)), (node_id(2), report(second))].into(),
        ..Survey::default()
    }
}

/// Lets all operations of a new backup succeed.
fn back_up(tx: &mut Transaction, scope: BackupScope, survey: &Survey) -> Backup {
    let id = BackupId::from_random(rand::random());
    saving::start(tx, saving::draft(id.clone(), scope, "", day(9))).unwrap();
    remainder::add(tx, &id, survey);

    let started = Backup::clone(tx.backups().get(&id).unwrap());
    remainder::add(tx, &id, survey);
    assert_eq!(tx.backups().get(&id).unwrap().parts, started.parts, "a repeated attempt adds nothing");

    for operation in started.parts.iter().filter_map(|part| part.operation.as_ref()) {
        lifecycle::end(tx, operation, OperationState::Done, "");
    }
    records::edit(tx, &id, |it| {
        it.state = BackupState::Finished;
        for part in it.parts.iter_mut().filter(|part| part.state == PartState::Pending) {
            part.state = backup(1, "A").parts.remove(0).state;
        }
    });
    Backup::clone(tx.backups().get(&id).unwrap())
}

fn saved(backup: &Backup) -> Vec<String> {
    let describe =
        |part: &BackupPart| format!("{} {}", part.volume, part.kind.host_path().unwrap_or_default());
    let mut names = Vec::from_iter(backup.saved().map(|(part, _)| describe(part).trim().to_owned()));
    names.sort();
    names
}

fn exclude(tx: &mut Transaction, name: &str) {
    let wanted = VolumeSettings { is_excluded: Some(true), ..VolumeSettings::default() };
    settings::update(tx, &name.into(), &wanted).unwrap();
}

#[tokio::test]
async fn each_kind_of_data_is_saved_for_each_node() {
    let mounts = [("logs", "", ""), ("/srv/spool", "", ""), ("kept", "persist", ""), ("scratch", "", "none")];
    let store = swarm(mounts.map(|(source, driver, affinity)| mount(source, driver, affinity)).into()).await;
    let of_container = |name: &str| InventoryItem { container: "lone".into(), ..item(name) };
    let first = vec![
        item("logs"),
        item("svc1.0-state-1"),
        item("/srv/spool"),
        item("scratch"),
        item("forgotten"),
        InventoryItem { path: "/mnt/kept".into(), ..item("kept") },
        InventoryItem { unnamed_at: "/var/cache/apt".into(), ..item("svc1.0-apt-2") },
        InventoryItem { task_id: task_id(1).into(), ends_with_task: true, ..item("5f3a") },
        of_container("notes"),
        InventoryItem { path: "/srv/pg".into(), ..of_container("/srv/pg") },
        InventoryItem { path: "/srv/pg/wal".into(), ..of_container("/srv/pg/wal") },
    ];

    let backup = back_up(&mut trial(&store), BackupScope::Everything, &survey(first, vec![item("logs")]));
    let expected = [
        "/srv/pg@host1 /srv/pg",
        "/srv/spool@host1 /srv/spool",
        "5f3a@host1",
        "forgotten@host1",
        "kept@host1 /mnt/kept",
        "logs@host1",
        "logs@host2",
        "notes@host1",
        "svc1.0-state-1@host1",
    ];
    assert_eq!(saved(&backup), expected);
    assert_eq!(backup.status(), BackupStatus::Complete);
    assert_eq!(
        Vec::from_iter(backup.parts.iter().filter_map(BackupPart::omission)),
        ["scratch is left out: it has the affinity none", "svc1.0-apt-2@host1 is left out: it is a cache"]
    );
}

#[tokio::test]
async fn a_narrower_backup_saves_only_its_own_data() {
    let store = swarm(vec![mount("logs", "", "")]).await;
    let survey = survey(vec![item("logs"), item("other")], vec![item("logs")]);

    for (scope, expected) in [
        (BackupScope::Service("svc1".into()), &["logs@host1", "logs@host2"][..]),
        (BackupScope::Volume("logs".into()), &["logs@host1", "logs@host2"]),
        (BackupScope::Volume("other@host1".into()), &["other@host1"]),
    ] {
        assert_eq!(saved(&back_up(&mut trial(&store), scope, &survey)), expected);
    }

    let mistyped = back_up(&mut trial(&store), BackupScope::Volume("ohter@host1".into()), &survey);
    assert_eq!(mistyped.status(), BackupStatus::Failed);
}

#[tokio::test]
async fn data_that_cannot_be_saved_leaves_a_backup_incomplete_until_it_is_excluded() {
    let store = swarm(vec![mount("logs", "", ""), mount("media", "nas", "")]).await;
    let on_server = InventoryItem { container: "lone".into(), is_out_of_reach: true, ..item("films") };
    let survey = survey(vec![item("logs"), on_server, item("big")], vec![item("big")]);

    let mut tx = trial(&store);
    let backup = back_up(&mut tx, BackupScope::Everything, &survey);
    assert_eq!(backup.status(), BackupStatus::Incomplete);
    assert!(backup.is_good(), "it must still expire older backups");
    assert_eq!(Backup::try_from(proto::backup::Backup::from(&backup)).unwrap().parts, backup.parts);

    let gaps = Vec::from_iter(backup.gaps());
    assert!(gaps[0].contains("--exclude media") && gaps[1].contains("--exclude films@host1"), "{gaps:?}");

    for name in ["media", "films@host1", "big"] {
        exclude(&mut tx, name);
    }
    let backup = back_up(&mut tx, BackupScope::Everything, &survey);
    assert_eq!(backup.status(), BackupStatus::Complete);
    assert_eq!(saved(&backup), ["logs@host1"]);
}

#[tokio::test]
async fn a_node_that_is_silent_or_too_old_leaves_a_backup_incomplete() {
    let store = swarm(Vec::new()).await;
    let mut old = node(2);
    let of_old = Capabilities::from_iter(Capabilities::OWN.iter().filter(|it| *it != Capability::SafeData));
    old.description.as_mut().unwrap().engine.labels.insert(capabilities::LABEL.into(), of_old.to_string());
    put(&store, [old]).await;
    let failures = [(node_id(3), "is down".into())].into();
    let survey = Survey { failures, ..survey(Vec::new(), vec![item("notes")]) };

    let gaps = Vec::from_iter(back_up(&mut trial(&store), BackupScope::Everything, &survey).gaps());
    assert!(gaps[0].starts_with("notes@host2") && gaps[1].starts_with("unlisted@host3"), "{gaps:?}");
}

#[tokio::test]
async fn a_restore_returns_each_copy_to_its_node_and_stops_only_the_tasks_there() {
    let store = swarm(vec![mount("logs", "", "")]).await;
    let mut tx = trial(&store);
    let backup = back_up(&mut tx, BackupScope::Everything, &survey(vec![item("logs")], vec![item("logs")]));

    for (name, node, expected) in [
        ("logs", None, "logs@host1 logs@host2"),
        ("logs@host2", None, "logs@host2"),
        ("logs@host2", Some(3), "logs@host3"),
    ] {
        let order =
            Order { scope: BackupScope::Volume(name.into()), node: node.map(node_id), ..Order::default() };
        let plan = restore_plan::plan(&tx, &order, day(9)).unwrap();
        let mut names = Vec::from_iter(plan.steps.iter().map(|step| step.names[0].1.as_str()));
        names.sort_unstable();
        assert_eq!(names.join(" "), expected);
        assert!(plan.replaces_data);
    }

    let name = VolumeName::from("logs@host2");
    restoring::start(&mut tx, &backup, &[(name.clone(), name.clone())], &node_id(2), None).unwrap();
    let users = holds::users(&tx, std::slice::from_ref(&name));
    assert_eq!(Vec::from_iter(users.iter().map(|task| &task.id)), [&task_id(2)]);

    let group = group::of_volume(&tx, &name).unwrap();
    assert!(destination::check(&tx, &group, &capable(3), day(9)).is_err(), "it cannot move");
}

#[tokio::test]
async fn a_record_goes_with_its_data() {
    let store = swarm(Vec::new()).await;
    let mut tx = trial(&store);
    back_up(&mut tx, BackupScope::Everything, &survey(vec![item("notes")], Vec::new()));
    assert!(tx.volumes().get(&"notes@host1".into()).is_some());

    back_up(&mut tx, BackupScope::Everything, &survey(Vec::new(), Vec::new()));
    assert!(tx.volumes().is_empty());
}
