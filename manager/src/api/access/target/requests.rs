//! Says for each kind of request which objects it names.

use proto::model::{
    AccessRole, BackupScope, HostName, ImageReference, NameRule, Route, StackName, SwarmImage,
};
use proto::route::HostSelection;
use proto::stats::history_request::Subject;
use proto::wire::update_service_request::Rollback;
use proto::{
    account, backup, image, local, network, notify, oidc, operation, recovery, source, stack, standby, stats,
    upgrade, volume, wire,
};
use raft_store::Tables;

use super::{Owner, Target, Targeted};
use crate::features::copies::backups::coverage;
use crate::features::copies::operations::extracting;

fn node(tables: &Tables, id: &str) -> Target {
    Target::of_swarm(tables.node(&id.into()).map_or(id, |node| node.name()))
}

fn service(tables: &Tables, id: &str) -> Target {
    Target::stored(id, tables.service(&id.into()).map(|service| &service.spec.annotations))
}

fn service_update(tables: &Tables, request: &wire::UpdateServiceRequest) -> Target {
    let arguments = match request.rollback() {
        Rollback::Previous => "rollback",
        Rollback::None => "",
    };
    Target { arguments: arguments.into(), ..service(tables, &request.service_id) }
}

/// One weight changes the part of every service, so a token must cover them all.
fn route_weights(tables: &Tables, request: &wire::SetRouteWeightsRequest) -> Target {
    let location = Route::parse_location(&request.route).unwrap_or_default();
    let services = Vec::from_iter(tables.routes().at(&location).map(|(service, _)| service));

    let weights = services.iter().filter_map(|it| request.weights.get_key_value(it.name()));
    let arguments = Vec::from_iter(weights.map(|(name, weight)| format!("{name}={weight}"))).join(" ");
    Target {
        name: location,
        arguments,
        ..Target::several(services.iter().map(|it| service(tables, it.id.as_str())))
    }
}

fn route_maintenance(tables: &Tables, request: &wire::SetRouteMaintenanceRequest) -> Target {
    let location = Route::parse_location(&request.route).unwrap_or_default();
    let services =
        Target::several(tables.routes().at(&location).map(|(it, _)| service(tables, it.id.as_str())));

    let arguments = if request.is_on { "on" } else { "off" };
    Target { name: location, arguments: arguments.into(), ..services }
}

/// The service's own command is left out, since the project may have put a password into it.
fn one_off(request: stack::CreateOneOffRequest) -> Target {
    let command = [request.entrypoint, request.command].concat();
    // An empty first word only clears the image's entrypoint.
    let words = command.iter().map(String::as_str).skip_while(|word| word.is_empty());
    Target { arguments: shell_word::join_without_passwords(words), ..Target::of_stack(request.name) }
}

fn task(tables: &Tables, id: &str) -> Target {
    let Some(task) = tables.task(&id.into()) else { return Target::stored(id, None) };
    let owner =
        tables.service(&task.service).map_or(&task.service_annotations, |service| &service.spec.annotations);
    Target { name: task.annotations.name.clone(), ..Target::stored(id, Some(owner)) }
}

fn data(tables: &Tables, id: &str) -> Target {
    Target::stored(id, tables.data_objects().get(&id.into()).map(|version| &version.spec.annotations))
}

fn network(tables: &Tables, id: &str, name: &str) -> Target {
    if id.is_empty() {
        Target::stored(name, tables.networks().by_name(name).map(|network| &network.spec.annotations))
    } else {
        Target::stored(id, tables.networks().get(&id.into()).map(|network| &network.spec.annotations))
    }
}

/// A certificate belongs to all stacks with a route for its name. Without routes, it belongs to the swarm.
fn certificate(tables: &Tables, host: &str) -> Target {
    let routes = HostName::parse(host).into_iter().flat_map(|host| tables.routes().by_host(&host));
    let target = Target::several(routes.map(|(user, _)| service(tables, user.id.as_str())));
    if target.owners.is_empty() { Target::whole_swarm() } else { target }
}

fn certificates(tables: &Tables, selection: &HostSelection) -> Target {
    if selection.all || selection.hosts.is_empty() {
        return Target::of_swarm("--all");
    }
    let each = selection.hosts.iter().map(|host| certificate(tables, host));
    Target { name: selection.hosts.join(" "), ..Target::several(each) }
}

fn owned(name: &str, stack: Option<&StackName>) -> Target {
    match stack {
        Some(stack) => Target { name: name.into(), ..Target::of_stack(stack.to_string()) },
        None => Target::of_swarm(name),
    }
}

/// A volume that the store lacks may still exist on a node, outside of all stacks.
fn volume(tables: &Tables, name: &str) -> Target {
    owned(name, tables.volumes().get(&name.into()).and_then(|volume| volume.owner.as_ref()))
}

