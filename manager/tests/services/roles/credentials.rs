//! Only an admin gives a task the secrets with which the swarm itself acts.

use super::*;

async fn create_secret(swarm: &Swarm, name: &str) -> DataReference {
    let annotations = Some(wire::Annotations { name: name.into(), ..Default::default() });
    let spec = Some(wire::SecretSpec { annotations, data: b"key".into(), ..Default::default() });
    let created = ControlClient::new(swarm.local()).create_secret(wire::CreateSecretRequest { spec }).await;

    let id = created.unwrap().into_inner().secret.unwrap().id;
    DataReference::new(DataKind::Secret, id.into(), name.into())
}

fn mounting(name: &str, secret: &DataReference) -> ServiceSpec {
    let spec = spec("shop", |task| task.container.data_references = vec![secret.clone()]);
    ServiceSpec { annotations: Annotations { name: name.into(), ..Annotations::default() }, ..spec }
}

#[tokio::test]
async fn an_operator_can_neither_mount_nor_reach_the_swarms_own_secrets() {
    let swarm = Swarm::start().await;
    let operator = with_token(&swarm, Role::Operator, "").await;
    let bucket = create_secret(&swarm, "bucket").await;
    let dns = create_secret(&swarm, "dns").await;
    let wildcard = create_secret(&swarm, "wildcard").await;
    let password = create_secret(&swarm, "password").await;

    let target = BackupTarget {
        id: "t1".into(),
        meta: Meta::default(),
        name: "offsite".into(),
        storage: Default::default(),
        secret: Some("bucket".into()),
        recovery_key: Sensitive::new("key".into()),
        is_read_only: true,
        prune_failure: None,
        check: TargetCheck::default(),
        damaged_repositories: [].into(),
        new_catalogs: 0,
    };
    let mut cluster = Cluster::clone(swarm.store.view().cluster().unwrap());
    cluster.spec.acme.external_account = Some(ExternalAccount { key_id: "id".into(), secret: "dns".into() });
    cluster.spec.proxy.default_certificate = Some("wildcard".into());
    put(&swarm.store, [target]).await;
    put(&swarm.store, [cluster]).await;

    create(&operator, &mounting("app", &password)).await.unwrap();
    for secret in [&bucket, &dns, &wildcard] {
        let refusal = format!("{}, which needs the role admin", secret.name);
        assert_refused(create(&operator, &mounting("reader", secret)).await, &refusal);
    }

    let admins = create(&swarm.local(), &mounting("reader", &bucket)).await.unwrap();
    let mut printing = ServiceSpec::clone(&admins.spec);
    Arc::make_mut(&mut printing.task).container.command = vec!["cat".into()];
    assert_refused(update(&operator, &admins, Some(printing)).await, "secret bucket");

    let removal = wire::RemoveServiceRequest { service_id: admins.id.to_string() };
    ControlClient::new(operator).remove_service(removal).await.unwrap();
    swarm.stop().await;
}
