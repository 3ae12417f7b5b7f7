//! The pure parts of a verification.

use std::sync::Arc;

use proto::backup::verification::Verdict;
use proto::copy::LiveData;
use proto::model::*;
use raft_store::Transaction;

use super::judge::{self, Finding, FindingKind, Observer};
use super::sandbox::{Member, Sandbox};
use super::schedule::VerificationSchedules;
use super::{originals, request};
use crate::features::admission::Check;
use crate::features::copies::backups::fixtures::{backup, day, schedule};
use crate::fixtures::{in_state, node, node_id, put, service, store, task};
use crate::infra::reconcile::{Reconciler as _, WorkItems};
use crate::rules::rights::power_over_node;

async fn swarm() -> Transaction {
    let mut tx = Transaction::trial_on(store().await.view(), day(9));
    tx.create(node(1));
    tx
}

/// Adds a privileged service in its node's network to the stack `shop`. A mount is `SOURCE` or `SOURCE:ro`.
fn deploy(tx: &mut Transaction, number: u8, mounts: &[&str]) {
    let mut service = service(number, &[]);
    let spec = Arc::make_mut(&mut service.spec);
    spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());

    let task = Arc::make_mut(&mut spec.task);
    task.network_mode = NetworkMode::Host;
    task.container.privileged = true;
    task.container.capability_add = vec!["CAP_CHOWN".into(), "CAP_SYS_ADMIN".into()];
    task.container.privileges.get_or_insert_default().apparmor = Some(AppArmorMode::Disabled);
    task.container.oom_score_adj = -500;
    task.container.mounts.extend(mounts.iter().enumerate().map(|(index, text)| Mount {
        kind: if text.starts_with('/') { MountType::Bind } else { MountType::Volume },
        source: text.trim_end_matches(":ro").into(),
        target: format!("/{index}"),
        read_only: text.ends_with(":ro"),
        ..Mount::default()
    }));
    tx.create(service);
}

fn members(tx: &Transaction, backup: &Backup) -> Vec<Member> {
    let parts = Vec::from_iter(&backup.parts);
    Sandbox::plan(tx, backup, Some("shop"), &parts, Some(&node_id(1))).unwrap().members()
}

#[tokio::test]
async fn a_clone_shares_only_files_to_read_with_production() {
    let mut tx = swarm().await;
    deploy(&mut tx, 1, &["shop_a", "shop_other", "/srv/uploads", "/run/app:ro", "/:ro", "/etc/shop:ro"]);
    let clone = members(&tx, &backup(1, "A")).remove(0);

    let task = &clone.spec.task;
    let mounts = Vec::from_iter(task.container.mounts.iter().map(|it| (&*it.target, &*it.source)));
    assert_eq!(mounts, [("/1", ""), ("/5", "/etc/shop"), ("/0", clone.volumes[0].as_str())]);
    assert_eq!(clone.lacks.as_deref(), Some("shop_other"));

    assert_eq!(task.network_mode, NetworkMode::Attached);
    assert!(SandboxId::of_network(&task.networks[0].network).is_some());
    assert!(!task.container.privileged && clone.spec.annotations.stack().is_none());
    assert!(clone.id.is_sandboxed() && !ServiceId::from_random(u128::MAX).is_sandboxed());
}

#[tokio::test]
async fn each_replica_with_data_of_its_own_gets_a_clone() {
    let mut tx = swarm().await;
    deploy(&mut tx, 1, &["shop_{{.Task.Slot}}"]);
    deploy(&mut tx, 2, &[]);
    let mut backup = backup(1, "AB");
    backup.parts[0].volume = "shop_1".into();
    backup.parts[1].volume = "shop_2".into();

    let members = members(&tx, &backup);
    let mut clones = Vec::from_iter(members.iter().map(|it| (it.original.as_str(), it.volumes.len())));
    clones.sort_unstable();
    assert_eq!(clones, [("svc1", 1), ("svc1", 1), ("svc2", 0)]);
}

fn password(id: &str, created_on: u64) -> DataObject {
    let annotations = Annotations { name: "password".into(), ..Annotations::default() };
    DataObject {
        id: id.into(),
        meta: Meta { created_at: day(created_on), ..Meta::default() },
        spec: DataSpec { kind: DataKind::Secret, annotations, data: Arc::default(), is_template: false },
        origin: id.into(),
        revision: 1,
        is_retired: false,
    }
}

#[tokio::test]
async fn a_clone_gets_the_secret_of_its_time_or_else_the_present_one() {
    let mut tx = swarm().await;
    deploy(&mut tx, 1, &["shop_a"]);
    let mut db = Service::clone(tx.services().by_name("svc1").unwrap());
    Arc::make_mut(&mut Arc::make_mut(&mut db.spec).task).container.data_references.push(DataReference {
        kind: DataKind::Secret,
        id: "old".into(),
        name: "password".into(),
        file: String::new(),
        uid: 0,
        gid: 0,
        mode: 0o400,
        is_pinned: false,
    });
    tx.update(db);

    let backup = backup(2, "A");
    let refusal = members(&tx, &backup)[0].start(&mut tx.trial()).unwrap_err().to_string();
    assert!(refusal.contains("service svc1") && refusal.contains("password"), "{refusal}");

    for (version, remarks) in
        [(password("new", 3), 1), (DataObject { is_retired: true, ..password("old", 1) }, 0)]
    {
        tx.create(version.clone());
        let spec = members(&tx, &backup).remove(0).spec;
        assert_eq!(spec.task.container.data_references[0].id, version.id);
        assert_eq!(originals::substitutes(&tx, &spec, backup.started_at).len(), remarks);
    }
}

