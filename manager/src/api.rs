//! The top floor. [`access`] checks every call, and `accounts` and `sign_in` give people their tokens.
//!
//! The other files are the control API, one for each kind of object. Each call validates the request, makes one update of
//! the store, and replies. A feature's own service, such as that for backups, lives with the feature.
//!
//! The API decides which requests are valid. The control loops find the result in the store and act on it. Objects are
//! identified by id alone: the client resolves names and prefixes with the filters of the lists.
//!
//! Invariant: a call that fails has changed nothing.

pub mod access;
pub(crate) mod accounts;
mod clusters;
pub mod consistency;
mod data;
mod filter;
mod legacy;
mod network_keys;
mod network_policy;
mod networks;
mod nodes;
mod page;
mod quorum;
mod request_id;
mod route_certificates;
mod route_maintenance;
mod route_weights;
mod services;
pub(crate) mod sign_in;
mod stack_commands;
mod stacks;
mod tasks;
mod volume_placements;
mod write;

use std::sync::Arc;

use identity::Signers;
use proto::Clock;
use proto::shared_list::{SharedList, WantsSharedList};
use proto::stack;
use proto::wire::{self, control_server};
use raft_store::{Actor, Store};
use tonic::{Request, Response, Status};

use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::operations::link::Link;
use crate::features::delivery::ticket::Ticket;
use crate::infra::caller;
use crate::infra::managers::Managers;
use legacy::{Client, Executables};
use request_id::RequestId;

#[derive(Clone)]
pub struct Control {
    store: Store,
    /// The client of the present call.
    actor: Actor,
    /// Set if that client is a job that deploys from Git.
    ticket: Option<Ticket>,
    managers: Managers,
    clock: Clock,
    signers: Arc<Signers>,
    executables: Arc<Executables>,
    surveyor: Surveyor,
    /// `None` if no node can be asked.
    link: Option<Link>,
}

impl Control {
    pub fn new(store: Store, clock: Clock, signers: Arc<Signers>) -> Self {
        let managers = Managers::of(&store);
        Self {
            managers,
            store,
            actor: Actor::Unknown,
            ticket: None,
            clock,
            signers,
            executables: Arc::default(),
            surveyor: Surveyor::default(),
            link: None,
        }
    }

    /// Lets deploys and rollbacks ask the nodes about their data.
    pub(crate) fn with_nodes(self, surveyor: Surveyor, link: Link) -> Self {
        Self { surveyor, link: Some(link), ..self }
    }

    fn for_sender_of<T>(&self, request: &Request<T>) -> Self {
        Self { actor: caller::actor(request), ticket: request.extensions().get().cloned(), ..self.clone() }
    }
}

/// Implements the service. Calls under `for_client` and `stacks_for_client` depend on what the client can do.
/// Calls under `long_lists` name a module, whose `list` answers with messages and whose `share` with a [`SharedList`].
/// Calls under `create` and `once` get the id of the request, with which a repeated request is recognised.
macro_rules! control {
    (
        calls { $($call:ident($request:ident) -> $response:ident = $function:path;)+ }
        for_client { $($adapted:ident($adapted_request:ident) -> $adapted_response:ident = $adapted_function:path;)+ }
        long_lists { $($list:ident($list_request:ident) -> $list_response:ident = $list_module:ident;)+ }
        stacks_for_client { $($deploy:ident($deploy_request:ident) -> $deploy_response:ident = $deploy_function:path;)+ }
        create { $($create:ident($create_request:ident) -> $create_response:ident = $create_function:path;)+ }
        stacks { $($stack:ident($stack_request:ident) -> $stack_response:ident = $stack_function:path;)+ }
        once { $($once:ident($once_request:ident) -> $once_response:ident = $once_function:path;)+ }
    ) => {
        #[compile_once::async_trait]
        impl control_server::Control for Control {
            $(async fn $call(
                &self,
                request: Request<wire::$request>,
            ) -> Result<Response<wire::$response>, Status> {
                $function(&self.for_sender_of(&request), request.into_inner()).await.map(Response::new)
            })+
            $(async fn $adapted(
                &self,
                request: Request<wire::$adapted_request>,
            ) -> Result<Response<wire::$adapted_response>, Status> {
                let client = Client::of(&request, &self.executables).await;
                $adapted_function(&self.for_sender_of(&request), client, request.into_inner()).await.map(Response::new)
            })+
            $(async fn $list(
                &self,
                request: Request<wire::$list_request>,
            ) -> Result<Response<wire::$list_response>, Status> {
                if request.extensions().get::<WantsSharedList>().is_some() {
                    let mut response = Response::new(wire::$list_response::default());
                    response.extensions_mut().insert(SharedList($list_module::share(self, request.into_inner())));
                    return Ok(response);
                }
                let client = Client::of(&request, &self.executables).await;
                $list_module::list(self, client, request.into_inner()).await.map(Response::new)
            })+
            $(async fn $deploy(
                &self,
                request: Request<stack::$deploy_request>,
            ) -> Result<Response<stack::$deploy_response>, Status> {
                let client = Client::of(&request, &self.executables).await;
                $deploy_function(&self.for_sender_of(&request), client, request.into_inner()).await.map(Response::new)
            })+
            $(async fn $create(
                &self,
                request: Request<wire::$create_request>,
            ) -> Result<Response<wire::$create_response>, Status> {
                let id = RequestId::of(&request)?;
                $create_function(&self.for_sender_of(&request), id, request.into_inner()).await.map(Response::new)
            })+

            $(async fn $stack(
                &self,
                request: Request<stack::$stack_request>,
            ) -> Result<Response<stack::$stack_response>, Status> {
                $stack_function(&self.for_sender_of(&request), request.into_inner()).await.map(Response::new)
            })+
            $(async fn $once(
                &self,
                request: Request<stack::$once_request>,
            ) -> Result<Response<stack::$once_response>, Status> {
                let id = RequestId::of(&request)?;
                $once_function(&self.for_sender_of(&request), id, request.into_inner()).await.map(Response::new)
            })+
        }
    };
}

