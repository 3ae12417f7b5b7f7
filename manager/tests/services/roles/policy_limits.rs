//! A stack's token cannot loosen the network policy that an admin has set.

use manager::control::orchestrator::{Action, Cause, Orchestrator};

use super::*;

const LIMITED: &str = "an admin has limited";
const API: &str = "10.1.0.0/16";
const OTHER: &str = "10.2.0.0/16";

fn policy(rules: &str) -> Policy {
    Policy { rules: rules.split_whitespace().map(|rule| rule.parse().unwrap()).collect(), is_audit: false }
}

fn web(inbound: &str, egress: &str) -> ServiceSpec {
    ServiceSpec { inbound: policy(inbound), ..spec("shop", |task| task.egress = policy(egress)) }
}

fn shop(rules: &str, default: &str, argument: &str) -> stack::DeployStackRequest {
    let mut service = web(rules, rules);
    Arc::make_mut(&mut service.task).container.args = vec![argument.into()];
    let mut net = NetworkSpec { annotations: in_stack("shop", "net"), ..NetworkSpec::default() };
    net.driver =
        Driver { name: OVERLAY_DRIVER.into(), options: [(POLICY_OPTION.into(), default.into())].into() };

    let mut request = project(&[&service]);
    request.spec.as_mut().unwrap().networks.push((&net).into());
    request
}

#[tokio::test]
async fn an_admins_rules_hold_on_every_path_until_an_admin_lifts_them() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    let change = async |client: &Client, spec| update(client, &stored(&swarm, "shop_web"), spec).await;

    create(&token, &web("api", "")).await.unwrap();
    change(&swarm.local(), Some(web("api", "any:443"))).await.unwrap();
    assert_eq!(change(&token, None).await.unwrap().spec.task.egress, policy("any:443"));
    assert_refused(deploy(&token, &web("api", "any")).await, LIMITED);
    for looser in [web("api", "any"), web("api", "")] {
        assert_refused(change(&token, Some(looser)).await, LIMITED);
    }

    // The inbound rules are the token's own.
    change(&token, Some(web("any", "none"))).await.unwrap();
    remove(&token, &stored(&swarm, "shop_web")).await;
    assert_refused(create(&token, &web("", "")).await, LIMITED);
    create(&token, &web("", "any:443")).await.unwrap();

    deploy(&swarm.local(), &web("api", "any")).await.unwrap();
    roll_out(&swarm).await;
    change(&token, Some(web("api", "any"))).await.unwrap();
    assert_refused(change(&token, Some(web("api db", "any"))).await, "to allow-from api");
    swarm.stop().await;
}

#[tokio::test]
async fn an_admins_clients_of_a_port_hold_until_an_admin_lifts_them() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    let publishing = |published, target, clients: &[&str]| {
        let allow = clients.iter().map(|subnet| subnet.parse().unwrap()).collect();
        let port = PortConfig { published: Some(published), target, allow, ..PortConfig::default() };
        ServiceSpec { ports: vec![port], ..web("", "") }
    };
    let change = async |client: &Client, spec| update(client, &stored(&swarm, "shop_web"), Some(spec)).await;

    create(&token, &publishing(8080, 80, &[OTHER])).await.unwrap();
    change(&token, publishing(8080, 80, &[])).await.unwrap();
    change(&swarm.local(), publishing(8080, 80, &[API])).await.unwrap();
    for open in [publishing(8080, 80, &[]), publishing(8081, 80, &[OTHER]), publishing(8080, 81, &[])] {
        assert_refused(change(&token, open).await, "the clients of port 8080");
    }

    change(&token, publishing(8080, 80, &["10.1.1.0/24"])).await.unwrap();
    change(&swarm.local(), publishing(8080, 80, &[])).await.unwrap();
    change(&token, publishing(8081, 80, &[])).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn an_admins_default_yields_only_to_rules_that_name_services() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "bank").await;
    set_default(&token, DefaultPolicy::Deny).await.unwrap();
    set_default(&token, DefaultPolicy::Allow).await.unwrap();

    set_default(&swarm.local(), DefaultPolicy::Deny).await.unwrap();
    assert_refused(set_default(&token, DefaultPolicy::Allow).await, LIMITED);
    assert_refused(set_default(&token, DefaultPolicy::Audit).await, LIMITED);

    let service = stored(&swarm, "bank_web");
    let with = |inbound| Some(ServiceSpec { inbound, ..spec("bank", |task| attach(task, vec![])) });
    for wide in [policy("any"), policy("0.0.0.0/0"), Policy { is_audit: true, ..policy("none") }] {
        assert_refused(update(&token, &service, with(wide)).await, LIMITED);
    }
    update(&token, &service, with(policy("bank_api:80"))).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_tokens_failed_atomic_deploy_returns_to_the_admins_rules() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    deploy(&token, &web("", "")).await.unwrap();
    roll_out(&swarm).await;
    let before = update(&swarm.local(), &stored(&swarm, "shop_web"), Some(web("", "none"))).await.unwrap();

    let mut next = web("", "none");
    Arc::make_mut(&mut next.task).container.args = vec!["false".into()];
    let failing = ServiceSpec { annotations: in_stack("shop", "new"), ..web("", "") };
    send(&token, stack::DeployStackRequest { atomic: true, ..project(&[&next, &failing]) }).await.unwrap();
    roll_out(&swarm).await;
    remove(&token, &stored(&swarm, "shop_new")).await;
    roll_out(&swarm).await;

    assert_eq!(stored(&swarm, "shop_web").spec, before.spec);
    swarm.stop().await;
}

