//! Each role of a token against every call, and against what a request contains.

mod access_logs;
mod audit;
mod credentials;
mod images;
mod operations;
mod policy_limits;
mod route_limits;
mod routes;
mod sign_in;
mod split_routes;
mod stacks;
mod tokens;

use std::sync::Arc;

use manager::api::access::paths;
use manager::features::stacks::Rollouts;
use manager::infra::reconcile::{Reconciler as _, WorkItems};
use proto::account::accounts_client::AccountsClient;
use proto::account::{CreateTokenRequest, Grant, ListAuditRequest, Role};
use proto::model::*;
use proto::network::SetDefaultRequest;
use proto::network::policies_client::PoliciesClient;
use proto::wire::control_client::ControlClient;
use proto::{stack, wire};
use raft_store::Actor;
use tonic::client::Grpc;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::fixtures::{network, put, service, task};
use crate::swarm::{Client, Swarm};

const VIEWER: &str = "Control/GetNode Control/ListNodes Control/GetTask Control/ListTasks Control/GetService Control/ListService \
    Control/GetNetwork Control/ListNetworks Control/GetCluster Control/ListClusters Control/ListVolumePlacements Control/ListStacks \
    GetStackRevision \
    .Logs/ Summaries/ WhoAmI GetDashboard CreateLogin LogIn LogOut Images/List Operations/List Volumes/List Node/Info Node/ListEvents ListFlows \
    Backups/List Standbys/List Operations/History Sources/List ImageUpdates/List";
const NOT_FOR_VIEWERS: [&str; 4] =
    ["Summaries/PreviewRollback", "Summaries/ListSecrets", "Summaries/ListConfigs", "Volumes/ListNodeData"];
/// A viewer may trace only between two services.
const OPERATOR: &str = "Control/UpdateNode RouteWeights RouteMaintenance RemoveTask Service Control/CreateNetwork Control/RemoveNetwork Secret Config Stack \
    OneOff Keys/Rotate Operations/ Diagnosis/Trace ResolveImage Policies/ Images/Upload Backups/Create Backups/Restore \
    Standbys/ Verifications/ Certificates/Renew GetRenewals Sources/ ImageUpdates/";
const ADMIN: &str = "Control/ Token SetDashboard Providers/ Notifications/ ListAudit NodeRequests/Open Images/Push Images/Remove Volumes/Place GetUnlockKey \
    Upgrades/ SaveSnapshot CheckOverlay Backups/ Recoveries/ Certificates/";

async fn with_token(swarm: &Swarm, role: Role, stack: &str) -> Client {
    with_grant(swarm, Grant { role: role.into(), stack: stack.into(), ..Grant::default() }).await
}

pub async fn with_grant(swarm: &Swarm, grant: Grant) -> Client {
    let grant = Some(grant);
    let issued = AccountsClient::new(swarm.local())
        .create_token(CreateTokenRequest { grant, ..Default::default() })
        .await;
    swarm.client(&format!("token {}", issued.unwrap().into_inner().secret))
}

/// After many refusals, the code is that of the rate limit.
fn is_refusal(status: &Status) -> bool {
    matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated)
        || status.message().contains("too many refused")
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Status>, reason: &str) {
    assert!(
        result.as_ref().is_err_and(|it| is_refusal(it) && it.message().contains(reason)),
        "{reason}: {result:?}"
    );
}

fn in_stack(stack: &str, name: &str) -> Annotations {
    Annotations { name: format!("{stack}_{name}"), labels: [(STACK_LABEL.into(), stack.into())].into() }
}

pub fn spec(stack: &str, change: impl FnOnce(&mut TaskSpec)) -> ServiceSpec {
    let mut spec =
        ServiceSpec { annotations: in_stack(stack, "web"), ..ServiceSpec::clone(&service(1, &[]).spec) };
    change(Arc::make_mut(&mut spec.task));
    spec
}

