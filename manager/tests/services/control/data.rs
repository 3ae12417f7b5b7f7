//! Secrets and configs, their versions, and the services that have them.

use proto::model::{DataKind, TaskState};
use proto::wire::secret_reference::Target;

use super::*;
use crate::fixtures::{in_state, node, put, task};
use crate::swarm::soon;

fn secret_spec(name: &str, data: &[u8]) -> Option<wire::SecretSpec> {
    Some(wire::SecretSpec { annotations: named(name), data: data.into(), ..Default::default() })
}

async fn create(control: &mut Control, name: &str, data: &[u8]) -> Result<wire::Secret, Status> {
    let created = control.create_secret(wire::CreateSecretRequest { spec: secret_spec(name, data) }).await?;
    Ok(created.into_inner().secret.unwrap())
}

async fn update(
    control: &mut Control,
    secret: &wire::Secret,
    spec: Option<wire::SecretSpec>,
) -> Result<(wire::Secret, Vec<String>), Status> {
    let secret_version = secret.meta.as_ref().unwrap().version;
    let request = wire::UpdateSecretRequest { secret_id: secret.id.clone(), secret_version, spec };
    let updated = control.update_secret(request).await?.into_inner();
    Ok((updated.secret.unwrap(), updated.service_ids))
}

async fn remove(control: &mut Control, secret: &wire::Secret) -> Result<(), Status> {
    control.remove_secret(wire::RemoveSecretRequest { secret_id: secret.id.clone() }).await.map(drop)
}

async fn list(control: &mut Control) -> Vec<wire::Secret> {
    control.list_secrets(wire::ListSecretsRequest::default()).await.unwrap().into_inner().secrets
}

/// A service with the secret `db` at each of the targets.
fn user(name: &str, targets: &[&str]) -> wire::ServiceSpec {
    let mut spec = service_spec(name, &[]);
    let reference = |target: &&str| wire::SecretReference {
        secret_name: "db".into(),
        target: (!target.is_empty())
            .then(|| Target::File(wire::FileTarget { name: (*target).into(), ..Default::default() })),
        ..Default::default()
    };
    container(&mut spec).secrets = targets.iter().map(reference).collect();
    spec
}

fn version_of(swarm: &Swarm, service: &str) -> String {
    swarm.store.view().services().by_name(service).unwrap().spec.task.container.data_references[0]
        .id
        .to_string()
}

#[tokio::test]
async fn a_removed_secret_is_gone_before_the_leader_deletes_it() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let db = create(&mut control, "db", b"a").await.unwrap();
    remove(&mut control, &db).await.unwrap();
    let found = control.get_secret(wire::GetSecretRequest { secret_id: db.id }).await;
    assert_eq!(found.unwrap_err().code(), Code::NotFound);
    swarm.stop().await;
}

#[tokio::test]
async fn no_answer_has_the_data_of_a_secret() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let first = create(&mut control, "db", b"pw-17").await.unwrap();
    let (second, _) = update(&mut control, &first, secret_spec("db", b"pw-18")).await.unwrap();
    let retired = control.get_secret(wire::GetSecretRequest { secret_id: first.id.clone() }).await.unwrap();
    let retired = retired.into_inner().secret.unwrap();
    assert!(retired.revision.as_ref().unwrap().retired);
    assert_eq!(list(&mut control).await, std::slice::from_ref(&second));
    let as_config = control.get_config(wire::GetConfigRequest { config_id: second.id.clone() }).await;
    assert_eq!(as_config.unwrap_err().code(), Code::NotFound);
    assert!([first, second, retired].into_iter().all(|secret| secret.spec.unwrap().data.is_empty()));
    swarm.stop().await;
}

#[tokio::test]
async fn a_repeated_request_creates_one_config_with_its_data() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    for _ in 0..2 {
        let spec = wire::ConfigSpec { annotations: named("site"), data: b"a\n".into(), templating: None };
        let mut request = tonic::Request::new(wire::CreateConfigRequest { spec: Some(spec) });
        request.metadata_mut().insert(proto::consistency::REQUEST_ID, "7".repeat(32).parse().unwrap());
        control.create_config(request).await.unwrap();
    }
    for (without_data, data) in [(false, &b"a\n"[..]), (true, b"")] {
        let listed = control.list_configs(wire::ListConfigsRequest { filters: None, without_data }).await;
        let [config] = &listed.unwrap().into_inner().configs[..] else { panic!("one config") };
        assert_eq!(config.spec.as_ref().unwrap().data, data);
    }
    swarm.stop().await;
}

