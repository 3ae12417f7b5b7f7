//! A stack's token cannot open a site that an admin has closed.

use super::policy_limits::{end_steps, fail_update};
use super::*;

const LIMITED: &str = "an admin has limited the route shop";
const OPEN: &str = "shop:80";
const CLOSED: &str = "shop:80,allow=10.0.0.0/8";

const ANN: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n";
const ANN_LATER: &str = "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n";
const BOB: &str = "bob:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n";
const EVE: &str = "eve:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n";

fn web(routes: &str) -> ServiceSpec {
    ServiceSpec {
        routes: routes.split_whitespace().map(|route| route.parse().unwrap()).collect(),
        ..spec("shop", |_| {})
    }
}

async fn change(swarm: &Swarm, client: &Client, routes: &str) -> Result<Service, Status> {
    update(client, &stored(swarm, "shop_web"), Some(web(routes))).await
}

/// Returns a swarm in which the token has deployed an open site, and an admin has closed it.
async fn closed_shop() -> (Swarm, Client) {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    deploy(&token, &web(OPEN)).await.unwrap();
    end_steps(&swarm, StepState::Done).await;
    change(&swarm, &swarm.local(), CLOSED).await.unwrap();
    (swarm, token)
}

#[tokio::test]
async fn an_admins_login_stays_encrypted() {
    let (swarm, token) = closed_shop().await;
    change(&swarm, &token, &format!("{CLOSED},tls=none")).await.unwrap();

    let login = "shop:80,forward-auth=https://sso.test";
    change(&swarm, &swarm.local(), login).await.unwrap();
    assert_refused(change(&swarm, &token, &format!("{login},tls=none")).await, "over TLS");
    change(&swarm, &token, &format!("{login},tls=internal")).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn an_admins_protection_holds_on_every_path_until_an_admin_lifts_it() {
    let (swarm, token) = closed_shop().await;
    update(&token, &stored(&swarm, "shop_web"), None).await.unwrap();
    deploy(&token, &web(OPEN)).await.unwrap();
    end_steps(&swarm, StepState::Done).await;
    assert_eq!(stored(&swarm, "shop_web").spec.routes, web(CLOSED).routes);

    for wider in ["shop:80,allow=10.0.0.0/7", &format!("{CLOSED},trust=192.0.2.1")] {
        assert_refused(deploy(&token, &web(wider)).await, "to allow=10.0.0.0/8");
        assert_refused(change(&swarm, &token, wider).await, LIMITED);
    }
    for open in [OPEN, &format!("{CLOSED} shop/app:80")] {
        assert_refused(change(&swarm, &token, open).await, LIMITED);
    }
    change(&swarm, &token, "shop:81,allow=10.1.0.0/16,log blog:80").await.unwrap();

    remove(&token, &stored(&swarm, "shop_web")).await;
    let renamed = ServiceSpec { annotations: in_stack("shop", "app"), ..web(OPEN) };
    assert_refused(create(&token, &renamed).await, LIMITED);
    create(&token, &web(CLOSED)).await.unwrap();

    change(&swarm, &swarm.local(), OPEN).await.unwrap();
    change(&swarm, &token, CLOSED).await.unwrap();
    change(&swarm, &token, OPEN).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_token_ends_only_its_own_maintenance() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    let set = async |client: &Client, is_on, allowed: &[&str]| {
        let allowed = allowed.iter().map(ToString::to_string).collect();
        let request =
            wire::SetRouteMaintenanceRequest { route: "shop".into(), is_on, allowed, ..Default::default() };
        ControlClient::new(client.clone()).set_route_maintenance(request).await
    };
    create(&token, &web(CLOSED)).await.unwrap();
    set(&token, true, &[]).await.unwrap();
    set(&token, false, &[]).await.unwrap();

    set(&swarm.local(), true, &[]).await.unwrap();
    assert_refused(set(&token, false, &[]).await, "to maintenance");
    assert_refused(set(&token, true, &["0.0.0.0/0"]).await, LIMITED);
    assert_refused(change(&swarm, &token, CLOSED).await, LIMITED);

    // The `allow` is still the token's own.
    change(&swarm, &token, "shop:80,maintenance").await.unwrap();
    set(&swarm.local(), false, &[]).await.unwrap();
    change(&swarm, &token, OPEN).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_token_keeps_the_exception_that_an_admin_has_made() {
    let (swarm, token) = closed_shop().await;
    let with_exception = format!("{CLOSED} shop/health:80");
    change(&swarm, &swarm.local(), &with_exception).await.unwrap();

    change(&swarm, &token, CLOSED).await.unwrap();
    change(&swarm, &token, &with_exception).await.unwrap();
    assert_refused(change(&swarm, &token, &format!("{CLOSED} shop/admin:80")).await, "opening shop/admin");
    swarm.stop().await;
}

fn other(routes: &str) -> ServiceSpec {
    ServiceSpec { annotations: in_stack("shop", "other"), ..web(routes) }
}

#[tokio::test]
async fn no_other_service_of_the_site_takes_a_closed_route_over() {
    for (own, others, is_refused) in [
        ("shop.lan/admin:80", "shop.lan:80", true),
        ("shop.lan:80,weight=9", "shop.lan:80,weight=1", true),
        ("shop.a.lan:80", "*.a.lan:80", false),
    ] {
        let swarm = swarm().await;
        let token = with_token(&swarm, Role::Operator, "shop").await;
        send(&token, project(&[&web(own), &other(others)])).await.unwrap();
        end_steps(&swarm, StepState::Done).await;
        change(&swarm, &swarm.local(), &format!("{own},allow=10.0.0.0/8")).await.unwrap();

        let pruning = stack::DeployStackRequest { prune: true, ..project(&[&other(others)]) };
        send(&token, pruning).await.unwrap_err();
        if is_refused {
            assert_refused(change(&swarm, &token, "").await, LIMITED);
        } else {
            change(&swarm, &token, "").await.unwrap();
        }
        swarm.stop().await;
    }
}

#[tokio::test]
async fn a_running_deploy_keeps_what_an_admin_closes_meanwhile() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    deploy(&token, &web(OPEN)).await.unwrap();
    end_steps(&swarm, StepState::Done).await;

    // The route moves when the new service has converged, which it does at once without replicas.
    let renamed = ServiceSpec { mode: Mode::Replicated { replicas: 0 }, ..other(OPEN) };
    send(&token, stack::DeployStackRequest { prune: true, ..project(&[&renamed]) }).await.unwrap();
    change(&swarm, &swarm.local(), CLOSED).await.unwrap();
    roll_out(&swarm).await;

    assert_eq!(stored(&swarm, "shop_other").spec.routes, web(CLOSED).routes);
    swarm.stop().await;
}

#[tokio::test]
async fn a_running_deploy_does_not_end_what_an_admin_tightens_meanwhile() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    deploy(&token, &web("shop:80,allow=10.0.0.0/7")).await.unwrap();
    end_steps(&swarm, StepState::Done).await;

    deploy(&token, &web(OPEN)).await.unwrap();
    change(&swarm, &swarm.local(), CLOSED).await.unwrap();
    roll_out(&swarm).await;

    assert_eq!(stored(&swarm, "shop_web").spec.routes, web(CLOSED).routes);
    swarm.stop().await;
}