async fn create(client: &Client, spec: &ServiceSpec) -> Result<Service, Status> {
    let answer = ControlClient::new(client.clone())
        .create_service(wire::CreateServiceRequest { spec: Some(spec.into()) })
        .await?;
    Ok(answer.into_inner().service.unwrap().try_into().unwrap())
}

/// Without a spec, it is a rollback.
async fn update(client: &Client, service: &Service, spec: Option<ServiceSpec>) -> Result<Service, Status> {
    let request = wire::UpdateServiceRequest {
        service_id: service.id.to_string(),
        service_version: Some(wire::Version { index: service.meta.version }),
        rollback: spec.is_none().into(),
        spec: spec.as_ref().map(Into::into),
        ..Default::default()
    };
    Ok(ControlClient::new(proto::capabilities::reporting(client.clone()))
        .update_service(request)
        .await?
        .into_inner()
        .service
        .unwrap()
        .try_into()
        .unwrap())
}

async fn deploy(client: &Client, spec: &ServiceSpec) -> Result<(), Status> {
    send(client, project(&[spec])).await.map(drop)
}

fn project(specs: &[&ServiceSpec]) -> stack::DeployStackRequest {
    let services =
        specs.iter().map(|&spec| stack::StackService { spec: Some(spec.into()), ..Default::default() });
    stack::DeployStackRequest {
        name: specs[0].annotations.stack().unwrap().into(),
        spec: Some(stack::StackSpec { services: services.collect(), ..Default::default() }),
        ..Default::default()
    }
}

async fn send(client: &Client, project: stack::DeployStackRequest) -> Result<stack::RolloutResponse, Status> {
    Ok(ControlClient::new(client.clone()).deploy_stack(project).await?.into_inner())
}

/// Takes the steps of the leader that need no task to run.
async fn roll_out(swarm: &Swarm) {
    let step = |tx: &mut raft_store::Transaction| {
        let actions = Rollouts.plan(tx, &WorkItems::All, tx.now()).actions;
        actions.iter().for_each(|action| Rollouts.apply(action, tx.now(), tx));
        Ok::<_, ()>(actions.len())
    };
    while swarm.store.update(&Actor::System, step).await.unwrap() > 0 {}
}

fn stored(swarm: &Swarm, name: &str) -> Service {
    Service::clone(swarm.store.view().services().by_name(name).unwrap())
}

async fn remove(client: &Client, service: &Service) {
    let request = wire::RemoveServiceRequest { service_id: service.id.to_string() };
    ControlClient::new(client.clone()).remove_service(request).await.unwrap();
}

async fn set_default(client: &Client, policy: DefaultPolicy) -> Result<(), Status> {
    let request = SetDefaultRequest { network_id: network(1).id.to_string(), policy: policy.into() };
    PoliciesClient::new(client.clone()).set_default(request).await.map(drop)
}

fn mount(task: &mut TaskSpec, kind: MountType, source: &str, options: &[(&str, &str)]) {
    let options = options.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let volume =
        VolumeOptions { driver: Some(Driver { name: String::new(), options }), ..Default::default() };
    let volume = (kind == MountType::Volume).then_some(volume);
    task.container.mounts.push(Mount {
        kind,
        source: source.into(),
        target: "/m".into(),
        volume,
        ..Mount::default()
    });
}

fn attach(task: &mut TaskSpec, aliases: Vec<String>) {
    task.networks = vec![AttachmentConfig {
        network: "bank_net".into(),
        aliases,
        addresses: vec![],
        options: Default::default(),
    }];
}

/// Privileges are allowed in it, and the stack `bank` has a network and a service with a volume.
async fn swarm() -> Swarm {
    let swarm = Swarm::start().await;
    let mut cluster = Cluster::clone(swarm.store.view().cluster().unwrap());
    cluster.spec.task_policy = TaskPolicy { allow_privileged: true, allow_devices: true };
    put(&swarm.store, [cluster]).await;
    let mut net = network(1);
    net.spec.annotations = in_stack("bank", "net");
    put(&swarm.store, [net]).await;
    create(&swarm.local(), &spec("bank", |task| mount(task, MountType::Volume, "shop_lent", &[])))
        .await
        .unwrap();
    swarm
}