#[tokio::test]
async fn bad_secrets_are_refused() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let db = create(&mut control, "db", b"a").await.unwrap();
    create(&mut control, &"n".repeat(64), &vec![1; 500 << 10]).await.unwrap();
    let view = swarm.store.view();
    for (name, bytes, code, says) in [
        ("db", 1, Code::AlreadyExists, "secret \"db\" already exists"),
        ("a/b", 1, Code::InvalidArgument, "only letters, digits"),
        ("empty", 0, Code::InvalidArgument, "the secret is empty"),
        ("large", (500 << 10) + 1, Code::InvalidArgument, "at most 500 KiB"),
    ] {
        refused(&swarm, &view, create(&mut control, name, &vec![1; bytes]).await, code, says);
    }
    let renamed = update(&mut control, &db, secret_spec("other", b"b")).await;
    refused(&swarm, &view, renamed, Code::InvalidArgument, "a secret keeps its name");
    swarm.stop().await;
}

#[tokio::test]
async fn the_same_data_or_none_make_no_version() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let first = create(&mut control, "db", b"a").await.unwrap();
    assert_eq!(update(&mut control, &first, secret_spec("db", b"a")).await.unwrap().0, first);
    let mut labelled = secret_spec("db", b"").unwrap();
    labelled.annotations.as_mut().unwrap().labels.insert("a".into(), "b".into());
    let (second, _) = update(&mut control, &first, Some(labelled.clone())).await.unwrap();
    assert_eq!((&second.id, second.spec), (&first.id, Some(labelled)));
    assert_eq!(
        swarm.store.view().data_objects().by_name(DataKind::Secret, "db").unwrap().spec.data.expose(),
        b"a"
    );
    let late = update(&mut control, &first, secret_spec("db", b"b")).await;
    assert_eq!(late.unwrap_err().code(), Code::Aborted);
    swarm.stop().await;
}

#[tokio::test]
async fn services_follow_unless_they_are_pinned() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let first = create(&mut control, "db", b"a").await.unwrap();
    let mut web = create_service(&mut control, user("web", &[""])).await.unwrap();
    let file = wire::FileTarget { name: "db".into(), uid: "0".into(), gid: "0".into(), mode: 0o444 };
    assert_eq!(container(web.spec.as_mut().unwrap()).secrets[0].target, Some(Target::File(file)));
    let mut spec = user("old", &[""]);
    container(&mut spec).secrets[0].pinned = true;
    let old = create_service(&mut control, spec).await.unwrap();

    let (second, followers) = update(&mut control, &first, secret_spec("db", b"b")).await.unwrap();
    assert_eq!(followers, [web.id.clone()]);
    assert_eq!([version_of(&swarm, "web"), version_of(&swarm, "old")], [&*second.id, &*first.id]);
    let view = swarm.store.view();
    let mut late = user("late", &[""]);
    container(&mut late).secrets[0].secret_id.clone_from(&first.id);
    refused(
        &swarm,
        &view,
        create_service(&mut control, late).await,
        Code::FailedPrecondition,
        "has been replaced",
    );
    let removed = remove(&mut control, &second).await;
    refused(
        &swarm,
        &view,
        removed,
        Code::FailedPrecondition,
        "secret \"db\" is in use by the following services: old, web",
    );

    roll_back(&swarm, "web").await.unwrap();
    assert_eq!(version_of(&swarm, "web"), first.id);
    let (third, _) = update(&mut control, &second, secret_spec("db", b"c")).await.unwrap();
    assert_eq!(version_of(&swarm, "web"), third.id);
    let mut spec = old.spec.clone().unwrap();
    container(&mut spec).args.push("kept".into());
    let old = update_service(&mut control, &old, spec.clone()).await.unwrap();
    assert_eq!(version_of(&swarm, "old"), first.id);
    container(&mut spec).secrets[0].pinned = false;
    update_service(&mut control, &old, spec).await.unwrap();
    assert_eq!(version_of(&swarm, "old"), third.id);
    swarm.stop().await;
}

