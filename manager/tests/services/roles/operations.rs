//! A token sees and changes only the operations and copies of its stacks.

use proto::operation::operations_client::OperationsClient;
use proto::operation::revert_into_request::Moment;
use proto::operation::{
    CancelRequest, DrainRequest, ListRequest, MoveRequest, RemoveCopyRequest, RevertIntoRequest,
};

use super::*;
use crate::fixtures::node;

/// A volume with a kept copy, and an operation on it that has ended.
async fn add_stack(swarm: &Swarm, stack: &str) {
    let volume = Volume {
        owner: Some(stack.into()),
        side_copies: vec![SideCopy::new("shared".into(), &node(9), CopyPurpose::Replaced)],
        ..Volume::new(format!("{stack}_db").into(), VolumeKind::Named)
    };
    let operation = VolumeOperation {
        id: stack.into(),
        meta: Meta::default(),
        stack: Some(stack.into()),
        volumes: vec![volume.id.clone()],
        kind: OperationKind::Revert(Revert {
            copy: "shared".into(),
            point: None,
            keep: CopySettings::DEFAULT_KEEP,
            consume: false,
            source: None,
        }),
        state: OperationState::Cancelled,
        failures: 0,
        error: String::new(),
        retry_at: None,
        outcome: String::new(),
    };
    put(&swarm.store, [volume]).await;
    put(&swarm.store, [operation]).await;
}

#[tokio::test]
async fn a_token_reaches_no_operation_or_copy_of_another_stack() {
    let swarm = swarm().await;
    add_stack(&swarm, "shop").await;
    add_stack(&swarm, "bank").await;
    let mut client = OperationsClient::new(with_token(&swarm, Role::Operator, "shop").await);

    let both = ListRequest { ids: vec!["shop".into(), "bank".into()], ..ListRequest::default() };
    let listed = client.list(both).await.unwrap().into_inner().operations;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &it.title)), ["revert of shop_db"]);

    assert_refused(client.cancel(CancelRequest { id: "bank".into() }).await, "bank");
    assert_refused(client.drain(DrainRequest::default()).await, "shop");
    for volume in ["bank_db", "unknown"] {
        let request = MoveRequest { volume: volume.into(), ..MoveRequest::default() };
        assert_refused(client.move_volume(request).await, volume);
    }

    client
        .remove_copy(RemoveCopyRequest { volume: "shop_db".into(), copy_id: "shared".into() })
        .await
        .unwrap();
    assert_eq!(
        swarm.store.view().volumes().get(&"bank_db".into()).unwrap().side_copies[0].expiry,
        Expiry::Never
    );
    swarm.stop().await;
}

#[tokio::test]
async fn a_token_opens_only_its_own_volumes_and_only_under_its_own_names() {
    let swarm = swarm().await;
    let mut holder = node(9);
    let labels = &mut holder.description.as_mut().unwrap().engine.labels;
    labels.insert(proto::capabilities::LABEL.into(), proto::capabilities::Capabilities::OWN.to_string());
    put(&swarm.store, [holder]).await;

    add_stack(&swarm, "shop").await;
    add_stack(&swarm, "bank").await;
    let kind = VolumeKind::HostPath { path: "/srv".into(), project_path: None };
    let shop_db = Volume::clone(swarm.store.view().volumes().get(&"shop_db".into()).unwrap());
    put(&swarm.store, [Volume { id: "shop:/srv".into(), meta: Meta::default(), kind, ..shop_db }]).await;

    // Its token makes `shop_eu` a stack.
    with_token(&swarm, Role::Operator, "shop_eu").await;
    let mut client = OperationsClient::new(with_token(&swarm, Role::Operator, "shop").await);
    let request = |volume: &str, into: &str| RevertIntoRequest {
        volume: volume.into(),
        into: into.into(),
        moment: Some(Moment::CopyId("shared".into())),
    };

    for (volume, into, reason) in [
        ("bank_db", "shop_old", "bank"),
        ("shop_db", "bank_old", "shop"),
        ("shop_db", "old", "shop"),
        ("shop_db", "shop_eu_db", "shop_eu_db"),
        ("shop:/srv", "shop_old", "host path"),
    ] {
        assert_refused(client.revert_into(request(volume, into)).await, reason);
    }

    client.revert_into(request("shop_db", "shop_old")).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_token_does_not_become_the_owner_of_a_lent_volume() {
    let swarm = swarm().await;
    let operator = with_token(&swarm, Role::Operator, "shop").await;
    let lent = spec("shop", |task| mount(task, MountType::Volume, "archive", &[]));
    let claimed = spec("shop", |task| {
        mount(task, MountType::Volume, "archive", &[]);
        task.container.mounts[0].volume.get_or_insert_default().labels = in_stack("shop", "").labels;
    });

    let web = create(&swarm.local(), &lent).await.unwrap();
    assert_refused(update(&operator, &web, Some(claimed.clone())).await, "archive declared as");
    assert_refused(deploy(&operator, &claimed).await, "the external volume archive");

    let web = update(&swarm.local(), &web, Some(claimed.clone())).await.unwrap();
    let scaled = ServiceSpec { mode: Mode::Replicated { replicas: 1 }, ..claimed };
    update(&operator, &web, Some(scaled)).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_hook_does_not_gain_privileges_with_its_service() {
    let swarm = swarm().await;
    let admin = swarm.local();
    let privileged = spec("shop", |task| task.container.privileged = true);
    let web = create(&admin, &spec("shop", |_| {})).await.unwrap();

    let plain = Volume::new("shop_db".into(), VolumeKind::Named);
    let hook = Hook { service: "shop_web".into(), command: vec!["sync".into()], timeout: None };
    let mut with_hook = plain.clone();
    with_hook.copy_settings.options =
        CopyOptions::Freeze(FreezeOptions { before: vec![hook], ..FreezeOptions::default() });

    put(&swarm.store, [with_hook.clone()]).await;
    assert_refused(update(&admin, &web, Some(privileged.clone())).await, "copies of volume shop_db");
    assert_refused(deploy(&admin, &privileged).await, "copies of volume shop_db");

    put(&swarm.store, [plain]).await;
    let web = update(&admin, &web, Some(privileged.clone())).await.unwrap();

    put(&swarm.store, [with_hook]).await;
    let scaled = ServiceSpec { mode: Mode::Replicated { replicas: 1 }, ..privileged };
    update(&admin, &web, Some(scaled)).await.unwrap();
    swarm.stop().await;
}
