//! What a token can do within its stacks.

use proto::stats::Query;
use proto::stats::summaries_client::SummariesClient;

use super::*;

fn agent(image: &str) -> ServiceSpec {
    let mut agent = spec("shop", |task| {
        task.container.image = image.into();
        task.container.privileged = true;
        task.container.data_references = vec![DataReference {
            kind: DataKind::Config,
            id: "".into(),
            name: "shop_script".into(),
            file: "/script".into(),
            uid: 0,
            gid: 0,
            mode: 0o444,
            is_pinned: false,
        }];
    });
    agent.annotations = in_stack("shop", "agent");
    agent
}

/// The versions of an ordinary service, of a privileged one, and of a config that the second one uses.
fn shop(web: &str, agent_image: &str, script: &str) -> stack::DeployStackRequest {
    let Annotations { name, labels } = in_stack("shop", "script");
    let annotations = Some(wire::Annotations { name, labels: labels.to_map() });
    stack::DeployStackRequest {
        configs: vec![wire::ConfigSpec {
            annotations,
            data: script.as_bytes().to_vec(),
            ..Default::default()
        }],
        ..project(&[&spec("shop", |task| task.container.image = web.into()), &agent(agent_image)])
    }
}

async fn deployed_by_admin() -> (Swarm, Client) {
    let swarm = swarm().await;
    send(&swarm.local(), shop("v1", "v1", "v1")).await.unwrap();
    roll_out(&swarm).await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    (swarm, token)
}