#[tokio::test]
async fn each_role_can_make_its_calls_and_no_others() {
    let swarm = Swarm::start().await;
    let guessed = swarm.client(&format!("token SWMAPI-1-{:050}-{:025}", 0, 0));
    let mut clients = vec![("", guessed)];
    for (more, role) in [(VIEWER, Role::Viewer), (OPERATOR, Role::Operator), (ADMIN, Role::Admin)] {
        clients.push((more, with_token(&swarm, role, "").await));
    }
    let mut allowed = Vec::new();
    for (more, client) in clients {
        allowed.extend(more.split_whitespace());
        let mut client = Grpc::new(client);
        for path in paths() {
            client.ready().await.unwrap();
            let called =
                client.unary(Request::new(()), path.parse().unwrap(), ProstCodec::<(), ()>::default()).await;
            let is_withheld = more == VIEWER && NOT_FOR_VIEWERS.iter().any(|part| path.contains(part));
            let is_allowed = allowed.iter().any(|part| path.contains(part)) && !is_withheld;
            assert_eq!(
                called.as_ref().is_err_and(is_refusal),
                !is_allowed,
                "{path} with {more:?}: {called:?}"
            );
        }
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_stacks_token_neither_upgrades_nodes_nor_saves_a_snapshot() {
    let swarm = Swarm::start().await;
    let mut client = Grpc::new(with_token(&swarm, Role::Operator, "shop").await);

    for path in paths().filter(|path| path.contains(".Upgrades/") || path.ends_with("/SaveSnapshot")) {
        client.ready().await.unwrap();
        let called =
            client.unary(Request::new(()), path.parse().unwrap(), ProstCodec::<(), ()>::default()).await;
        assert_refused(called, "admin");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn power_over_a_node_and_foreign_resources_need_an_admin_on_every_path() {
    type Change = fn(&mut TaskSpec);
    let cases: [(&str, Change); 17] = [
        ("host mount /etc", |it| mount(it, MountType::Bind, "/etc", &[])),
        ("docker.sock", |it| mount(it, MountType::Bind, "/var/run/docker.sock", &[])),
        ("host mount shop_x", |it| {
            mount(it, MountType::Volume, "shop_x", &[("type", "none"), ("o", "bind"), ("device", "/")]);
        }),
        ("privileged mode", |it| it.container.privileged = true),
        ("metadata service", |it| it.allow_metadata = true),
        ("capabilities", |it| it.container.capability_add = vec!["CAP_SYS_ADMIN".into()]),
        ("security profile", |it| {
            it.container.privileges.get_or_insert_default().apparmor = Some(AppArmorMode::Disabled);
        }),
        ("security profile", |it| {
            it.container.privileges.get_or_insert_default().selinux.get_or_insert_default().disable = true;
        }),
        ("security profile", |it| {
            it.container.privileges.get_or_insert_default().selinux.get_or_insert_default().level =
                "s0".into();
        }),
        ("host's network", |it| it.network_mode = NetworkMode::Host),
        ("external network bank_net", |it| attach(it, vec![])),
        ("external service bank_web", |it| {
            (it.network_mode, it.network_owner) = (NetworkMode::None, Some("bank_web".into()));
        }),
        ("external volume bank_data", |it| mount(it, MountType::Volume, "bank_data", &[])),
        ("external volume shop_lent", |it| mount(it, MountType::Volume, "shop_lent", &[])),
        ("external volume shop_eu_data", |it| mount(it, MountType::Volume, "shop_eu_data", &[])),
        ("external volume", |it| mount(it, MountType::Volume, r#"shop_{{"eu"}}_data"#, &[])),
        ("log driver", |it| it.log_driver = Some(Driver { name: "syslog".into(), ..Default::default() })),
    ];
    for (reason, change) in cases {
        let (swarm, wanted) = (swarm().await, spec("shop", change));
        with_token(&swarm, Role::Operator, "shop_eu").await;
        let (operator, admin) =
            (with_token(&swarm, Role::Operator, "shop").await, with_token(&swarm, Role::Admin, "").await);
        assert_refused(create(&operator, &wanted).await, reason);
        assert_refused(deploy(&operator, &wanted).await, reason);
        let plain = spec("shop", |it| mount(it, MountType::Volume, "shop_data", &[]));
        let web = create(&operator, &plain).await.unwrap();
        assert_refused(update(&operator, &web, Some(wanted.clone())).await, reason);
        let web = update(&admin, &web, Some(wanted)).await.unwrap();
        let web = update(&admin, &web, Some(plain)).await.unwrap();
        assert_refused(update(&operator, &web, None).await, reason);
        swarm.stop().await;
    }
}

#[tokio::test]
async fn only_an_admin_gives_a_stack_the_volume_of_a_removed_one() {
    let swarm = swarm().await;
    let left = Volume::new("shop_eu_data".into(), VolumeKind::Named);
    put(&swarm.store, [Volume { owner: Some("shop_eu".into()), ..left }]).await;
    let wanted = spec("shop", |task| {
        mount(task, MountType::Volume, "shop_eu_data", &[]);
        task.container.mounts[0].volume.get_or_insert_default().labels = in_stack("shop", "").labels;
    });

    let operator = with_token(&swarm, Role::Operator, "shop").await;
    assert_refused(deploy(&operator, &wanted).await, "taking over the volume shop_eu_data");
    deploy(&swarm.local(), &wanted).await.unwrap();
    swarm.stop().await;
}

#[tokio::test]
async fn an_operator_keeps_what_an_admin_has_granted_but_runs_no_code_with_privileges() {
    let swarm = swarm().await;
    let operator = with_token(&swarm, Role::Operator, "").await;
    let changed = |service: &Service, change: fn(&mut TaskSpec)| {
        let mut spec =
            ServiceSpec { mode: Mode::Replicated { replicas: 5 }, ..ServiceSpec::clone(&service.spec) };
        change(Arc::make_mut(&mut spec.task));
        Some(spec)
    };
    let shop = create(&swarm.local(), &spec("shop", |it| attach(it, vec![]))).await.unwrap();
    let shop =
        update(&operator, &shop, changed(&shop, |it| it.container.image = "other".into())).await.unwrap();
    deploy(&operator, &spec("shop", |it| attach(it, vec![]))).await.unwrap();
    assert_refused(
        update(&operator, &shop, changed(&shop, |it| attach(it, vec!["db".into()]))).await,
        "bank_net",
    );
    let moved = ServiceSpec {
        annotations: Annotations { name: "shop_web".into(), ..in_stack("bank", "") },
        ..spec("shop", |_| {})
    };
    assert_refused(update(&operator, &shop, Some(moved)).await, "to another stack");

    let agent = create(&swarm.local(), &spec("agent", |it| it.container.privileged = true)).await.unwrap();
    let agent = update(&operator, &agent, changed(&agent, |it| it.force_update += 1)).await.unwrap();
    assert_refused(
        update(&operator, &agent, changed(&agent, |it| it.container.image = "other".into())).await,
        "privileged",
    );
    swarm.stop().await;
}

#[tokio::test]
async fn a_volume_keeps_its_options_without_a_service() {
    let swarm = swarm().await;
    let bind = [("type", "none"), ("o", "bind"), ("device", "/srv")];
    let of_admin = spec("shop", |task| mount(task, MountType::Volume, "shop_h", &bind));
    deploy(&swarm.local(), &of_admin).await.unwrap();
    // No rollout runs here, so only the volume has the options, as after the service's removal.
    assert_eq!(swarm.store.view().services().by_name("shop_web"), None);

    let operator = with_token(&swarm, Role::Operator, "shop").await;
    let by_name = spec("shop", |task| mount(task, MountType::Volume, "shop_h", &[]));

    assert_refused(create(&operator, &by_name).await, "the host mount shop_h");
    swarm.stop().await;
}

#[tokio::test]
async fn a_stacks_token_neither_sees_nor_takes_anything_of_other_stacks() {
    let swarm = swarm().await;
    let shop = with_token(&swarm, Role::Operator, "shop").await;
    let bank = Service::clone(swarm.store.view().services().by_name("bank_web").unwrap());
    let mut control = ControlClient::new(shop.clone());
    assert_eq!(
        control.list_services(wire::ListServicesRequest::default()).await.unwrap().into_inner().services,
        []
    );
    let get = wire::GetServiceRequest { service_id: bank.id.to_string(), ..Default::default() };
    assert_refused(control.get_service(get).await, "outside of stack shop");
    assert_refused(update(&shop, &bank, Some(ServiceSpec::clone(&bank.spec))).await, "outside of stack shop");
    assert_refused(deploy(&shop, &bank.spec).await, "outside of stack shop");

    let mut squatter = spec("shop", |_| {});
    squatter.annotations.name = "bank_db".into();
    assert_refused(create(&shop, &squatter).await, "the name bank_db");
    assert_refused(deploy(&shop, &squatter).await, "the name bank_db");

    // A creation that repeats the id of an object is answered with that object.
    let mut replay = Request::new(wire::CreateServiceRequest { spec: Some((&spec("shop", |_| {})).into()) });
    let id = format!("{:032x}", u128::from_str_radix(bank.id.as_str(), 36).unwrap());
    replay.metadata_mut().insert(proto::consistency::REQUEST_ID, id.parse().unwrap());
    assert_eq!(control.create_service(replay).await.unwrap().into_inner().service, None);
    swarm.stop().await;
}

#[tokio::test]
async fn neither_a_viewer_nor_the_audit_log_gets_a_password() {
    let swarm = swarm().await;
    let with_passwords = |password: &str| {
        spec("shop", |it| {
            it.container.env = vec![format!("PASSWORD={password}")];
            it.container.registry_auth = Some(Sensitive::new("e30=".into()));
            mount(
                it,
                MountType::Volume,
                password.len().to_string().repeat(2).as_str(),
                &[("type", "cifs"), ("device", "//a/b"), ("o", password)],
            );
        })
    };
    let web = create(&swarm.local(), &with_passwords("hunter2")).await.unwrap();
    let web = update(&swarm.local(), &web, Some(with_passwords("hunter22"))).await.unwrap();
    update(&swarm.local(), &web, Some(with_passwords("hunter2{{"))).await.unwrap_err();
    put(&swarm.store, [crate::fixtures::node(1)]).await;
    put(&swarm.store, [task(1, &web, 1, &[])]).await;

    let mut viewer = ControlClient::new(with_token(&swarm, Role::Viewer, "").await);
    let services = viewer.list_services(wire::ListServicesRequest::default()).await.unwrap();
    let tasks = viewer.list_tasks(wire::ListTasksRequest::default()).await.unwrap();
    let clusters = viewer.list_clusters(wire::ListClustersRequest::default()).await.unwrap();
    let audit = AccountsClient::new(swarm.local()).list_audit(ListAuditRequest::default()).await.unwrap();
    let seen = format!("{services:?} {tasks:?} {clusters:?} {audit:?}");
    assert_eq!(seen.matches("PASSWORD=[hidden]").count(), 3);
    assert!(seen.contains("environment.PASSWORD"), "{audit:?}");
    for secret in ["hunter2", "registry_auth", "JoinTokens"] {
        assert!(!seen.contains(secret), "{secret} in {seen}");
    }
    swarm.stop().await;
}
