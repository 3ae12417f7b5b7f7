//! Secrets and configs: the rules that hold whatever two managers do at once, and objects of the largest size.

use std::sync::Arc;

use proto::model::DataReference;
use proto::model::{
    Annotations, Cluster, DataId, DataKind, DataObject, DataSpec, Meta, Sensitive, Service, ServiceId, Task,
    TaskState,
};
use raft_store::backup::Backup;
use raft_store::{Actor, Kind, ObjectId, Store, Transaction, UpdateError, Violation};

use crate::common::{Manager, bounded, create_node, eventually, files, group, objects, set_snapshots};

/// Version `revision` of the config `name`, with the id `<name><revision>`.
fn config(name: &str, revision: u64, data: Vec<u8>) -> DataObject {
    DataObject {
        id: format!("{name}{revision}").into(),
        meta: Meta::default(),
        spec: DataSpec {
            kind: DataKind::Config,
            annotations: Annotations { name: name.into(), ..Annotations::default() },
            data: Arc::new(Sensitive::new(data)),
            is_template: false,
        },
        origin: format!("{name}1").into(),
        revision,
        is_retired: false,
    }
}

fn user(id: &str, version: &str, pinned: bool) -> Service {
    let mut service = objects::service(id, &[]);
    let reference = DataReference {
        is_pinned: pinned,
        ..DataReference::new(DataKind::Config, version.into(), String::new())
    };
    Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).container.data_references.push(reference);
    service
}

async fn write(store: &Store, change: impl Fn(&mut Transaction) + Send + Sync) -> Result<(), Violation> {
    let written = store.update(&Actor::System, |tx| {
        change(tx);
        Ok::<_, ()>(())
    });
    bounded("an update", written).await.map_err(|error| match error {
        UpdateError::Violated(violation) => violation,
        other => panic!("{other:?}"),
    })
}

fn edit(tx: &mut Transaction, id: &str, change: impl FnOnce(&mut DataObject)) {
    let mut version = DataObject::clone(tx.data_objects().get(&id.into()).unwrap());
    change(&mut version);
    tx.update(version);
}

fn replace(tx: &mut Transaction, next: DataObject) {
    edit(tx, &format!("{}{}", next.name(), next.revision - 1), |old| old.is_retired = true);
    tx.create(next);
}

fn missing(version: &str, by: impl Into<ObjectId>) -> Result<(), Violation> {
    Err(Violation::Missing { missing: DataId::from(version).into(), by: by.into() })
}

async fn store_with_site() -> Store {
    let store = Store::in_memory();
    write(&store, |tx| tx.create(config("site", 1, vec![1]))).await.unwrap();
    store
}

#[tokio::test]
async fn a_name_has_one_present_version_of_each_kind() {
    let store = store_with_site().await;
    let twin = write(&store, |tx| tx.create(config("site", 2, vec![2]))).await;
    assert!(matches!(twin, Err(Violation::NameTaken { kind: Kind::DataObject, .. })), "{twin:?}");
    let mut secret = config("site", 7, vec![2]);
    secret.spec.kind = DataKind::Secret;
    write(&store, |tx| tx.create(secret.clone())).await.unwrap();
    write(&store, |tx| replace(tx, config("site", 2, vec![2]))).await.unwrap();
    let view = store.view();
    let ids = |kind| view.data_objects().by_kind(kind).map(|version| version.id.as_str()).collect::<Vec<_>>();
    assert_eq!([ids(DataKind::Secret), ids(DataKind::Config)], [["site7"], ["site2"]]);
    assert_eq!(view.data_objects().retired().map(DataId::as_str).collect::<Vec<_>>(), ["site1"]);
    assert_eq!(view.data_objects().get(&"site1".into()).unwrap().spec.data.expose(), &[1]);
}

#[tokio::test]
async fn data_and_name_never_change() {
    let store = store_with_site().await;
    let immutable = |field| Err(Violation::Immutable { id: DataId::from("site1").into(), field });
    let refused = write(&store, |tx| edit(tx, "site1", |site| site.spec = config("site", 1, vec![2]).spec));
    assert_eq!(refused.await, immutable("data"));
    let refused = write(&store, |tx| edit(tx, "site1", |site| site.spec.annotations.name = "other".into()));
    assert_eq!(refused.await, immutable("name"));
}

#[tokio::test]
async fn no_service_is_left_behind_by_an_update_or_a_removal() {
    let store = store_with_site().await;
    let (web, late) = (ServiceId::from("web"), ServiceId::from("late"));
    write(&store, |tx| tx.create(user("web", "site1", false))).await.unwrap();
    let update = |tx: &mut Transaction| replace(tx, config("site", 2, vec![2]));
    assert_eq!(write(&store, update).await, missing("site1", &web));
    let pin = |tx: &mut Transaction| {
        let meta = tx.service(&web).unwrap().meta;
        tx.update(Service { meta, ..user("web", "site1", true) });
    };
    write(&store, pin).await.unwrap();
    write(&store, update).await.unwrap();
    assert_eq!(write(&store, |tx| tx.create(user("late", "site1", false))).await, missing("site1", &late));
    assert_eq!(write(&store, |tx| tx.create(user("late", "site9", false))).await, missing("site9", &late));
    let removal = write(&store, |tx| edit(tx, "site2", |site| site.is_retired = true));
    assert_eq!(removal.await, missing("site1", &web));
}