#[tokio::test]
async fn hundreds_of_services_follow_the_largest_config() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let spec = |byte| {
        Some(wire::ConfigSpec { annotations: named("site"), data: vec![byte; 1000 << 10], templating: None })
    };
    let created = control.create_config(wire::CreateConfigRequest { spec: spec(1) }).await.unwrap();
    let config = created.into_inner().config.unwrap();
    for number in 0..500 {
        let mut spec = service_spec(&format!("web{number}"), &[]);
        container(&mut spec).env.push(format!("A={}", "x".repeat(2000)));
        container(&mut spec)
            .configs
            .push(wire::ConfigReference { config_id: config.id.clone(), ..Default::default() });
        create_service(&mut control, spec).await.unwrap();
    }
    let config_version = config.meta.unwrap().version;
    let request = wire::UpdateConfigRequest { config_id: config.id, config_version, spec: spec(2) };
    assert_eq!(control.update_config(request).await.unwrap().into_inner().service_ids.len(), 500);
    swarm.stop().await;
}

#[tokio::test]
async fn bad_targets_are_refused() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let db = create(&mut control, "db", b"a").await.unwrap();
    create_service(&mut control, user("web", &["env:PW", "a", "/a", "b/c"])).await.unwrap();
    let view = swarm.store.view();
    for (targets, says) in [
        (&["", "/run/secrets/./db"][..], "secrets[1].file.name has the value \"/run/secrets/./db\""),
        (&["a", "a/b"], "below the file of another"),
        (&["/mnt"], "or mount is at this target"),
        (&["../a"], "without .."),
        (&["a/"], "the path of a file"),
        (&["env:"], "the name of an environment variable"),
        (&["env:SET"], "already sets this environment variable"),
        (&["env:A", "env:A"], "already sets this environment variable"),
    ] {
        let mut spec = user("other", targets);
        container(&mut spec).env.push("SET=1".into());
        container(&mut spec).mounts.push(mount(wire::mount::Type::Tmpfs, "", "/mnt"));
        refused(&swarm, &view, create_service(&mut control, spec).await, Code::InvalidArgument, says);
    }
    let mut spec = user("other", &[""]);
    let file = wire::FileTarget { uid: "www".into(), ..Default::default() };
    container(&mut spec).secrets[0].target = Some(Target::File(file));
    refused(
        &swarm,
        &view,
        create_service(&mut control, spec).await,
        Code::InvalidArgument,
        "expected a number",
    );
    for (data, says) in [
        (vec![0], "service \"web\" uses the data as the environment variable PW"),
        (vec![1; 128 << 10], "128 KiB"),
    ] {
        refused(
            &swarm,
            &view,
            update(&mut control, &db, secret_spec("db", &data)).await,
            Code::InvalidArgument,
            says,
        );
    }
    swarm.stop().await;
}

#[tokio::test]
async fn the_leader_deletes_a_retired_version_when_nothing_needs_it() {
    let swarm = Swarm::lead().await;
    let mut control = control(&swarm);
    let db = create(&mut control, "db", b"a").await.unwrap();
    let mut spec = user("web", &[""]);
    spec.mode = Some(service_spec::Mode::Replicated(wire::ReplicatedService { replicas: 0 }));
    let service_id = create_service(&mut control, spec).await.unwrap().id;
    put(&swarm.store, [node(1)]).await;
    let running = task(1, swarm.store.view().services().by_name("web").unwrap(), 1, &[]);
    put(&swarm.store, [in_state(running.clone(), TaskState::Running)]).await;
    control.remove_service(wire::RemoveServiceRequest { service_id }).await.unwrap();
    remove(&mut control, &db).await.unwrap();
    assert_eq!(list(&mut control).await, []);
    create(&mut control, "db", b"b").await.unwrap();

    let mut watch = swarm.store.watch();
    let exists = || swarm.store.view().data_objects().get(&db.id.as_str().into()).is_some();
    assert!(exists());
    put(&swarm.store, [in_state(running, TaskState::Shutdown)]).await;
    while exists() {
        soon("the deletion", watch.next()).await.unwrap();
    }
    swarm.stop().await;
}
