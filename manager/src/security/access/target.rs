//! Finds the object that a request is about: for the audit log, and to keep a token within its stack.

use http::HeaderMap;
use prost::bytes::Bytes;
use proto::model::{AccessRole, Annotations, Grant, ImageReference, NameRule, STACK_LABEL, SwarmImage};
use proto::stats::history_request::Subject;
use proto::wire::update_service_request::Rollback;
use proto::{Payload, account, image, local, network, notify, stack, stats, tunnel, volume, wire};
use raft_store::Tables;

use crate::security::rights::{needs_role, outside_of_stack};

/// Returns `None` for a malformed request.
pub(super) type FindTarget = fn(Bytes, &Tables) -> Option<Target>;

pub(super) trait Targeted: Payload {
    fn target(self, tables: &Tables) -> Target;
}

pub(super) fn find<R: Targeted>(request: Bytes, tables: &Tables) -> Option<Target> {
    Some(R::from_bytes(request).ok()?.target(tables))
}

#[derive(Debug, Default)]
pub(super) struct Target {
    pub name: String,
    /// The part of the request that the audit log shows beside the name.
    pub arguments: String,
    /// The stack of each named object, or `None` for one outside of all stacks. An object that does not exist has no entry,
    /// so that its handler can say so.
    stacks: Vec<Option<String>>,
    /// A higher role than the call usually needs, and the reason.
    needs: Option<(AccessRole, &'static str)>,
    /// The request creates the object.
    is_new: bool,
    /// The client has asked for an answer without the secret that the call usually discloses.
    pub declines_secret: bool,
}

impl Target {
    pub fn check(&self, grant: &Grant) -> Result<(), String> {
        if let Some((role, what)) = self.needs.filter(|(role, _)| grant.role < *role) {
            return Err(needs_role(what, role, grant));
        }
        if self.stacks.iter().all(|stack| grant.covers(stack.as_deref())) {
            return Ok(());
        }

        let refusal = outside_of_stack(if self.name.is_empty() { "this request" } else { &self.name }, grant);
        if self.is_new && self.stacks == [None] {
            let prefixes = Vec::from_iter(grant.stacks.iter().map(|stack| format!("{stack}_")));
            return Err(format!("{refusal}: choose a name that begins with {}", prefixes.join(" or ")));
        }
        Err(refusal)
    }

    pub fn of_swarm(name: impl Into<String>) -> Self {
        Self { name: name.into(), stacks: vec![None], ..Self::default() }
    }

    /// It has only a name, since the client merely claims it.
    pub fn of_tunnel(headers: &HeaderMap, tables: &Tables) -> Self {
        let id = headers.get(tunnel::SUBJECT).and_then(|id| id.to_str().ok()).unwrap_or_default();
        let of_task = tables.task(&id.into()).map(|task| task.annotations.name.as_str());
        let name = of_task.or_else(|| Some(tables.node(&id.into())?.name()));
        Self { name: name.unwrap_or_default().into(), ..Self::default() }
    }

    fn of_stack(name: String) -> Self {
        Self { stacks: vec![Some(name.clone())], name, ..Self::default() }
    }

    fn of_stacks(first: String, more: Vec<String>) -> Self {
        let mut target = Self::of_stack(first);
        target.stacks.extend(more.into_iter().map(Some));
        target
    }

    fn stored(id: &str, found: Option<&Annotations>) -> Self {
        let stacks = Vec::from_iter(found.map(|found| found.stack().map(String::from)));
        Self { name: found.map_or(id, |found| &found.name).into(), stacks, ..Self::default() }
    }

    fn created(annotations: Option<wire::Annotations>) -> Self {
        let mut annotations = annotations.unwrap_or_default();
        Self {
            stacks: vec![annotations.labels.remove(STACK_LABEL)],
            name: annotations.name,
            is_new: true,
            ..Self::default()
        }
    }