/// The admission judges the new name again, against the names of all stacks.
fn revert_into(tables: &Tables, request: operation::RevertIntoRequest) -> Target {
    let stack = extracting::owner(tables, &request.volume.as_str().into(), &request.into.as_str().into());
    let both = Target::several([volume(tables, &request.volume), owned(&request.into, stack.as_ref())]);
    Target { name: request.volume, arguments: request.into, ..both }
}

fn operation(tables: &Tables, id: &str) -> Target {
    owned(id, tables.volume_operations().get(&id.into()).and_then(|operation| operation.stack.as_ref()))
}

fn new_network(spec: wire::NetworkSpec) -> Target {
    let target = Target::created(spec.annotations);
    if spec.ingress { target.needing(AccessRole::Admin, "the ingress network") } else { target }
}

fn logs(tables: &Tables, selector: &wire::LogSelector) -> Target {
    let services = selector.service_ids.iter().map(|id| service(tables, id));
    let tasks = selector.task_ids.iter().map(|id| task(tables, id));
    let nodes = selector.node_ids.iter().map(|id| node(tables, id));
    let stacks = selector.access_log.clone().map(|log| Target::of_stacks(log.stack, log.more_stacks));
    let former = selector.kept.clone().map(|kept| Target::of_stacks(kept.stack, kept.more_stacks));
    Target::several(services.chain(tasks).chain(nodes).chain(stacks).chain(former))
}

/// A trace sends packets from inside a task, which must not let a viewer scan other machines.
fn trace(tables: &Tables, request: &network::TraceRequest) -> Target {
    let find = |name: &str| tables.service(&name.into()).or_else(|| tables.services().by_name(name));
    let destination = match request.destination.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => &request.destination,
    };

    if let Some(source) = find(&request.source)
        && let Some(destination) = find(destination)
    {
        return Target::several([source, destination].map(|end| service(tables, end.id.as_str())));
    }
    Target::whole_swarm().needing(AccessRole::Operator, "a trace that is not between two services")
}

/// A caller who mixes up the arguments must not get a URL into the audit log.
fn named_target(name: String) -> Target {
    Target::of_swarm(if NameRule::SERVICE.check(&name).is_ok() { name } else { String::new() })
}

fn backup_scope(tables: &Tables, scope: &BackupScope) -> Target {
    if *scope == BackupScope::Everything {
        return Target::new(scope.to_string(), vec![Owner::All]);
    }
    let stack = coverage::stack_of(tables, scope).map(|stack| Target::of_stack(stack.into()));
    Target { name: scope.to_string(), ..stack.unwrap_or_else(Target::whole_swarm) }
}

/// The volumes may be gone, so their stacks are taken from the backup: by the handler, and again by the review.
fn restore(request: backup::RestoreRequest) -> Target {
    Target {
        name: BackupScope::from(request.scope).to_string(),
        arguments: request.backup,
        ..Target::shared()
    }
}

fn history(tables: &Tables, request: stats::HistoryRequest) -> Target {
    match request.subject {
        Some(Subject::ServiceId(id)) => service(tables, &id),
        Some(Subject::Stack(name)) => Target::of_stacks(name, request.more_stacks),
        Some(Subject::NodeId(_)) | None => Target::whole_swarm(),
    }
}

/// Only its own stack learns the digest of an upload.
fn image_name(name: &str) -> Target {
    let name = name.parse().map(|name: ImageReference| name.with_tag()).unwrap_or_default();
    SwarmImage::stack_of_name(&name).map_or_else(Target::shared, |stack| Target::of_stack(stack.into()))
}

macro_rules! targets {
    (|$request:ident, $tables:ident| $($($message:ty),+ => $target:expr;)+) => {$($(
        impl Targeted for $message {
            #[allow(unused_variables, reason = "a new object needs no lookup")]
            fn target(self, $tables: &Tables) -> Target {
                let $request = self;
                $target
            }
        }
    )+)+};
}

