//! What a deploy or a rollback does to changes that were made by hand, and to protections.

use std::sync::Arc;

use manager::features::stacks::{self, Options, Outcome, Rollouts};
use proto::model::*;
use raft_store::Transaction;
use tokio::time::advance;

use crate::support::*;

type Edit = fn(&mut ServiceSpec);

const NOTHING: Edit = |_| {};
const CLOSE: Edit = |spec| spec.inbound.rules.push("shop_api:80".parse().unwrap());
const SET_VARIABLE: Edit = |spec| container(spec).env.push("A=1".into());

fn container(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    &mut Arc::make_mut(&mut spec.task).container
}

fn shop(edit: Edit) -> StackSpec {
    let mut spec = ServiceSpec::clone(&service("shop_db", 0).spec);
    set_image(&mut spec, "app");
    spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
    edit(&mut spec);

    let db = StackService { spec, has_default_restart: false, restarts_with: Vec::new() };
    StackSpec { services: vec![db], ..StackSpec::default() }
}

async fn outcome(world: &World, request: impl Fn(&mut Transaction) -> Outcome + Sync) -> Outcome {
    let mut last = None;
    world.write(|tx| last = Some(request(tx))).await;
    last.unwrap()
}

async fn begin(world: &World, spec: &StackSpec) -> Outcome {
    outcome(world, |tx| {
        stacks::deploy(tx, "shop", spec, &[], Options::default(), &Default::default()).unwrap()
    })
    .await
}

async fn deploy(world: &World, spec: &StackSpec) -> Outcome {
    let outcome = begin(world, spec).await;
    finish(world).await;
    outcome
}

async fn finish(world: &World) {
    for _ in 0..10 {
        world.step(&Rollouts).await;
        world.work().await;
        advance(SECOND).await;
    }
}

async fn roll_back(world: &World, cause: Option<Failure>) -> Outcome {
    outcome(world, |tx| match &cause {
        Some(cause) => stacks::roll_back_automatically(tx, "shop", 1, cause).unwrap(),
        None => stacks::roll_back(tx, "shop", 1, &Default::default()).unwrap(),
    })
    .await
}

async fn by_hand(world: &World, edit: Edit) {
    let update = |tx: &mut Transaction| {
        let mut service = Service::clone(tx.services().by_name("shop_db").unwrap());
        edit(Arc::make_mut(&mut service.spec));
        tx.update(service);
    };
    world.write(update).await;
}

fn overwritten(outcome: &Outcome) -> String {
    outcome.changes.iter().map(|change| change.overwritten.join(", ")).collect()
}

