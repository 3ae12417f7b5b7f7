//! The changes that part a service from its data, for a single service and for a rollout.

use std::time::SystemTime;

use proto::model::{
    AFFINITY_LABEL, ContainerStatus, Driver, Mode, Mount, MountType, STACK_LABEL, Service, SlotMount,
    TaskState, VolumeOptions, clean_path,
};
use raft_store::Transaction;

use super::*;
use crate::fixtures::{self, node};
use crate::rules::volumes::edit;

/// `text` is `NAME IMAGE WORD…`. A word is `global`, `xREPLICAS`, `LABEL=VALUE`, or a mount as `[SOURCE:]TARGET[:OPTION]`.
fn spec(text: &str) -> ServiceSpec {
    let mut words = text.split_whitespace();
    let mut spec = ServiceSpec::clone(&fixtures::service(1, &[]).spec);
    spec.mode = Mode::Replicated { replicas: 1 };
    spec.annotations.name = words.next().unwrap().into();
    spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
    Arc::make_mut(&mut spec.task).container.image = words.next().unwrap().into();

    for word in words {
        if let Some((key, value)) = word.split_once('=') {
            spec.annotations.labels.insert(key.into(), value.into());
        } else if let Some(replicas) = word.strip_prefix('x') {
            spec.mode = Mode::Replicated { replicas: replicas.parse().unwrap() };
        } else if word == "global" {
            spec.mode = Mode::Global;
        } else {
            Arc::make_mut(&mut spec.task).container.mounts.push(mount(word));
        }
    }
    spec
}

fn mount(word: &str) -> Mount {
    let (source, rest) = word.split_once(':').unwrap_or(("", word));
    let (target, option) = rest.split_once(':').unwrap_or((rest, ""));

    let mut options = VolumeOptions::default();
    match option {
        "none" => _ = options.labels.insert(AFFINITY_LABEL.into(), "none".into()),
        device if device.starts_with('/') => {
            options.driver =
                Some(Driver { name: String::new(), options: [("device".into(), device.into())].into() });
        }
        _ => {}
    }
    Mount {
        kind: match option {
            "tmpfs" => MountType::Tmpfs,
            _ if source.starts_with('/') => MountType::Bind,
            _ => MountType::Volume,
        },
        source: source.into(),
        target: target.into(),
        read_only: option == "ro",
        volume: Some(options),
        ..Mount::default()
    }
}

fn unnamed(service: &str, slot: u64) -> Volume {
    let mount = SlotMount { service: service.into(), slot: Slot(slot), path: "/data".into() };
    filled(mount.volume_name().as_str(), VolumeKind::Unnamed(mount))
}

fn filled(name: &str, kind: VolumeKind) -> Volume {
    let mut volume = Volume { owner: Some("shop".into()), ..Volume::new(name.into(), kind) };
    volume.find_on(&node(1));
    volume
}

/// Two nodes, with data in the volumes `data` and `restored`, in the path `/srv/a`, and none in the volume `blank`.
struct Swarm(Transaction);

impl Swarm {
    /// The image `redis` asks for a volume at `/data`. All services have written to their volumes.
    async fn running(services: &[&str]) -> Self {
        let mut tx = Transaction::trial_on(fixtures::store().await.view(), SystemTime::UNIX_EPOCH);
        tx.create(node(1));
        tx.create(node(2));
        tx.create(filled("data", VolumeKind::Named));
        tx.create(Volume { owner: None, ..filled("restored", VolumeKind::Named) });
        tx.create(filled("shop:/srv/a", VolumeKind::HostPath { path: "/srv/a".into(), project_path: None }));

        let mut blank = filled("blank", VolumeKind::Named);
        blank.current.iter_mut().for_each(|copy| copy.is_blank = true);
        tx.create(blank);

        for (number, text) in (1..).zip(services) {
            let service = Service { spec: Arc::new(spec(text)), ..fixtures::service(number, &[]) };
            let container = &service.spec.task.container;
            if mount_at(container, "/data").map_or(container.image == "redis", |it| it.source.is_empty()) {
                let slots = service.spec.mode.replicas().map_or(0..=0, |count| 1..=count.max(1));
                slots.for_each(|slot| tx.create(unnamed(service.name(), slot)));
            }

            let mut task = fixtures::in_state(fixtures::task(number, &service, 1, &[]), TaskState::Running);
            task.status.container = Some(ContainerStatus::default());
            tx.create(task);
            tx.create(service);
        }
        Self(tx)
    }