#[tokio::test]
async fn failures_count_only_once_the_other_services_have_started() {
    let mut tx = swarm().await;
    deploy(&mut tx, 1, &["shop_a"]);
    deploy(&mut tx, 2, &["shop_b"]);
    let members = members(&tx, &backup(1, "AB"));
    let [app, db] = [0, 1].map(|index| Service { id: members[index].id.clone(), ..service(1, &[]) });

    let mut observer = Observer::new(&members[0]);
    let mut fail = |tx: &mut Transaction, number| {
        tx.create(in_state(task(number, &app, 1, &[]), TaskState::Failed));
        observer.observe(tx, &members, day(9)).map(|finding| finding.kind)
    };

    tx.create(in_state(task(9, &db, 1, &[]), TaskState::Starting));
    assert_eq!([1, 2, 3].map(|number| fail(&mut tx, number)), [None; 3]);

    tx.update(in_state(task(9, &db, 1, &[]), TaskState::Running));
    assert_eq!([4, 5, 6].map(|number| fail(&mut tx, number)), [None, None, Some(FindingKind::Failure)]);
}

#[test]
fn a_service_that_has_initialised_its_volume_does_not_pass() {
    let data = |size_bytes| LiveData { size_bytes, is_empty: size_bytes == 0, ..LiveData::default() };
    for (before, after, verdict) in [
        (0, 40 << 20, Verdict::Failed),
        (4096, 40 << 20, Verdict::Unchecked),
        (40 << 20, 56 << 20, Verdict::Passed),
    ] {
        let mut findings = vec![Finding::new(FindingKind::Healthy, String::new())];
        findings.extend(judge::growth(&"db".into(), &data(before), &data(after)));
        assert_eq!(judge::verdict(&findings), Some(verdict));
    }
}

#[tokio::test]
async fn a_schedule_verifies_its_newest_complete_backup_once() {
    let mut tx = swarm().await;
    let mut schedule = schedule();
    schedule.spec.verify_cron = Some("@daily".into());
    tx.create(schedule);
    for (number, parts) in [(1, "AB"), (2, "AB"), (3, "Ab")] {
        tx.create(backup(number, parts));
    }
    tx.create(Backup { origin: BackupOrigin::Imported, ..backup(4, "AB") });

    let due = |tx: &Transaction| VerificationSchedules.plan(tx, &WorkItems::All, day(9)).actions;
    VerificationSchedules.apply(&due(&tx)[0], day(9), &mut tx);

    assert_eq!(Vec::from_iter(request::running(&tx).map(|(_, verify)| verify.backup.as_str())), ["2"]);
    assert!(due(&tx).is_empty());
}

#[tokio::test]
async fn a_verification_is_joined_unless_its_options_differ() {
    let mut tx = swarm().await;
    tx.create(backup(1, "AB"));
    let mut start =
        |timeout| request::start(&mut tx, Verify { backup: "1".into(), node: None, timeout, sandbox: None });

    assert_eq!(start(2 * Verify::DEFAULT_TIMEOUT).unwrap(), start(Verify::DEFAULT_TIMEOUT).unwrap());
    assert!(start(3 * Verify::DEFAULT_TIMEOUT).unwrap_err().to_string().contains("other options"));
}

fn allows_operator(tx: &Transaction) -> bool {
    let grant = Grant { role: AccessRole::Operator, ..Grant::FULL };
    let check = Check::new(tx, &grant);
    tx.changes().all(|change| check.change(&change).is_ok())
}

#[tokio::test]
async fn an_operator_verifies_only_what_it_may_restore() {
    let store = store().await;
    let mut of_host = backup(2, "A");
    of_host.parts[0].kind = VolumeKind::HostPath { path: "/srv".into(), project_path: None };
    put(&store, [backup(1, "A"), of_host, Backup { origin: BackupOrigin::Imported, ..backup(3, "A") }]).await;

    for (id, is_allowed) in [("1", true), ("2", false), ("3", false)] {
        let mut tx = Transaction::trial_on(store.view(), day(9));
        let verify =
            Verify { backup: id.into(), node: None, timeout: Verify::DEFAULT_TIMEOUT, sandbox: None };
        request::start(&mut tx, verify).unwrap();
        assert_eq!(allows_operator(&tx), is_allowed, "{id}");
    }
}

#[tokio::test]
async fn each_way_into_a_sandbox_needs_an_admin() {
    let mut tx = swarm().await;
    deploy(&mut tx, 1, &["shop_a"]);
    let backup = backup(1, "A");
    let sandbox = Sandbox::plan(&tx, &backup, Some("shop"), &[&backup.parts[0]], Some(&node_id(1))).unwrap();
    let clone = sandbox.members().remove(0);

    let [named, mut attached, mut mounting] = [2, 3, 4].map(|it| ServiceSpec::clone(&service(it, &[]).spec));
    Arc::make_mut(&mut attached.task).networks.clone_from(&clone.spec.task.networks);
    Arc::make_mut(&mut mounting.task).container.mounts.clone_from(&clone.spec.task.container.mounts);
    tx.create(Service { id: clone.id, ..service(2, &[]) });
    sandbox.create(&mut tx).unwrap();

    for spec in [named, attached, mounting] {
        assert!(power_over_node(&tx, &spec).is_some_and(|power| power.contains("sandbox")), "{spec:?}");
    }
}

#[tokio::test]
async fn a_clone_has_no_privileges() {
    let mut tx = swarm().await;
    deploy(&mut tx, 1, &["shop_a"]);
    let spec = members(&tx, &backup(1, "A")).remove(0).spec;

    assert_eq!(power_over_node(&tx, &spec), None);
    assert_eq!(spec.task.container.capability_add, ["CAP_CHOWN"]);
}
