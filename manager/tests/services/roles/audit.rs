//! The audit log has the settings that have changed, and the true result.

use super::*;

async fn newest(swarm: &Swarm) -> String {
    let log = AccountsClient::new(swarm.local()).list_audit(ListAuditRequest::default()).await.unwrap();
    let entry = &log.get_ref().entries[0];
    format!("{}|{}|{}", entry.action, entry.outcome().name(), entry.detail)
}

#[tokio::test]
async fn a_deploy_names_its_changes_and_fails_with_its_rollout() {
    let swarm = swarm().await;
    deploy(&swarm.local(), &spec("shop", |_| {})).await.unwrap();
    roll_out(&swarm).await;

    let next = spec("shop", |task| task.container.env = vec!["KEY=hunter2".into()]);
    send(&swarm.local(), stack::DeployStackRequest { atomic: true, ..project(&[&next]) }).await.unwrap();
    assert_eq!(
        newest(&swarm).await,
        "stack deploy|done|revision 2; shop_web changed: environment.KEY; in progress"
    );

    roll_out(&swarm).await;
    let id = stored(&swarm, "shop_web").id;
    let lost = swarm.store.update(&Actor::System, |tx| {
        tx.remove(&id);
        Ok::<_, ()>(())
    });
    lost.await.unwrap();
    roll_out(&swarm).await;

    let entry = newest(&swarm).await;
    assert!(entry.starts_with("stack deploy|failed|revision 2;"), "{entry}");
    assert!(
        entry.contains("shop_web failed: somebody has removed it; rollback to revision 1 started"),
        "{entry}"
    );

    remove(&swarm.local(), &stored(&swarm, "shop_web")).await;
    roll_out(&swarm).await;
    let log = Vec::from_iter(swarm.store.view().audit_log().entries());
    let result = log.last().unwrap();
    assert_eq!(result.detail, "rollback of shop_web failed: somebody has removed it");
    assert_eq!(result.who, log[0].who, "a result counts towards the entries of its request's actor");
    swarm.stop().await;
}

#[tokio::test]
async fn default_policies_and_acme_settings_have_details() {
    let swarm = swarm().await;
    set_default(&swarm.local(), DefaultPolicy::Deny).await.unwrap();
    set_default(&swarm.local(), DefaultPolicy::Allow).await.unwrap();
    assert_eq!(newest(&swarm).await, "network policy default|done|default allow");

    let mut cluster = Cluster::clone(swarm.store.view().cluster().unwrap());
    cluster.spec.acme.directory = "https://acme.test/directory".into();
    let request = wire::UpdateClusterRequest {
        cluster_id: cluster.id.to_string(),
        cluster_version: Some(wire::Version { index: cluster.meta.version }),
        spec: Some((&cluster.spec).into()),
        rotation: None,
    };
    ControlClient::new(proto::capabilities::reporting(swarm.local())).update_cluster(request).await.unwrap();
    assert_eq!(newest(&swarm).await, "swarm update|done|ACME directory");
    swarm.stop().await;
}

#[tokio::test]
async fn a_read_that_avoids_the_log_gets_no_join_tokens() {
    let swarm = Swarm::start().await;
    let request = wire::ListClustersRequest { without_join_tokens: true, filters: None };
    let answer = ControlClient::new(swarm.local()).list_clusters(request).await.unwrap();
    assert_eq!(answer.get_ref().clusters[0].root_ca.as_ref().unwrap().join_tokens, None);
    swarm.stop().await;
}

#[tokio::test]
async fn rollbacks_restarts_and_one_off_tasks_say_what_was_asked() {
    let swarm = swarm().await;
    let admin = swarm.local();
    let web = create(&admin, &spec("shop", |_| {})).await.unwrap();
    let web =
        update(&admin, &web, Some(spec("shop", |task| task.container.user = "app".into()))).await.unwrap();
    update(&admin, &web, None).await.unwrap();
    assert_eq!(newest(&swarm).await, "service update|done|rollback; user");

    let mut control = ControlClient::new(admin);
    let restart = stack::StackServicesRequest { name: "shop".into(), services: vec!["shop_web".into()] };
    control.restart_stack(restart).await.unwrap();
    assert_eq!(newest(&swarm).await, "stack restart|done|shop_web; restart");

    let run = stack::CreateOneOffRequest {
        name: "shop".into(),
        service: "shop_web".into(),
        command: vec!["migrate".into(), "up".into()],
        ..Default::default()
    };
    control.create_one_off(run).await.unwrap();
    let entry = newest(&swarm).await;
    assert!(entry.starts_with("stack run|done|migrate up; shop_web-run-"), "{entry}");
    swarm.stop().await;
}