    fn remove_services(&mut self) {
        for id in Vec::from_iter(self.0.services().iter().map(|service| service.id.clone())) {
            self.0.remove(&id);
        }
    }

    fn forget_tasks(&mut self) {
        for id in Vec::from_iter(self.0.tasks().iter().map(|task| task.id.clone())) {
            self.0.remove(&id);
        }
    }

    fn update(&self, text: &str) -> Vec<Loss> {
        let next = spec(text);
        let current = self.0.services().by_name(&next.annotations.name).unwrap();
        Guard { view: &self.0, findings: &Findings::default() }.update(&current.spec, &next)
    }

    fn create(&self, text: &str) -> Vec<Loss> {
        Guard { view: &self.0, findings: &Findings::default() }.creation(&spec(text))
    }

    fn deploy(&self, services: &[&str], prunes: bool, findings: &Findings) -> Vec<Loss> {
        let specs = Vec::from_iter(services.iter().map(|text| spec(text)));
        let pruned = Vec::from_iter(self.0.services().iter().filter(|_| prunes).map(|it| it.id.clone()));
        let rollout = Rollout {
            stack: "shop",
            services: specs.iter().collect(),
            pruned: &pruned,
            inactive: &BTreeSet::new(),
        };
        Guard { view: &self.0, findings }.rollout(&rollout)
    }
}

/// The first cause, or nothing.
fn summary(losses: &[Loss]) -> &'static str {
    match losses.first().map(|loss| &loss.cause) {
        None => "",
        Some(Cause::Empty(_)) => "empty",
        Some(Cause::Older(_)) => "older",
        Some(Cause::Dropped) => "dropped",
        Some(Cause::Moved(_)) => "moved",
        Some(Cause::Global) => "global",
    }
}

/// Gives `OWN` and `ALL` the names of the unnamed volumes of `db`.
fn with_names(text: &str) -> String {
    let own = unnamed("db", 1).id.to_string();
    text.replace("OWN", &own).replace("ALL", &own.replace(".1-", ".{{.Task.Slot}}-"))
}

#[tokio::test]
async fn an_update_and_a_rollout_judge_a_changed_service_alike() {
    for (before, after, expected) in [
        ("app data:/data", "app:2 data:/data/ new:/logs", ""),
        ("app data:/data", "app new:/data", "empty"),
        ("app data:/data", "app blank:/data", "empty"),
        ("app data:/data", "app restored:/data", ""),
        ("app data:/data", "app /data", "empty"),
        ("app data:/data", "app /srv/b:/data", "empty"),
        ("app data:/data", "app", "dropped"),
        ("app data:/data", "app data:/db", "moved"),
        ("app data:/data", "app data:/data:ro", ""),
        ("app data:/data", "app data:/data global", "global"),
        ("app data:/data:ro", "app new:/data:ro", "empty"),
        ("app data:/data:ro", "app", ""),
        // These are no data.
        ("app blank:/data", "app new:/data", ""),
        ("app data:/var/cache/app", "app", ""),
        ("app data:/data:none", "app new:/data", ""),
        ("redis swarmd.affinity=none", "redis new:/data", ""),
        // Unnamed volumes.
        ("redis", "redis:8 new:/logs", ""),
        ("redis", "redis /data", ""),
        ("redis", "redis new:/data", "empty"),
        ("redis x0", "redis new:/data", "empty"),
        ("redis", "redis OWN:/data", ""),
        ("redis x2", "redis x2 OWN:/data", "older"),
        ("redis x2", "redis x2 ALL:/data", ""),
        ("redis", "redis global", "dropped"),
        ("redis global", "redis", "dropped"),
        ("app /data", "app /db", "dropped"),
        ("app /data", "app OWN:/db", ""),
        // Host paths, file servers and global services.
        ("app /srv/a:/data", "app /srv/a/:/data", ""),
        ("app /srv/a:/data", "app /srv/b:/data", "empty"),
        ("app /srv/a:/data", "app /srv/a/db:/data", "empty"),
        ("app /srv/a:/data:ro", "app /srv/b:/data:ro", ""),
        ("app /var/run/docker.sock:/socket", "app", ""),
        ("app nfs:/data:/export/a", "app nfs2:/data:/export/a", ""),
        ("app nfs:/data:/export/a", "app nfs2:/data:/export/b", "empty"),
        ("app global each:/data", "app global new:/data", "empty"),
    ] {
        let swarm = Swarm::running(&[&format!("db {before}")]).await;
        let next = with_names(&format!("db {after}"));

        assert_eq!(summary(&swarm.update(&next)), expected, "{before} -> {after}");
        assert_eq!(
            summary(&swarm.deploy(&[&next], true, &Findings::default())),
            expected,
            "{before} -> {after}"
        );
    }
}