targets! { |request, tables|
    wire::UpdateNodeRequest, wire::RemoveNodeRequest, wire::ReadmitNodeRequest =>
        node(tables, &request.node_id);
    wire::GetTaskRequest, wire::RemoveTaskRequest => task(tables, &request.task_id);
    wire::CreateServiceRequest, wire::CreateSecretRequest, wire::CreateConfigRequest =>
        Target::created(request.spec.and_then(|spec| spec.annotations));
    wire::SetRouteWeightsRequest => route_weights(tables, &request);
    wire::SetRouteMaintenanceRequest => route_maintenance(tables, &request);
    wire::GetServiceRequest, wire::RebalanceServiceRequest, wire::RemoveServiceRequest =>
        service(tables, &request.service_id);
    wire::UpdateServiceRequest => service_update(tables, &request);
    wire::ListServiceStatusesRequest =>
        Target::several(request.services.iter().map(|id| service(tables, id)));
    wire::GetSecretRequest, wire::UpdateSecretRequest, wire::RemoveSecretRequest =>
        data(tables, &request.secret_id);
    wire::GetConfigRequest, wire::UpdateConfigRequest, wire::RemoveConfigRequest =>
        data(tables, &request.config_id);

    wire::CreateNetworkRequest => new_network(request.spec.unwrap_or_default());
    wire::RemoveNetworkRequest => network(tables, &request.network_id, &request.name);
    HostSelection => certificates(tables, &request);
    network::RotateRequest => network(tables, &request.network_id, "");
    network::SetDefaultRequest => network(tables, &request.network_id, "");
    network::FlowsRequest => match request.network_id.as_str() {
        "" => Target::whole_swarm(),
        id => network(tables, id, ""),
    };
    network::TraceRequest => trace(tables, &request);

    wire::RemoveVolumePlacementRequest => Target::of_swarm(request.volume);
    wire::SubscribeLogsRequest => logs(tables, &request.selector.unwrap_or_default());

    stack::DeployStackRequest, stack::RollBackStackRequest, stack::RemoveStackRequest =>
        Target::of_stack(request.name);
    stack::DataRollbackRequest, stack::StackProgressRequest => Target::of_stack(request.name);
    stack::GetRevisionRequest, stack::SetEnvironmentRequest => Target::of_stack(request.name);
    stack::StackServicesRequest =>
        Target { arguments: request.services.join(", "), ..Target::of_stack(request.name) };
    stack::CreateOneOffRequest => one_off(request);
    stack::RenewOneOffRequest => service(tables, &request.service_id);
    stack::ListStacksRequest =>
        if request.name.is_empty() { Target::shared() } else { Target::of_stack(request.name) };

    source::FollowRequest, source::StackRequest, source::SyncStackRequest, source::DeployFileRequest =>
        Target::of_stack(request.stack);
    source::ListRequest, source::OutdatedRequest =>
        if request.stack.is_empty() { Target::shared() } else { Target::of_stack(request.stack) };

    stats::Query, volume::ListRequest => Target::of_stacks(request.stack, request.more_stacks);
    wire::ListClustersRequest => Target { declines_secret: request.without_join_tokens, ..Target::shared() };
    local::ResolveImageRequest => image_name(&request.image);
    volume::PlaceRequest => Target::of_swarm(request.slot.map_or(request.name, |slot| slot.service));
    stats::HistoryRequest => history(tables, request);
    stats::ConvergenceRequest, stats::RollbackQuery => service(tables, &request.service_id);

    operation::ListRequest => Target::of_stacks(request.stack, request.more_stacks);
    operation::CancelRequest => operation(tables, &request.id);
    operation::MoveRequest =>
        Target { arguments: node(tables, &request.node_id).name, ..volume(tables, &request.volume) };
    operation::DrainRequest => node(tables, &request.node_id);
    operation::RevertIntoRequest => revert_into(tables, request);
    operation::HistoryRequest => volume(tables, &request.volume);
    operation::RevertRequest, operation::RemoveCopyRequest =>
        Target { arguments: request.copy_id, ..volume(tables, &request.volume) };

    standby::ListRequest => Target::of_stacks(request.stack, request.more_stacks);
    standby::GetSettingsRequest, standby::UpdateSettingsRequest, standby::PromoteRequest =>
        volume(tables, &request.volume);

    backup::AddTargetRequest, backup::UpdateTargetRequest => named_target(request.name);
    backup::NameRequest => Target::of_swarm(request.name);
    backup::RemoveRequest => Target::of_swarm(request.backup);
    backup::ListRequest => Target::of_stacks(request.stack, request.more_stacks);
    backup::CreateRequest, backup::SetScheduleRequest => backup_scope(tables, &request.scope.into());
    backup::RestoreRequest => restore(request);
    recovery::VerifyRequest => Target { name: request.backup, ..Target::shared() };

    notify::AddRequest, notify::TargetRequest => named_target(request.name);
    // Other text may be a secret key.
    upgrade::KeyRequest => Target::of_swarm(release::KeyId::named_by(&request.key).map_or(String::new(), |id| id.to_string()));
    upgrade::StartRequest =>
        Target::of_swarm(request.index.parse::<release::Index>().map_or(String::new(), |it| it.version().to_string()));
    image::PushRequest, image::RemoveRequest, account::CreateTokenRequest => Target::of_swarm(request.name);
    account::RevokeTokenRequest, account::ResumeTokenRequest =>
        Target::of_swarm(tables.tokens().get(&request.id.as_str().into()).map_or(&request.id, |token| &token.name));
    oidc::GrantGroupRequest, oidc::RevokeGroupRequest => Target::of_swarm(request.group);
    account::SetDashboardRequest =>
        Target::of_swarm(if request.listen_addr.is_empty() { "off" } else { &request.listen_addr });
}