#[tokio::test]
async fn an_automatic_rollback_keeps_the_protection_that_its_revision_lacks() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    let version = |routes, argument: &str| {
        let mut spec = web(routes);
        Arc::make_mut(&mut spec.task).container.args = vec![argument.into()];
        project(&[&spec])
    };
    send(&token, version(OPEN, "good")).await.unwrap();
    end_steps(&swarm, StepState::Done).await;
    send(&swarm.local(), version(CLOSED, "broken")).await.unwrap();
    end_steps(&swarm, StepState::Failed).await;

    send(&token, stack::DeployStackRequest { atomic: true, ..version(CLOSED, "bad") }).await.unwrap();
    end_steps(&swarm, StepState::Failed).await;

    let spec = stored(&swarm, "shop_web").spec;
    assert_eq!(spec.task.container.args, ["good"]);
    assert_eq!(spec.routes, web(CLOSED).routes);
    swarm.stop().await;
}

#[tokio::test]
async fn an_admins_update_that_is_rolled_back_lifts_no_limit() {
    let (swarm, token) = closed_shop().await;
    let mut opened = web(OPEN);
    Arc::make_mut(&mut opened.task).container.args = vec!["bad".into()];
    update(&swarm.local(), &stored(&swarm, "shop_web"), Some(opened)).await.unwrap();
    fail_update(&swarm).await;

    assert_eq!(stored(&swarm, "shop_web").spec.routes, web(CLOSED).routes);
    assert_refused(change(&swarm, &token, OPEN).await, LIMITED);
    swarm.stop().await;
}

#[tokio::test]
async fn a_login_that_an_admin_has_taken_away_does_not_return() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    let deploy = async |client: &Client, users: &[&str]| -> Result<(), Status> {
        let Annotations { name, labels } = in_stack("shop", "users");
        let annotations = Some(wire::Annotations { name, labels: labels.to_map() });
        let secrets =
            vec![wire::SecretSpec { annotations, data: users.concat().into(), ..Default::default() }];

        let site = project(&[&web("shop:80,basic-auth=secret:shop_users")]);
        send(client, stack::DeployStackRequest { secrets, ..site }).await?;
        end_steps(&swarm, StepState::Done).await;
        Ok(())
    };
    deploy(&token, &[ANN, BOB]).await.unwrap();
    deploy(&swarm.local(), &[ANN_LATER]).await.unwrap();

    assert_refused(deploy(&token, &[ANN, BOB]).await, "2 logins");
    assert_refused(deploy(&token, &[ANN_LATER, BOB]).await, "1 login");
    assert_refused(change(&swarm, &token, OPEN).await, "to basic-auth=secret:shop_users");
    deploy(&token, &[ANN_LATER, EVE]).await.unwrap();

    deploy(&swarm.local(), &[ANN_LATER, BOB]).await.unwrap();
    deploy(&token, &[ANN_LATER]).await.unwrap();
    deploy(&token, &[ANN_LATER, BOB]).await.unwrap();
    swarm.stop().await;
}