#[tokio::test]
async fn a_rollout_knows_a_renamed_service() {
    for (before, after, expected) in [
        (&["db redis"][..], &["cache redis:8"][..], "dropped"),
        (&["db redis"], &["cache valkey"], "dropped"),
        (&["db redis"], &["cache redis new:/data"], "empty"),
        (&["db redis"], &["cache redis OWN:/data"], ""),
        (&["db redis x2"], &["cache redis x2 ALL:/data"], ""),
        (&["db redis", "web nginx"], &["web nginx"], ""),
        (&["db redis", "web nginx"], &["site nginx"], ""),
        (&["db redis"], &["db redis", "queue redis"], ""),
        (&["db app data:/data"], &["pg app data:/data"], ""),
        (&["db app data:/data"], &["pg app data:/db"], "moved"),
        (&["db app data:/data"], &["pg app new:/data"], "empty"),
        (&["db app data:/data"], &["pg other new:/db"], "dropped"),
        (&["db app data:/data"], &["web nginx"], ""),
        (&["db app data:/data", "web app data:/data"], &["web app data:/data", "cron app"], ""),
        // One service hands its volume to another one.
        (&["db app data:/data"], &["db app", "pg other data:/db"], ""),
        (&["db app data:/data"], &["db app new:/data", "migrate other data:/old"], "empty"),
    ] {
        let swarm = Swarm::running(before).await;
        let after = Vec::from_iter(after.iter().map(|text| with_names(text)));
        let losses =
            swarm.deploy(&Vec::from_iter(after.iter().map(String::as_str)), true, &Findings::default());

        assert_eq!(summary(&losses), expected, "{before:?} -> {after:?}");
    }
}

#[tokio::test]
async fn a_rename_counts_beside_the_old_service_and_after_its_removal() {
    let none = Findings::default();
    let mut swarm = Swarm::running(&["db redis"]).await;
    assert!(swarm.deploy(&["cache redis"], false, &none)[0].has_writer);
    assert!(swarm.create("cache redis")[0].has_writer);
    assert_eq!(summary(&swarm.deploy(&["web nginx"], false, &none)), "");
    assert_eq!(summary(&swarm.create("web nginx /data")), "");

    swarm.remove_services();
    assert_eq!(summary(&swarm.create("cache redis")), "dropped");
    assert_eq!(summary(&swarm.create("web nginx")), "");

    swarm.forget_tasks();
    assert_eq!(summary(&swarm.create("db redis")), "");
    assert_eq!(summary(&swarm.create("db redis new:/data")), "empty");
    assert_eq!(summary(&swarm.create("cache redis /data")), "empty");
    assert_eq!(summary(&swarm.create("web nginx")), "");
    assert_eq!(summary(&swarm.deploy(&["db redis", "web nginx data:/site"], true, &none)), "");
    assert_eq!(summary(&swarm.deploy(&["cache redis"], true, &none)), "dropped");

    let record = Volume { writer_images: vec!["redis:7".into()], ..unnamed("db", 1) };
    edit::save(&mut swarm.0, record);
    assert_eq!(summary(&swarm.create("cache redis")), "dropped");
    assert_eq!(summary(&swarm.create("web nginx")), "");
}

#[tokio::test]
async fn a_sibling_with_the_same_image_is_no_renamed_service() {
    for (old, new, expected) in [
        ("db redis", "cache redis /data", "empty"),
        ("db redis", "cache redis new:/data", "empty"),
        ("db redis", "cache redis blank:/data", ""),
        ("db redis", "cache redis :/data:tmpfs", ""),
        ("db app /data", "site app /data", "empty"),
        ("db app /data", "worker app", ""),
    ] {
        let mut swarm = Swarm::running(&[old]).await;
        assert_eq!(summary(&swarm.create(new)), expected, "{new} beside {old}");

        swarm.remove_services();
        swarm.forget_tasks();
        let container = &spec(old).task.container;
        let writer_images = vec![container.image.clone()];
        let is_from_mount = !container.mounts.is_empty();
        edit::save(&mut swarm.0, Volume { writer_images, is_from_mount, ..unnamed("db", 1) });
        assert_eq!(summary(&swarm.create(new)), expected, "{new} after {old}");
    }
}