/// An empty `part` stands for no warning.
#[track_caller]
fn assert_warns(warnings: &[String], part: &str) {
    assert_eq!(warnings.len(), usize::from(!part.is_empty()), "{warnings:?}");
    assert!(warnings.concat().contains(part), "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn a_deploy_names_what_it_overwrites_and_warns_about_protections() {
    // The first file, the change by hand, the second file, what is overwritten, and the warning.
    let cases: [(Edit, Edit, Edit, &str, &str); _] = [
        (NOTHING, SET_VARIABLE, NOTHING, "environment.A", ""),
        (NOTHING, NOTHING, SET_VARIABLE, "", ""),
        (NOTHING, CLOSE, CLOSE, "", ""),
        (NOTHING, CLOSE, SET_VARIABLE, "", "keeps a protection (allow-from)"),
        (CLOSE, NOTHING, NOTHING, "", "(allow-from): all its rules are removed"),
        (CLOSE, |spec| spec.inbound.rules[0].peer = Selector::Any, CLOSE, "allow-from", "made by hand"),
        (NOTHING, |spec| container(spec).read_only = true, NOTHING, "read_only", "made by hand"),
        (NOTHING, |spec| spec.mode = Mode::Replicated { replicas: 2 }, SET_VARIABLE, "", ""),
    ];

    for (first, edit, second, settings, warning) in cases {
        let world = World::with_nodes(0).await;
        deploy(&world, &shop(first)).await;
        by_hand(&world, edit).await;

        let outcome = begin(&world, &shop(second)).await;
        assert_eq!(overwritten(&outcome), settings);
        assert_warns(&outcome.warnings, warning);
    }
}

#[tokio::test(start_paused = true)]
async fn a_revision_that_was_never_applied_is_no_change_by_hand() {
    let world = World::with_nodes(0).await;
    deploy(&world, &shop(NOTHING)).await;
    begin(&world, &shop(SET_VARIABLE)).await;

    let outcome = begin(&world, &shop(SET_VARIABLE)).await;
    assert_eq!(outcome.changes[0].reasons, ["environment.A"]);
    assert_eq!(overwritten(&outcome), "");
}

/// Each kind of protection, and the same service without it.
const PROTECTIONS: [(Edit, Edit); 6] = [
    (CLOSE, NOTHING),
    (|spec| Arc::make_mut(&mut spec.task).egress.rules.push("none".parse().unwrap()), NOTHING),
    (|spec| publish(spec, &["10.0.0.0/8"]), |spec| publish(spec, &[])),
    (|spec| route(spec, "www:80,allow=10.0.0.0/8"), |spec| route(spec, "www:80")),
    (|spec| route(spec, "www:80,maintenance"), |spec| route(spec, "www:80")),
    (|spec| route(spec, "www:80 www/admin:80,forward-auth=https://sso.test"), |spec| route(spec, "www:80")),
];

fn publish(spec: &mut ServiceSpec, clients: &[&str]) {
    let allow = clients.iter().map(|subnet| subnet.parse().unwrap()).collect();
    spec.ports = vec![PortConfig { target: 80, published: Some(8080), allow, ..PortConfig::default() }];
}

fn route(spec: &mut ServiceSpec, routes: &str) {
    spec.routes = routes.split(' ').map(|route| route.parse().unwrap()).collect();
}

#[track_caller]
fn assert_protected_as(world: &World, edit: Edit) {
    let protections =
        |it: &ServiceSpec| (it.inbound.clone(), it.task.egress.clone(), it.ports.clone(), it.routes.clone());
    let actual = protections(&world.store.view().services().by_name("shop_db").unwrap().spec);
    assert_eq!(actual, protections(&shop(edit).services[0].spec));
}

fn failure() -> Failure {
    Failure { service: "shop_db".into(), reason: "it has failed".into(), task: None }
}

#[tokio::test(start_paused = true)]
async fn a_protection_that_was_set_by_hand_outlasts_deploys_and_rollbacks() {
    for (closed, open) in PROTECTIONS {
        let world = World::with_nodes(0).await;
        deploy(&world, &shop(open)).await;
        by_hand(&world, closed).await;

        let mut changed = shop(open);
        SET_VARIABLE(&mut changed.services[0].spec);
        for spec in [shop(open), changed] {
            assert_warns(&deploy(&world, &spec).await.warnings, "ends it");
            assert_protected_as(&world, closed);
        }
        for cause in [None, Some(failure())] {
            roll_back(&world, cause).await;
            finish(&world).await;
            assert_protected_as(&world, closed);
        }

        // The revision that an atomic deploy saves does not hand the protection to the project.
        by_hand(&world, SET_VARIABLE).await;
        let atomic = Options { atomic: true, ..Options::default() };
        outcome(&world, |tx| {
            stacks::deploy(tx, "shop", &shop(open), &[], atomic, &Default::default()).unwrap()
        })
        .await;
        let fallback = world.store.view().stacks().by_name("shop").unwrap().rollout.fallback.unwrap();
        outcome(&world, |tx| stacks::roll_back_automatically(tx, "shop", fallback, &failure()).unwrap())
            .await;
        finish(&world).await;
        deploy(&world, &shop(open)).await;
        assert_protected_as(&world, closed);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_that_was_protected_by_hand_is_dropped_or_renamed() {
    for (closed, open) in &PROTECTIONS[..5] {
        let world = World::with_nodes(0).await;
        deploy(&world, &shop(*open)).await;
        by_hand(&world, *closed).await;

        let mut renamed = shop(*open);
        let spec = &mut renamed.services[0].spec;
        spec.annotations.name = "shop_store".into();
        spec.routes.iter_mut().for_each(|route| route.host = "typo:80".parse::<Route>().unwrap().host);

        let pruning = Options { prune: true, ..Options::default() };
        let mut trial = Transaction::trial_on(world.store.view(), world.now());
        let refusal =
            stacks::deploy(&mut trial, "shop", &renamed, &[], pruning, &Default::default()).unwrap_err();
        assert!(refusal.to_string().contains("a protection that was set by hand"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_port_keeps_its_clients_with_another_target() {
    let (closed, open) = PROTECTIONS[2];
    let world = World::with_nodes(0).await;
    deploy(&world, &shop(open)).await;
    by_hand(&world, closed).await;

    let mut retargeted = shop(open);
    retargeted.services[0].spec.ports[0].target = 81;
    deploy(&world, &retargeted).await;
    roll_back(&world, Some(failure())).await;
    finish(&world).await;

    assert_protected_as(&world, closed);
}

#[tokio::test(start_paused = true)]
async fn a_protection_of_the_project_outlasts_a_rollback_and_ends_with_its_line() {
    for (closed, open) in PROTECTIONS {
        let world = World::with_nodes(0).await;
        deploy(&world, &shop(open)).await;
        deploy(&world, &shop(closed)).await;

        // The waiting client reads the rollout's warnings.
        assert_warns(&roll_back(&world, Some(failure())).await.stack.rollout.warnings, "ends it");
        finish(&world).await;
        assert_protected_as(&world, closed);

        deploy(&world, &shop(closed)).await;
        deploy(&world, &shop(open)).await;
        assert_protected_as(&world, open);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rule_is_replaced_by_a_project_that_names_it_and_returns_with_a_rollback() {
    const OTHER: Edit = |spec| spec.inbound.rules = vec!["shop_web:80".parse().unwrap()];
    const THIRD: Edit = |spec| spec.inbound.rules = vec!["shop_cron:80".parse().unwrap()];
    let world = World::with_nodes(0).await;
    deploy(&world, &shop(CLOSE)).await;
    by_hand(&world, OTHER).await;

    deploy(&world, &shop(CLOSE)).await;
    assert_protected_as(&world, OTHER);
    deploy(&world, &shop(THIRD)).await;
    assert_protected_as(&world, THIRD);
    roll_back(&world, None).await;
    finish(&world).await;
    assert_protected_as(&world, CLOSE);
}

fn with_default(policy: Option<DefaultPolicy>) -> StackSpec {
    let mut network = network("shop_default", &[]).spec;
    network.driver.name = OVERLAY_DRIVER.into();
    network.driver.options.extend(policy.map(|policy| (POLICY_OPTION.into(), policy.name().into())));
    network.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
    StackSpec { networks: vec![network], ..shop(NOTHING) }
}

async fn set_default(world: &World, policy: DefaultPolicy) {
    let update = |tx: &mut Transaction| {
        let mut network = Network::clone(tx.networks().by_name("shop_default").unwrap());
        network.spec.driver.options.insert(POLICY_OPTION.into(), policy.name().into());
        tx.update(network);
    };
    world.write(update).await;
}

fn default_policy(world: &World) -> DefaultPolicy {
    world.store.view().networks().by_name("shop_default").unwrap().spec.default_policy()
}

#[tokio::test(start_paused = true)]
async fn a_default_policy_goes_with_its_revision_and_that_of_the_operator_comes_back() {
    for (of_operator, named, warning) in [
        (DefaultPolicy::Allow, "", "from deny to allow"),
        (DefaultPolicy::Audit, "policy", "from deny to audit"),
        (DefaultPolicy::Deny, "", ""),
    ] {
        let open = with_default(None);
        let closed = with_default(Some(DefaultPolicy::Deny));
        let world = World::with_nodes(0).await;
        deploy(&world, &open).await;
        set_default(&world, of_operator).await;
        assert_eq!(deploy(&world, &open).await.changes, []);

        assert_eq!(overwritten(&deploy(&world, &closed).await), named);
        assert_eq!(default_policy(&world), DefaultPolicy::Deny);
        assert_warns(&roll_back(&world, None).await.warnings, warning);
        assert_eq!(default_policy(&world), of_operator);

        deploy(&world, &closed).await;
        assert_warns(&deploy(&world, &open).await.warnings, warning);
        assert_eq!(default_policy(&world), of_operator);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_a_default_policy_that_was_set_after_the_deploy() {
    let world = World::with_nodes(0).await;
    deploy(&world, &with_default(None)).await;
    deploy(&world, &with_default(Some(DefaultPolicy::Audit))).await;
    set_default(&world, DefaultPolicy::Deny).await;

    roll_back(&world, None).await;
    assert_eq!(default_policy(&world), DefaultPolicy::Deny);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_brings_back_the_labels_of_an_earlier_release_as_mere_labels() {
    let labels = ["swarmd.team", "swarmd.privileged"].map(|key| (key.to_owned(), "true".to_owned()));
    let mut old = with_default(None);
    old.services[0].spec.annotations.labels.extend(labels.clone());
    old.networks[0].annotations.labels.extend(labels);

    let world = World::with_nodes(0).await;
    deploy(&world, &with_default(None)).await;
    deploy(&world, &shop(SET_VARIABLE)).await;
    let store_as_first = |tx: &mut Transaction| {
        stacks::deploy(&mut tx.trial(), "shop", &old, &[], Options::default(), &Default::default())
            .unwrap_err();
        let first = Revision::clone(
            tx.revisions().get(&tx.stacks().by_name("shop").unwrap().revision_id(1)).unwrap(),
        );
        tx.update(Revision { spec: old.clone(), ..first });
    };
    world.write(store_as_first).await;

    roll_back(&world, None).await;
    world.step(&Rollouts).await;

    let view = world.store.view();
    let spec = &view.services().by_name("shop_db").unwrap().spec;
    assert_eq!(spec.annotations, old.services[0].spec.annotations);
    assert!(!spec.task.container.privileged);
}

#[tokio::test(start_paused = true)]
async fn a_deploy_names_the_route_that_it_drops() {
    let world = World::with_nodes(0).await;
    deploy(&world, &shop(NOTHING)).await;
    by_hand(&world, |spec| spec.routes.push("www:80".parse().unwrap())).await;

    assert_warns(&begin(&world, &shop(NOTHING)).await.warnings, "www is no longer served");
}

fn user_list(names: &[&str]) -> DataSpec {
    let lines =
        Vec::from_iter(names.iter().map(|name| format!("{name}:{{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g=")));
    let annotations =
        Annotations { name: "shop_users".into(), ..shop(NOTHING).services[0].spec.annotations.clone() };
    DataSpec {
        kind: DataKind::Secret,
        annotations,
        data: Arc::new(Sensitive::new(lines.join("\n").into_bytes())),
        is_template: false,
    }
}

fn deploy_users(tx: &mut Transaction) -> Outcome {
    deploy_list(tx, &["ann", "bob"])
}

fn deploy_list(tx: &mut Transaction, names: &[&str]) -> Outcome {
    let data = [user_list(names)];
    stacks::deploy(tx, "shop", &shop(NOTHING), &data, Options::default(), &Default::default()).unwrap()
}

fn remove_user(tx: &mut Transaction) {
    let old = DataObject::clone(tx.data_objects().by_name(DataKind::Secret, "shop_users").unwrap());
    let new = DataObject { id: "by-hand".into(), revision: 2, spec: user_list(&["ann"]), ..old.clone() };
    tx.update(DataObject { is_retired: true, ..old });
    tx.create(new);
}

#[tokio::test(start_paused = true)]
async fn a_rollout_says_that_a_removed_user_regains_access() {
    for is_rollback in [false, true] {
        let world = World::with_nodes(0).await;
        outcome(&world, deploy_users).await;
        deploy(&world, &shop(NOTHING)).await;
        by_hand(&world, |spec| spec.routes.push("www:80,basic-auth=secret:shop_users".parse().unwrap()))
            .await;
        world.write(remove_user).await;

        let plan =
            if is_rollback { roll_back(&world, None).await } else { outcome(&world, deploy_users).await };
        assert_eq!(plan.changes[0].overwritten, ["content"], "{plan:?}");
        assert!(plan.warnings.concat().contains("1 user regains access to www"), "{plan:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_user_regains_nothing() {
    let world = World::with_nodes(0).await;
    outcome(&world, deploy_users).await;
    deploy(&world, &shop(NOTHING)).await;
    by_hand(&world, |spec| spec.routes.push("www:80,basic-auth=secret:shop_users".parse().unwrap())).await;
    world.write(remove_user).await;

    let plan = outcome(&world, |tx| deploy_list(tx, &["ann", "eve"])).await;
    assert_eq!(plan.changes[0].overwritten, ["content"], "{plan:?}");
    assert!(!plan.warnings.concat().contains("regain"), "{plan:?}");
}