#[tokio::test]
async fn a_token_deploys_beside_an_admins_service_as_long_as_that_stays_the_same() {
    let (swarm, token) = deployed_by_admin().await;

    send(&token, shop("v2", "v1", "v1")).await.unwrap();
    roll_out(&swarm).await;
    assert_eq!(stored(&swarm, "shop_web").spec.task.container.image, "v2");
    assert_eq!(swarm.store.view().stacks().by_name("shop").unwrap().rollout.failures().next(), None);

    for changed in [shop("v2", "v2", "v1"), shop("v2", "v1", "v2")] {
        assert_refused(send(&token, changed.clone()).await, "shop_agent has privileged mode");
        let diff = send(&token, stack::DeployStackRequest { dry_run: true, ..changed }).await.unwrap();
        assert!(diff.would_be_refused && diff.warnings.concat().contains("would be refused"), "{diff:?}");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_tokens_rollout_does_not_bring_back_an_admins_service() {
    let (swarm, token) = deployed_by_admin().await;

    send(&token, shop("v2", "v1", "v1")).await.unwrap();
    remove(&token, &stored(&swarm, "shop_agent")).await;
    roll_out(&swarm).await;

    let view = swarm.store.view();
    assert_eq!(view.services().by_name("shop_agent"), None);
    assert!(
        view.stacks().by_name("shop").unwrap().rollout.failures().any(|it| it.reason.contains("role admin"))
    );
    swarm.stop().await;
}

#[tokio::test]
async fn host_names_on_a_shared_network_are_guarded_like_aliases() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "").await;
    let named = |stack, hostname: &str| {
        spec(stack, |task| {
            attach(task, vec![]);
            task.container.hostname = hostname.into();
        })
    };

    let guest = create(&swarm.local(), &named("shop", "a{{.Service.Labels.x}}")).await.unwrap();
    let mut relabelled = ServiceSpec::clone(&guest.spec);
    relabelled.annotations.labels.insert("x".into(), ".test".into());
    for wanted in [named("shop", "pay.test"), named("shop", "db"), relabelled] {
        assert_refused(deploy(&token, &wanted).await, "on the shared network bank_net");
        assert_refused(update(&token, &guest, Some(wanted)).await, "on the shared network bank_net");
    }
    update(&token, &guest, Some(named("shop", ""))).await.unwrap();

    let owner = stored(&swarm, "bank_web");
    assert_refused(update(&token, &owner, Some(named("bank", "pay.test"))).await, "the name pay.test");
    update(&token, &owner, Some(named("bank", "db"))).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn a_request_without_a_stack_means_those_of_the_token() {
    let swarm = swarm().await;
    let grant = Grant {
        role: Role::Operator.into(),
        stack: "shop".into(),
        more_stacks: vec!["shop_eu".into()],
        may_exec: false,
    };
    let token = with_grant(&swarm, grant).await;
    let unlabelled = |name: &str| ServiceSpec {
        annotations: Annotations { name: name.into(), ..Default::default() },
        ..spec("", |_| {})
    };

    for (name, stack) in [("shop_x", "shop"), ("shop_eu_x", "shop_eu")] {
        assert_eq!(create(&token, &unlabelled(name)).await.unwrap().spec.annotations.stack(), Some(stack));
    }
    assert_refused(create(&token, &unlabelled("bank_x")).await, "begins with shop_ or shop_eu_");

    let mut summaries = SummariesClient::new(token);
    assert_eq!(summaries.list_services(Query::default()).await.unwrap().get_ref().total, 2);
    summaries.list_routes(Query::default()).await.unwrap();
    let wider = Query { stack: "shop".into(), more_stacks: vec!["bank".into()], ..Query::default() };
    assert_refused(summaries.list_services(wider).await, "outside of stacks shop,shop_eu");
    swarm.stop().await;
}

#[tokio::test]
async fn a_refused_change_of_an_admins_service_names_the_settings() {
    let swarm = swarm().await;
    let token = with_token(&swarm, Role::Operator, "shop").await;
    let mut agent = spec("shop", |task| mount(task, MountType::Bind, "/etc", &[]));
    let service = create(&swarm.local(), &agent).await.unwrap();

    Arc::make_mut(&mut agent.task).container.env = vec!["KEY=hunter2".into()];
    assert_refused(deploy(&token, &agent).await, "the request changes environment.KEY");
    assert_refused(update(&token, &service, Some(agent)).await, "the request changes environment.KEY:");
    swarm.stop().await;
}

#[tokio::test]
async fn an_edit_has_an_author_spares_privileged_services_and_hides_its_value_from_viewers() {
    let (swarm, token) = deployed_by_admin().await;
    let mut deployed = Stack::clone(swarm.store.view().stacks().by_name("shop").unwrap());
    deployed.rollout.state = RolloutState::Deployed;
    deployed.rollout.steps.values_mut().for_each(|step| step.state = StepState::Done);
    swarm
        .store
        .update(&Actor::System, |tx| {
            tx.update(deployed.clone());
            Ok::<_, ()>(())
        })
        .await
        .unwrap();

    let edit = |service: &str| stack::SetEnvironmentRequest {
        name: "shop".into(),
        services: vec![service.into()],
        values: [("PASSWORD".into(), "hunter2".into())].into(),
        removed: Vec::new(),
    };
    let mut stranger = ControlClient::new(with_token(&swarm, Role::Operator, "bank").await);
    let mut operator = ControlClient::new(token);
    assert_refused(stranger.set_stack_environment(edit("shop_web")).await, "outside of stack bank");
    assert_refused(operator.set_stack_environment(edit("shop_agent")).await, "privileged");

    let edited = operator.set_stack_environment(edit("shop_web")).await.unwrap().into_inner().stack.unwrap();
    let mut viewer = ControlClient::new(with_token(&swarm, Role::Viewer, "shop").await);
    let history = &viewer.list_stacks(stack::ListStacksRequest::default()).await.unwrap().into_inner().stacks
        [0]
    .history;
    assert_eq!(history.len(), edited.history.len());
    assert!(history[1].author.starts_with("token "), "{history:?}");

    let current = stack::GetRevisionRequest { name: "shop".into(), revision: 0 };
    assert_refused(stranger.get_stack_revision(current.clone()).await, "outside of stack bank");
    for (client, expected) in [(&mut operator, "PASSWORD=hunter2"), (&mut viewer, "PASSWORD=[hidden]")] {
        let spec = client.get_stack_revision(current.clone()).await.unwrap().into_inner().spec.unwrap();
        let services = StackSpec::try_from(spec).unwrap().services;
        assert_eq!(Vec::from_iter(services.iter().flat_map(|it| &it.spec.task.container.env)), [expected]);
    }
}

#[tokio::test]
async fn a_token_lists_only_the_configs_of_its_stacks() {
    let (swarm, token) = deployed_by_admin().await;
    let list = async |client: Client| {
        SummariesClient::new(client).list_configs(Query::default()).await.unwrap().into_inner()
    };

    assert_eq!(list(token).await.objects[0].users[0].purpose, "file /script");
    assert_eq!(list(with_token(&swarm, Role::Operator, "bank").await).await.total, 0);
}