#[tokio::test]
async fn a_volume_that_is_named_after_its_service_counts_like_an_unnamed_one() {
    let mut swarm = Swarm::running(&["data app {{.Service.Name}}:/db"]).await;
    assert_eq!(summary(&swarm.create("pg app {{.Service.Name}}:/db")), "empty");

    swarm.remove_services();
    assert_eq!(summary(&swarm.create("pg app {{.Service.Name}}:/db")), "empty");
    assert_eq!(summary(&swarm.create("web nginx {{.Service.Name}}:/db")), "");
    assert_eq!(summary(&swarm.create("data app {{.Service.Name}}:/db")), "");
}

#[tokio::test]
async fn after_a_removal_any_new_volume_may_be_a_renamed_one() {
    let swarm = Swarm::running(&[]).await;
    let deploy = |text| summary(&swarm.deploy(&[text], true, &Findings::default()));

    assert_eq!(deploy("db app new:/data"), "empty");
    assert_eq!(deploy("db app data:/data new:/logs"), "");
    assert_eq!(deploy("web nginx"), "");
}

#[tokio::test]
async fn the_nodes_know_better_than_the_store() {
    let swarm = Swarm::running(&["db app /srv/a:/data"]).await;
    let emptied = Findings { vacant: ["shop:/srv/a".into()].into(), ..Findings::default() };
    let copied = Findings { filled: [clean_path("/srv/b")].into(), ..Findings::default() };

    for findings in [emptied, copied] {
        assert_eq!(summary(&swarm.deploy(&["db app /srv/b:/data"], true, &findings)), "");
    }
}

#[tokio::test]
async fn no_change_returns_to_a_volume_that_the_service_has_left() {
    let mut swarm = Swarm::running(&["db app data:/data"]).await;
    let service = Service::clone(swarm.0.services().by_name("db").unwrap());
    swarm.0.update(Service { previous_spec: Some(Arc::new(spec("db app restored:/data"))), ..service });

    assert_eq!(summary(&swarm.update("db app restored:/data")), "older");
}

#[tokio::test]
async fn a_confirmation_covers_only_the_data_that_it_names() {
    let swarm = Swarm::running(&["db app data:/data restored:/logs"]).await;
    let confirm = |names: &[&str]| {
        let names = Vec::from_iter(names.iter().map(ToString::to_string));
        verdict(swarm.update("db app new:/data"), &names, Command::Deploy)
    };

    let refusal = confirm(&["data"]).unwrap_err();
    assert!(
        refusal.starts_with("service db would start without the data in volume restored at /logs"),
        "{refusal}"
    );
    assert!(refusal.contains("\"--leave-data data --leave-data restored\""), "{refusal}");

    let warnings = confirm(&["data", "restored", "other"]).unwrap();
    assert_eq!(warnings.len(), 3);
    assert!(warnings[2].starts_with("--leave-data other is not needed"), "{warnings:?}");
}

#[tokio::test]
async fn a_label_confirms_only_the_change_that_adds_it() {
    let labelled = "db app new:/data swarmd.leave-data=other,data";

    let swarm = Swarm::running(&["db app data:/data"]).await;
    verdict(swarm.update(labelled), &[], Command::Update).unwrap();
    let refusal = verdict(swarm.update(labelled), &[], Command::Rollback("service rollback db")).unwrap_err();
    assert!(refusal.ends_with("run \"swarmctl service rollback db --leave-data data\""), "{refusal}");

    let swarm = Swarm::running(&["db app data:/data swarmd.leave-data=data"]).await;
    verdict(swarm.update(labelled), &[], Command::Update).unwrap_err();
}

#[tokio::test]
async fn one_name_stands_for_the_unnamed_volumes_of_all_replicas() {
    let swarm = Swarm::running(&["db redis x3"]).await;
    let losses = || swarm.deploy(&["cache redis x3"], false, &Findings::default());
    let name = with_names("ALL");

    let refusal = verdict(losses(), &[], Command::Deploy).unwrap_err();
    assert!(
        refusal.contains(&format!("mount a volume with \"name: {name}\" at /data, and add --prune")),
        "{refusal}"
    );
    assert!(refusal.contains(&format!("\"--leave-data '{name}'\"")), "{refusal}");
    assert_eq!(verdict(losses(), &[name], Command::Deploy).unwrap().len(), 1);
}