control! {
    calls {
        get_node(GetNodeRequest) -> GetNodeResponse = nodes::get;
        list_nodes(ListNodesRequest) -> ListNodesResponse = nodes::list;
        update_node(UpdateNodeRequest) -> UpdateNodeResponse = nodes::update;
        remove_node(RemoveNodeRequest) -> RemoveNodeResponse = nodes::remove;
        readmit_node(ReadmitNodeRequest) -> ReadmitNodeResponse = nodes::readmit;
        remove_task(RemoveTaskRequest) -> RemoveTaskResponse = tasks::remove;
        remove_service(RemoveServiceRequest) -> RemoveServiceResponse = services::remove;
        list_service_statuses(ListServiceStatusesRequest) -> ListServiceStatusesResponse = services::statuses;
        remove_network(RemoveNetworkRequest) -> RemoveNetworkResponse = networks::remove;
        get_cluster(GetClusterRequest) -> GetClusterResponse = clusters::get;
        list_clusters(ListClustersRequest) -> ListClustersResponse = clusters::list;
        set_route_weights(SetRouteWeightsRequest) -> SetRouteWeightsResponse = route_weights::set;
        set_route_maintenance(SetRouteMaintenanceRequest) -> SetRouteMaintenanceResponse = route_maintenance::set;
        get_secret(GetSecretRequest) -> GetSecretResponse = data::secrets::get;
        list_secrets(ListSecretsRequest) -> ListSecretsResponse = data::secrets::list;
        update_secret(UpdateSecretRequest) -> UpdateSecretResponse = data::secrets::update;
        remove_secret(RemoveSecretRequest) -> RemoveSecretResponse = data::secrets::remove;
        get_config(GetConfigRequest) -> GetConfigResponse = data::configs::get;
        list_configs(ListConfigsRequest) -> ListConfigsResponse = data::configs::list;
        update_config(UpdateConfigRequest) -> UpdateConfigResponse = data::configs::update;
        remove_config(RemoveConfigRequest) -> RemoveConfigResponse = data::configs::remove;
        list_volume_placements(ListVolumePlacementsRequest) -> ListVolumePlacementsResponse = volume_placements::list;
        remove_volume_placement(RemoveVolumePlacementRequest) -> RemoveVolumePlacementResponse = volume_placements::remove;
    }
    for_client {
        get_task(GetTaskRequest) -> GetTaskResponse = tasks::get;
        get_service(GetServiceRequest) -> GetServiceResponse = services::get;
        update_service(UpdateServiceRequest) -> UpdateServiceResponse = services::update;
        rebalance_service(RebalanceServiceRequest) -> RebalanceServiceResponse = services::rebalance;
        get_network(GetNetworkRequest) -> GetNetworkResponse = networks::get;
        list_networks(ListNetworksRequest) -> ListNetworksResponse = networks::list;
        update_cluster(UpdateClusterRequest) -> UpdateClusterResponse = clusters::update;
    }
    long_lists {
        list_tasks(ListTasksRequest) -> ListTasksResponse = tasks;
        list_services(ListServicesRequest) -> ListServicesResponse = services;
    }
    stacks_for_client {
        deploy_stack(DeployStackRequest) -> RolloutResponse = stacks::deploy;
    }
    create {
        create_service(CreateServiceRequest) -> CreateServiceResponse = services::create;
        create_network(CreateNetworkRequest) -> CreateNetworkResponse = networks::create;
        create_secret(CreateSecretRequest) -> CreateSecretResponse = data::secrets::create;
        create_config(CreateConfigRequest) -> CreateConfigResponse = data::configs::create;
    }
    stacks {
        roll_back_stack(RollBackStackRequest) -> RolloutResponse = stacks::roll_back;
        roll_back_stack_with_data(DataRollbackRequest) -> RolloutResponse = stacks::roll_back_with_data;
        plan_stack_rollback(RollBackStackRequest) -> RolloutResponse = stacks::plan_rollback;
        get_stack_revision(GetRevisionRequest) -> GetRevisionResponse = stacks::get_revision;
        set_stack_environment(SetEnvironmentRequest) -> RolloutResponse = stacks::set_environment;
        remove_stack(RemoveStackRequest) -> RemoveStackResponse = stacks::remove;
        list_stacks(ListStacksRequest) -> ListStacksResponse = stacks::list;
        get_stack_progress(StackProgressRequest) -> StackProgressResponse = stack_commands::progress;
        renew_one_off(RenewOneOffRequest) -> RenewOneOffResponse = stack_commands::renew_one_off;
    }
    once {
        stop_stack(StackServicesRequest) -> StackServicesResponse = stack_commands::stop;
        start_stack(StackServicesRequest) -> StackServicesResponse = stack_commands::start;
        restart_stack(StackServicesRequest) -> StackServicesResponse = stack_commands::restart;
        create_one_off(CreateOneOffRequest) -> CreateOneOffResponse = stack_commands::create_one_off;
    }
}