    fn several(targets: impl IntoIterator<Item = Self>) -> Self {
        Self { stacks: targets.into_iter().flat_map(|target| target.stacks).collect(), ..Self::default() }
    }
}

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

/// The service's own command is left out, since the project may have put a password into it.
fn one_off(request: stack::CreateOneOffRequest) -> Target {
    let command = [request.entrypoint, request.command].concat().join(" ");
    Target { arguments: command.trim().into(), ..Target::of_stack(request.name) }
}

fn task(tables: &Tables, id: &str) -> Target {
    let Some(task) = tables.task(&id.into()) else { return Target::stored(id, None) };
    let owner =
        tables.service(&task.service).map_or(&task.service_annotations, |service| &service.spec.annotations);
    Target { name: task.annotations.name.clone(), ..Target::stored(id, Some(owner)) }
}

fn data(tables: &Tables, id: &str) -> Target {
    Target::stored(id, tables.data_object(&id.into()).map(|version| &version.spec.annotations))
}

fn network(tables: &Tables, id: &str, name: &str) -> Target {
    let found = if id.is_empty() { tables.network_by_name(name) } else { tables.network(&id.into()) };
    Target::stored(if id.is_empty() { name } else { id }, found.map(|network| &network.spec.annotations))
}

fn new_network(spec: wire::NetworkSpec) -> Target {
    Target {
        needs: spec.ingress.then_some((AccessRole::Admin, "the ingress network")),
        ..Target::created(spec.annotations)
    }
}

fn logs(tables: &Tables, selector: &wire::LogSelector) -> Target {
    let services = selector.service_ids.iter().map(|id| service(tables, id));
    let tasks = selector.task_ids.iter().map(|id| task(tables, id));
    Target::several(services.chain(tasks).chain(selector.node_ids.iter().map(|id| node(tables, id))))
}

/// A trace sends packets from inside a task, which must not let a viewer scan other machines.
fn trace(tables: &Tables, request: &network::TraceRequest) -> Target {
    let find = |name: &str| tables.service(&name.into()).or_else(|| tables.service_by_name(name));
    let with_port = request.destination.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    match find(&request.source).zip(find(with_port.map_or(&request.destination, |(name, _)| name))) {
        Some((source, destination)) => {
            Target::several([source, destination].map(|end| service(tables, end.id.as_str())))
        }
        None => Target {
            needs: Some((AccessRole::Operator, "a trace that is not between two services")),
            ..Target::of_swarm("")
        },
    }
}

/// A caller who mixes up the arguments must not get a URL into the audit log.
fn notify_target(name: String) -> Target {
    Target::of_swarm(if NameRule::SERVICE.check(&name).is_ok() { name } else { String::new() })
}

fn history(tables: &Tables, request: stats::HistoryRequest) -> Target {
    match request.subject {
        Some(Subject::ServiceId(id)) => service(tables, &id),
        Some(Subject::Stack(name)) => Target::of_stacks(name, request.more_stacks),
        Some(Subject::NodeId(_)) | None => Target::of_swarm(""),
    }
}

/// Only its own stack learns the digest of an upload.
fn image_name(name: &str) -> Target {
    let name = name.parse().map(|name: ImageReference| name.with_tag()).unwrap_or_default();
    SwarmImage::stack_of_name(&name).map_or_else(Target::default, |stack| Target::of_stack(stack.into()))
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
    wire::UpdateNodeRequest, wire::RemoveNodeRequest, wire::ReadmitNodeRequest => node(tables, &request.node_id);
    wire::GetTaskRequest, wire::RemoveTaskRequest => task(tables, &request.task_id);
    wire::CreateServiceRequest, wire::CreateSecretRequest, wire::CreateConfigRequest =>
        Target::created(request.spec.and_then(|spec| spec.annotations));
    wire::GetServiceRequest, wire::RebalanceServiceRequest, wire::RemoveServiceRequest =>
        service(tables, &request.service_id);
    wire::UpdateServiceRequest => service_update(tables, &request);
    wire::ListServiceStatusesRequest => Target::several(request.services.iter().map(|id| service(tables, id)));
    wire::GetSecretRequest, wire::UpdateSecretRequest, wire::RemoveSecretRequest => data(tables, &request.secret_id);
    wire::GetConfigRequest, wire::UpdateConfigRequest, wire::RemoveConfigRequest => data(tables, &request.config_id);
    wire::CreateNetworkRequest => new_network(request.spec.unwrap_or_default());
    wire::RemoveNetworkRequest => network(tables, &request.network_id, &request.name);
    network::RotateRequest => network(tables, &request.network_id, "");
    network::SetDefaultRequest => network(tables, &request.network_id, "");
    network::FlowsRequest => match request.network_id.as_str() { "" => Target::of_swarm(""), id => network(tables, id, "") };
    network::TraceRequest => trace(tables, &request);
    wire::RemoveVolumePlacementRequest => Target::of_swarm(request.volume);
    wire::SubscribeLogsRequest => logs(tables, &request.selector.unwrap_or_default());
    stack::DeployStackRequest, stack::RollBackStackRequest, stack::RemoveStackRequest => Target::of_stack(request.name);
    stack::StackProgressRequest => Target::of_stack(request.name);
    stack::StackServicesRequest => Target { arguments: request.services.join(", "), ..Target::of_stack(request.name) };
    stack::CreateOneOffRequest => one_off(request);
    stack::RenewOneOffRequest => service(tables, &request.service_id);
    stack::ListStacksRequest => if request.name.is_empty() { Target::default() } else { Target::of_stack(request.name) };
    stats::Query, volume::ListRequest => Target::of_stacks(request.stack, request.more_stacks);
    wire::ListClustersRequest => Target { declines_secret: request.without_join_tokens, ..Target::default() };
    local::ResolveImageRequest => image_name(&request.image);
    volume::PlaceRequest => Target::of_swarm(request.slot.map_or(request.name, |slot| slot.service));
    stats::HistoryRequest => history(tables, request);
    stats::ConvergenceRequest => service(tables, &request.service_id);
    notify::AddRequest, notify::TargetRequest => notify_target(request.name);
    image::PushRequest, image::RemoveRequest, account::CreateTokenRequest => Target::of_swarm(request.name);
    account::RevokeTokenRequest =>
        Target::of_swarm(tables.token(&request.id.as_str().into()).map_or(&request.id, |token| &token.name));
    account::SetDashboardRequest =>
        Target::of_swarm(if request.listen_addr.is_empty() { "off" } else { &request.listen_addr });
}