#[tokio::test]
async fn an_automatic_rollback_keeps_the_limits_that_its_revision_lacks() {
    // With "good", the rollback has nothing to change, and must still replace the failed rollout.
    for argument in ["bad", "good"] {
        let swarm = swarm().await;
        let token = with_token(&swarm, Role::Operator, "shop").await;
        send(&token, shop("", "allow", "good")).await.unwrap();
        end_steps(&swarm, StepState::Done).await;
        send(&swarm.local(), shop("none", "deny", "broken")).await.unwrap();
        end_steps(&swarm, StepState::Failed).await;

        let atomic = stack::DeployStackRequest { atomic: true, ..shop("none", "deny", argument) };
        send(&token, atomic).await.unwrap();
        end_steps(&swarm, StepState::Failed).await;

        let spec = stored(&swarm, "shop_web").spec;
        assert_eq!(spec.task.container.args, ["good"]);
        assert_eq!([&spec.inbound, &spec.task.egress], [&policy("none"); 2]);

        let view = swarm.store.view();
        assert_eq!(view.networks().by_name("shop_net").unwrap().spec.default_policy(), DefaultPolicy::Deny);
        let warnings = view.stacks().by_name("shop").unwrap().rollout.warnings.concat();
        assert!(
            warnings.contains("is not rolled back") && warnings.contains("keeps a protection"),
            "{warnings}"
        );
        swarm.stop().await;
    }
}

#[tokio::test]
async fn an_admins_failed_atomic_deploy_loosens_no_limit() {
    for failed in ["any", "", OTHER, "none"] {
        let (swarm, token) = limited_shop().await;
        let atomic = stack::DeployStackRequest { atomic: true, ..shop(failed, "allow", "bad") };
        send(&swarm.local(), atomic).await.unwrap();
        end_steps(&swarm, StepState::Failed).await;

        assert_refused(send(&token, shop(OTHER, "deny", "good")).await, LIMITED);
        assert_refused(send(&token, shop(API, "allow", "good")).await, LIMITED);
        // The rollback has kept rules that are tighter.
        let rules = if failed == "none" { failed } else { API };
        assert_eq!(stored(&swarm, "shop_web").spec.inbound, policy(rules));
        send(&token, shop(rules, "deny", "next")).await.unwrap();
        swarm.stop().await;
    }
}

#[tokio::test]
async fn a_step_that_is_never_applied_loosens_no_limit() {
    let (swarm, token) = limited_shop().await;
    send(&swarm.local(), shop("any", "deny", "bad")).await.unwrap();
    set_steps(&swarm, StepState::Failed).await;

    assert_refused(send(&token, shop("any", "deny", "good")).await, "to allow-from 10.1.0.0/16");
    swarm.stop().await;
}

#[tokio::test]
async fn an_admins_update_that_is_rolled_back_loosens_no_limit() {
    let (swarm, token) = limited_shop().await;
    change_web(&swarm, &swarm.local(), "any").await.unwrap();
    fail_update(&swarm).await;

    assert_refused(change_web(&swarm, &token, "any").await, "to allow-from 10.1.0.0/16");
    swarm.stop().await;
}

#[tokio::test]
async fn a_tokens_failure_does_not_bring_a_lifted_limit_back() {
    let (swarm, token) = limited_shop().await;
    change_web(&swarm, &swarm.local(), "").await.unwrap();
    change_web(&swarm, &token, API).await.unwrap();
    change_web(&swarm, &token, "").await.unwrap();
    fail_update(&swarm).await;

    change_web(&swarm, &token, "any").await.unwrap();
    swarm.stop().await;
}

/// Returns a swarm in which an admin has limited `shop` to [`API`], and the stack's token.
async fn limited_shop() -> (Swarm, Client) {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    send(&swarm.local(), shop(API, "deny", "good")).await.unwrap();
    end_steps(&swarm, StepState::Done).await;
    (swarm, token)
}

async fn change_web(swarm: &Swarm, client: &Client, rules: &str) -> Result<Service, Status> {
    update(client, &stored(swarm, "shop_web"), Some(web(rules, rules))).await
}

/// Rolls `shop_web` back, as the orchestrator does when its new tasks fail.
pub(super) async fn fail_update(swarm: &Swarm) {
    let Service { id, spec_version, .. } = stored(swarm, "shop_web");
    let cause = Cause { phrase: "due to a failure".into(), task: None };
    let action = Action::RollBack { service: id, spec_version, cause };
    let apply = |tx: &mut raft_store::Transaction| {
        Orchestrator.apply(&action, tx.now(), tx);
        Ok::<_, ()>(())
    };

    swarm.store.update(&Actor::System, apply).await.unwrap();
    assert!(stored(swarm, "shop_web").is_rolling_back());
}

/// Applies the rollout of `shop`, and ends its steps as its tasks would.
pub(super) async fn end_steps(swarm: &Swarm, state: StepState) {
    roll_out(swarm).await;
    set_steps(swarm, state).await;
}

async fn set_steps(swarm: &Swarm, state: StepState) {
    let mut stack = Stack::clone(swarm.store.view().stacks().by_name("shop").unwrap());
    for (service, step) in &mut stack.rollout.steps {
        let failure = Failure { service: service.clone(), reason: "it has failed".into(), task: None };
        step.state = state;
        step.failure = (state == StepState::Failed).then_some(failure);
    }
    put(&swarm.store, [stack]).await;
    roll_out(swarm).await;
}