#[tokio::test]
async fn a_version_stays_for_a_previous_spec_and_for_a_task_that_has_not_ended() {
    let store = store_with_site().await;
    let used = user("web", "site1", false).spec;
    let task = Task { spec: Arc::clone(&used.task), ..objects::task("task", "web", 1) };
    let web = Service { previous_spec: Some(used), ..objects::service("web", &[]) };
    write(&store, |tx| tx.create(web.clone())).await.unwrap();
    write(&store, |tx| tx.create(task.clone())).await.unwrap();
    let delete = |tx: &mut Transaction| tx.remove(DataId::from("site1"));
    assert_eq!(write(&store, delete).await, missing("site1", &web.id));
    write(&store, |tx| tx.remove(&web.id)).await.unwrap();
    assert_eq!(write(&store, delete).await, missing("site1", &task.id));
    let end = |tx: &mut Transaction| {
        let task = Task::clone(tx.task(&task.id).unwrap());
        tx.update(objects::in_state(task, TaskState::Shutdown));
    };
    write(&store, end).await.unwrap();
    write(&store, delete).await.unwrap();
}

#[tokio::test]
async fn the_policy_is_not_narrowed_under_a_service() {
    let store = Store::in_memory();
    let (mut cluster, mut web) = (objects::cluster(), objects::service("web", &[]));
    cluster.spec.task_policy.allow_privileged = true;
    Arc::make_mut(&mut Arc::make_mut(&mut web.spec).task).container.privileged = true;
    store.bootstrap(vec![cluster.into(), web.into()]).await.unwrap();
    let narrow = |tx: &mut Transaction| {
        let meta = tx.cluster().unwrap().meta;
        tx.update(Cluster { meta, ..objects::cluster() });
    };
    assert!(matches!(write(&store, narrow).await, Err(Violation::Immutable { field: "task_policy", .. })));
}

#[tokio::test]
async fn the_size_of_all_data_is_limited() {
    let store = Store::in_memory();
    let retired = |number| DataObject { is_retired: true, ..config("b", number, vec![0; 2 << 20]) };
    for number in 1..=100 {
        write(&store, |tx| tx.create(retired(number))).await.unwrap();
    }
    let refused = write(&store, |tx| tx.create(config("a", 1, vec![0]))).await.unwrap_err();
    assert!(refused.to_string().contains("at most 200 MiB in all"), "{refused}");
    write(&store, |tx| tx.remove(DataId::from("b1"))).await.unwrap();
    write(&store, |tx| tx.create(config("a", 1, vec![0]))).await.unwrap();
}

#[tokio::test]
async fn new_data_wake_only_the_watches_that_ask_for_them() {
    let store = Store::in_memory();
    let (mut all, mut others) = (store.watch(), store.watch_except_new_data());
    write(&store, |tx| tx.create(config("site", 1, vec![1]))).await.unwrap();
    assert!(all.try_next().unwrap().is_some() && others.try_next().unwrap().is_none());
    write(&store, |tx| replace(tx, config("site", 2, vec![2]))).await.unwrap();
    assert_eq!(others.try_next().unwrap().unwrap().changes.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_configs_pass_through_followers_snapshots_and_backups() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b"]).await;
    let follower = &managers[1].store;
    let large =
        |name: &str, revision| config(name, revision, vec![revision as u8; DataKind::Config.max_bytes()]);
    let create = async |name: &str| write(follower, |tx| tx.create(large(name, 1))).await.unwrap();
    tokio::join!(create("site"), create("b"), create("c"), create("d"), create("e"));
    write(follower, |tx| replace(tx, large("site", 2))).await.unwrap();
    set_snapshots(follower, 1, 0, 0).await;
    eventually("a snapshot", || files(dir.path(), "a", "snapshot-").pop()).await;
    create_node(follower, "later").await;

    let late = Manager::start(dir.path(), "c").await;
    managers[0].store.membership().add("c".into(), late.addr.clone()).await.unwrap();
    bounded("the state", late.store.applied(follower.view().index())).await;
    for (id, revision) in [("site1", 1), ("site2", 2)] {
        assert_eq!(
            late.store.view().data_objects().get(&id.into()).unwrap().spec,
            large("site", revision).spec
        );
    }
    let (mut file, scratch) = (Vec::new(), dir.path().join("scratch"));
    Backup::write(&late.store, "", &mut file).unwrap();
    let restored = Backup::read(&mut &file[..], "", &scratch).unwrap().view();
    assert_eq!(
        restored.data_objects().by_name(DataKind::Config, "site").unwrap().spec,
        large("site", 2).spec
    );
}
