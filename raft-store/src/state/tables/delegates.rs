//! The queries of each table under their earlier names, until all callers ask the tables.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use proto::account::AuditEntry;
use proto::model::{
    Availability, ContainerAttachment, ContainerId, DataId, DataKind, DataObject, DataReference,
    HostCertificate, HostName, ImageDigest, Issuer, Keyring, Network, NetworkId, Node, NodeId, NotifyTarget,
    NotifyTargetId, Policy, PolicyLimit, PolicyLimitId, Port, PortConfig, Revision, RevisionId, Route,
    Service, ServiceId, Slot, Stack, SwarmImage, Task, TaskId, TaskState, Token, TokenId, Volume, VolumeName,
};

use super::Tables;
use super::task_memory::TaskMemory;
use super::tasks::load::{NodeLoad, ServiceLoad};
use crate::state::violation::AddressOwner;

impl Tables {
    pub fn nodes(&self) -> impl DoubleEndedIterator<Item = &Arc<Node>> + ExactSizeIterator {
        self.nodes.iter()
    }

    pub fn nodes_from(&self, start: NodeId) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.iter_from(start)
    }

    pub fn services(&self) -> impl DoubleEndedIterator<Item = &Arc<Service>> + ExactSizeIterator {
        self.services.iter()
    }

    pub fn services_from(&self, start: ServiceId) -> impl Iterator<Item = &Arc<Service>> {
        self.services.iter_from(start)
    }

    pub fn services_by_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
        self.services.by_id_prefix(prefix)
    }

    pub fn tasks(&self) -> impl DoubleEndedIterator<Item = &Arc<Task>> + ExactSizeIterator {
        self.tasks.iter()
    }

    pub fn tasks_from(&self, start: TaskId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter_from(start)
    }

    pub fn tasks_by_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Task>> {
        self.tasks.by_id_prefix(prefix)
    }

    pub fn stacks(&self) -> impl Iterator<Item = &Arc<Stack>> {
        self.stacks.iter()
    }

    pub fn keyrings(&self) -> impl DoubleEndedIterator<Item = &Arc<Keyring>> + ExactSizeIterator {
        self.keyrings.iter()
    }

    pub fn data_object(&self, id: &DataId) -> Option<&Arc<DataObject>> {
        self.data_objects.get(id)
    }

    pub fn policy_limit(&self, id: &PolicyLimitId) -> Option<&Arc<PolicyLimit>> {
        self.policy_limits.get(id)
    }

    pub fn revision(&self, id: &RevisionId) -> Option<&Arc<Revision>> {
        self.revisions.get(id)
    }

    pub fn revisions(&self) -> impl Iterator<Item = &Arc<Revision>> {
        self.revisions.iter()
    }

    pub fn swarm_image(&self, id: &ImageDigest) -> Option<&Arc<SwarmImage>> {
        self.swarm_images.get(id)
    }

    pub fn swarm_images(&self) -> impl Iterator<Item = &Arc<SwarmImage>> {
        self.swarm_images.iter()
    }

    pub fn network(&self, id: &NetworkId) -> Option<&Arc<Network>> {
        self.networks.get(id)
    }

    pub fn networks(&self) -> impl DoubleEndedIterator<Item = &Arc<Network>> + ExactSizeIterator {
        self.networks.iter()
    }

    pub fn volume(&self, name: &VolumeName) -> Option<&Arc<Volume>> {
        self.volumes.get(name)
    }

    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.iter()
    }

    pub fn token(&self, id: &TokenId) -> Option<&Arc<Token>> {
        self.tokens.get(id)
    }

    pub fn tokens(&self) -> impl Iterator<Item = &Arc<Token>> {
        self.tokens.iter()
    }

    pub fn notify_target(&self, id: &NotifyTargetId) -> Option<&Arc<NotifyTarget>> {
        self.notify_targets.get(id)
    }

    pub fn notify_targets(&self) -> impl Iterator<Item = &Arc<NotifyTarget>> {
        self.notify_targets.iter()
    }

    pub fn host_certificate(&self, host: &HostName) -> Option<&Arc<HostCertificate>> {
        self.host_certificates.get(host)
    }

    pub fn host_certificates(&self) -> impl Iterator<Item = &Arc<HostCertificate>> {
        self.host_certificates.iter()
    }

    pub fn stack(&self, name: &str) -> Option<&Arc<Stack>> {
        self.stacks.by_name(name)
    }

    pub fn keyring(&self, network: &NetworkId) -> Option<&Arc<Keyring>> {
        self.keyrings.by_network(network)
    }

    pub fn issuer(&self, id: &str) -> Option<&Arc<Issuer>> {
        self.issuers.by_name(id)
    }

    pub fn notify_target_by_name(&self, name: &str) -> Option<&Arc<NotifyTarget>> {
        self.notify_targets.by_name(name)
    }

    pub fn volumes_by_owner<'a>(&'a self, stack: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes.by_owner(stack)
    }

    pub fn host_paths_of<'a>(&'a self, stack: &str) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes.host_paths_of(stack)
    }

    pub fn volumes_by_service<'a>(
        &'a self,
        service: &str,
    ) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes.by_service(service)
    }

    pub fn volumes_by_slot<'a>(
        &'a self,
        service: &str,
        slot: Slot,
    ) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes.by_slot(service, slot)
    }

    pub fn volumes_by_node<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Arc<Volume>> + use<'a> {
        self.volumes.by_node(node)
    }

    pub fn nodes_of_volumes(&self) -> impl Iterator<Item = &NodeId> {
        self.volumes.node_ids()
    }

    pub fn swarm_images_by_tag<'a>(
        &'a self,
        tag: &str,
    ) -> impl Iterator<Item = &'a Arc<SwarmImage>> + use<'a> {
        self.swarm_images.by_tag(tag)
    }

    pub fn swarm_images_by_holder<'a>(
        &'a self,
        node: &NodeId,
    ) -> impl Iterator<Item = &'a Arc<SwarmImage>> + use<'a> {
        self.swarm_images.by_holder(node)
    }

    pub fn find_swarm_image(&self, reference: &str) -> Option<&Arc<SwarmImage>> {
        self.swarm_images.resolve(reference)
    }

    pub fn managers(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.managers()
    }

    pub fn availability(&self, node: &Node) -> Availability {
        self.nodes.availability(node)
    }

    pub fn node_routes(&self) -> impl Iterator<Item = &IpNet> {
        self.nodes.route_destinations()
    }

    pub fn attached_nodes<'a>(
        &'a self,
        network: &NetworkId,
    ) -> impl Iterator<Item = &'a Arc<Node>> + use<'a> {
        self.nodes.attached_to(network)
    }

    pub fn container(
        &self,
        network: &NetworkId,
        id: &ContainerId,
    ) -> Option<(&Arc<Node>, &ContainerAttachment)> {
        self.nodes.container(network, id)
    }

    pub fn containers_by_network<'a>(
        &'a self,
        network: &'a NetworkId,
    ) -> impl Iterator<Item = (&'a Arc<Node>, &'a ContainerAttachment)> {
        self.nodes.containers_by_network(network)
    }

    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.networks.by_name(name)
    }

    pub fn ingress_network(&self) -> Option<&Arc<Network>> {
        self.networks.ingress()
    }

    pub fn networks_configured_from<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Network>> {
        self.networks.configured_from(name)
    }

    pub fn vni_owner(&self, vni: u32) -> Option<&NetworkId> {
        self.networks.vni_owner(vni)
    }

    pub fn overlapping_subnet(&self, subnet: &IpNet) -> Option<(&IpNet, &NetworkId)> {
        self.networks.overlapping_subnet(subnet)
    }

    pub fn subnets_in_use(&self) -> impl Iterator<Item = (&IpNet, &NetworkId)> {
        self.networks.subnets_in_use()
    }

    pub fn routed_hosts(&self) -> impl Iterator<Item = &HostName> {
        self.services.routes().hosts()
    }

    pub fn routes(&self) -> impl Iterator<Item = (&Service, &Route)> {
        self.services.routes().iter()
    }

    pub fn routes_of<'a>(
        &'a self,
        host: &HostName,
    ) -> impl Iterator<Item = (&'a Service, &'a Route)> + use<'a> {
        self.services.routes().by_host(host)
    }

    pub fn route_conflict(&self, own: &ServiceId, route: &Route) -> Option<(&Service, &Route)> {
        self.services.routes().conflict(own, route)
    }

    pub fn certifying_route(&self, host: &HostName) -> Option<&Route> {
        self.services.routes().certifying(host)
    }

    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.services.by_name(name)
    }

    pub fn services_by_dns_name<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        self.services.by_dns_name(name)
    }

    pub fn services_by_network<'a>(
        &'a self,
        network: &NetworkId,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        self.services.by_network(network)
    }

    pub fn port_holders(&self, port: Port) -> impl Iterator<Item = &Service> {
        self.services.by_port(port)
    }

    pub fn port_conflict(&self, service: &ServiceId, config: &PortConfig) -> Option<&Arc<Service>> {
        self.services.port_conflict(service, config)
    }

    pub fn dependents<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a ServiceId> + use<'a> {
        self.services.dependents(name)
    }

    pub fn has_dependents(&self) -> bool {
        self.services.has_dependents()
    }

    pub fn services_that_follow_nodes(&self) -> impl Iterator<Item = &ServiceId> {
        self.services.following_nodes()
    }

    pub fn one_offs(&self) -> impl Iterator<Item = &Service> {
        self.services.one_offs()
    }

    pub fn task_memory(&self) -> TaskMemory {
        self.services.task_memory()
    }

    pub fn inbound_policy(&self, service: &Service) -> Policy {
        self.services.inbound_policy(service)
    }

    pub fn protected_services(&self, network: &NetworkId) -> impl Iterator<Item = &Service> {
        self.services.protected_on(network)
    }

    pub fn waiting_tasks(&self, state: TaskState) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.waiting().in_state(state)
    }

    pub fn waiting_tasks_of(
        &self,
        service: &ServiceId,
        state: TaskState,
    ) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        self.tasks.waiting().by_service(service, state)
    }

    pub fn waiting_task_count(&self, service: &ServiceId) -> usize {
        self.tasks.waiting().count(service)
    }

    pub fn node_load(&self, node: &NodeId) -> NodeLoad {
        self.tasks.load().on_node(node)
    }

    pub fn service_load(&self, service: &ServiceId) -> ServiceLoad {
        self.tasks.load().of_service(service)
    }

    pub fn service_load_on(&self, service: &ServiceId, node: &NodeId) -> ServiceLoad {
        self.tasks.load().of_service_on(service, node)
    }

    pub fn service_loads(&self, service: &ServiceId) -> impl Iterator<Item = (&NodeId, ServiceLoad)> {
        self.tasks.load().of_service_by_node(service)
    }

    pub fn nodes_with_tasks<'a>(&'a self, network: &NetworkId) -> impl Iterator<Item = &'a NodeId> + use<'a> {
        self.tasks.placed().nodes_on(network)
    }

    pub fn placed_tasks<'a>(
        &'a self,
        network: &NetworkId,
        node: &'a NodeId,
    ) -> impl Iterator<Item = &'a TaskId> + use<'a> {
        self.tasks.placed().ids_on(network, node)
    }

    pub fn placed_task_count(&self, network: &NetworkId) -> usize {
        self.tasks.placed().count_on(network)
    }

    pub fn networks_by_node<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a NetworkId> + use<'a> {
        self.tasks.placed().networks_of(node)
    }

    pub fn tasks_by_service<'a>(
        &'a self,
        service: &ServiceId,
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.tasks.by_service(service)
    }

    pub fn tasks_by_service_from<'a>(
        &'a self,
        service: &ServiceId,
        start: (Slot, TaskId),
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.tasks.by_service_from(service, start)
    }

    pub fn tasks_by_slot<'a>(
        &'a self,
        service: &ServiceId,
        slot: Slot,
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.tasks.by_slot(service, slot)
    }

    pub fn tasks_by_node<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.tasks.by_node(node)
    }

    pub fn tasks_by_network<'a>(
        &'a self,
        network: &NetworkId,
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.tasks.by_network(network)
    }

    pub fn tasks_by_volume<'a>(&'a self, source: &str) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.tasks.by_volume(source)
    }

    pub fn failed_tasks(&self, service: &ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.failed(service)
    }

    pub fn tasks_with_exclusive_resources(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.with_exclusive_resources()
    }

    pub fn services_of_tasks(&self) -> impl Iterator<Item = &ServiceId> {
        self.tasks.service_ids()
    }

    pub fn nodes_of_tasks(&self) -> impl Iterator<Item = &NodeId> {
        self.tasks.node_ids()
    }

    pub fn nodes_with_faults(&self) -> impl Iterator<Item = &NodeId> {
        self.tasks.nodes_with_faults()
    }

    pub fn has_many_tasks(&self) -> bool {
        self.tasks.exceeds_old_limit()
    }

    pub fn data_by_name(&self, kind: DataKind, name: &str) -> Option<&Arc<DataObject>> {
        self.data_objects.by_name(kind, name)
    }

    pub fn data_objects(&self, kind: DataKind) -> impl Iterator<Item = &Arc<DataObject>> {
        self.data_objects.by_kind(kind)
    }

    pub fn present_version(&self, version: &DataObject) -> Option<&Arc<DataObject>> {
        self.data_objects.present_version(version)
    }

    pub fn retired_data(&self) -> impl Iterator<Item = &DataId> {
        self.data_objects.retired()
    }

    pub(crate) fn created_data_bytes(&self) -> usize {
        self.data_objects.created_bytes()
    }

    pub fn nodes_by_network<'a>(&'a self, network: &NetworkId) -> impl Iterator<Item = &'a NodeId> + use<'a> {
        self.network_usage().nodes_on(network)
    }

    pub fn has_policy(&self, network: &NetworkId) -> bool {
        self.network_usage().has_policy(network)
    }

    pub fn has_any_policy(&self) -> bool {
        self.network_usage().has_any_policy()
    }

    pub fn data_user(&self, id: &DataId) -> Option<crate::ObjectId> {
        self.data_usage().any_user(id)
    }

    pub fn references_to<'a>(
        &'a self,
        version: &'a DataObject,
    ) -> impl Iterator<Item = (&'a Arc<Service>, &'a DataReference)> {
        self.data_usage().references_to(version)
    }

    pub fn address_owner(&self, network: &NetworkId, address: IpAddr) -> Option<&AddressOwner> {
        self.addresses.owner(network, address)
    }

    pub fn addresses_in_use(&self, network: &NetworkId) -> impl Iterator<Item = (&IpAddr, &AddressOwner)> {
        self.addresses.on_network(network)
    }

    pub fn last_address(&self, network: &NetworkId, subnet: &IpNet) -> Option<IpAddr> {
        self.cursors.last_address(network, subnet)
    }

    pub fn last_vni(&self) -> u32 {
        self.cursors.last_vni()
    }

    pub(crate) fn last_addresses(&self) -> impl Iterator<Item = (&NetworkId, &IpNet, &IpAddr)> {
        self.cursors.last_addresses()
    }

    pub fn audit_entries(&self) -> impl Iterator<Item = AuditEntry> {
        self.audit_log.entries()
    }
}
