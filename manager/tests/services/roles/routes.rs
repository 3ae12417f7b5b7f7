//! Who may set and see the options of routes.

use proto::stats::Query;
use proto::stats::summaries_client::SummariesClient;

use super::*;

fn routed(route: &str) -> ServiceSpec {
    ServiceSpec { routes: vec![route.parse().unwrap()], ..spec("shop", |_| {}) }
}

async fn create_users(swarm: &Swarm, stack: &str) {
    let Annotations { name, labels } = in_stack(stack, "users");
    let spec = wire::SecretSpec {
        annotations: Some(wire::Annotations { name, labels: labels.to_map() }),
        data: "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=".into(),
        ..Default::default()
    };
    ControlClient::new(swarm.local())
        .create_secret(wire::CreateSecretRequest { spec: Some(spec) })
        .await
        .unwrap();
}

#[tokio::test]
async fn a_tokens_routes_stay_within_its_stack() {
    let swarm = swarm().await;
    create_users(&swarm, "shop").await;
    create_users(&swarm, "bank").await;
    let token = with_token(&swarm, Role::Operator, "shop").await;

    for (route, reason) in [
        ("*:80,tls=none", "the catch-all"),
        ("shop:80,tls=default", "default certificate"),
        ("shop:80,basic-auth=secret:bank_users", "external secret bank_users"),
        ("shop:80,forward-auth=http://bank_auth", "external server bank_auth"),
        ("shop:80,forward-auth=https://auth.test", "external server auth.test"),
    ] {
        assert_refused(create(&token, &routed(route)).await, reason);
    }

    create(&token, &routed("shop:80,basic-auth=secret:shop_users,forward-auth=http://shop_auth"))
        .await
        .unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_token_keeps_an_admins_auth_server_but_cannot_ask_it_for_another_path() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    let web = create(&swarm.local(), &routed("shop:80,forward-auth=http://sso/verify")).await.unwrap();

    let elsewhere = routed("blog:80,forward-auth=http://sso/users");
    assert_refused(update(&token, &web, Some(elsewhere)).await, "external server sso");
    update(&token, &web, Some(routed("shop:81,forward-auth=http://sso/verify"))).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_viewer_sees_no_credential_in_a_route() {
    let swarm = swarm().await;
    let route = "shop:80,request-header=X-Key:hunter2,forward-auth=http://sso/?key=hunter2";
    create(&swarm.local(), &routed(route)).await.unwrap();

    let viewer = proto::capabilities::reporting(with_token(&swarm, Role::Viewer, "").await);
    let services =
        ControlClient::new(viewer.clone()).list_services(wire::ListServicesRequest::default()).await.unwrap();
    let routes = SummariesClient::new(viewer).list_routes(Query::default()).await.unwrap();

    for seen in [format!("{services:?}"), format!("{routes:?}")] {
        assert!(seen.contains("X-Key") && !seen.contains("hunter2"), "{seen}");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn not_even_an_admin_can_start_a_successor_with_an_update_before_its_step() {
    let swarm = swarm().await;
    let admin = swarm.local();
    let mut old = routed("shop/admin:80,allow=::1");
    mount(Arc::make_mut(&mut old.task), MountType::Volume, "shop_data", &[]);
    deploy(&admin, &old).await.unwrap();
    roll_out(&swarm).await;

    let new = ServiceSpec { annotations: in_stack("shop", "new"), ..old };
    send(&admin, stack::DeployStackRequest { prune: true, ..project(&[&new]) }).await.unwrap();

    let refusal = update(&admin, &stored(&swarm, "shop_new"), Some(new.clone())).await.unwrap_err();
    assert!(refusal.message().contains("the running deploy will start it"), "{refusal}");
    assert!(stored(&swarm, "shop_new").is_stopped());

    roll_out(&swarm).await;
    update(&admin, &stored(&swarm, "shop_new"), Some(new)).await.unwrap();
    swarm.stop().await;
}
