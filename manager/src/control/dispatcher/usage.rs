//! Tells a node which of its volumes and images the services need.
//!
//! A service needs what its spec or its previous spec names, on every node and in every slot, even while it has no task: it may
//! be scaled up, moved or rolled back at any time. The node names what it has, so it learns nothing about other services.
//!
//! The swarm itself needs the volumes that it copies, even if no service does.

use std::collections::{BTreeMap, HashMap};

use proto::model::MountType;
use proto::model::template::Context;
use proto::model::{Node, NodeId, Registry, Slot, Task};
use proto::wire::{GetUsageRequest, GetUsageResponse};
use raft_store::Tables;

use crate::rules::tasks::future_task::future_task;
use crate::rules::volumes::affinity::has_placeholder;
use crate::rules::volumes::{disks, slot_names};

/// Stands for all slots in the name of a volume. No service has so many replicas.
const ANY_SLOT: Slot = Slot(u64::MAX);

/// Takes the place of a service's name if the swarm itself needs something.
const SWARM: &str = "";

/// The names that services need, each with the name of a service.
#[derive(Default)]
struct Needs<'a> {
    volumes: HashMap<String, &'a str>,
    /// Names with a slot, each with a placeholder for it.
    slot_volumes: Vec<(String, &'a str)>,
    /// The name is empty for an image that the node only holds for the swarm.
    images: HashMap<String, &'a str>,
}

pub fn find(view: &Tables, node: &NodeId, request: GetUsageRequest) -> GetUsageResponse {
    let needs = Needs::of(view, node);
    let is_created = |name: &&String| {
        let volume = view.volumes().get(&name.as_str().into());
        volume.is_some_and(|volume| volume.live_places().any(|copy| copy.node == *node && copy.has_data))
    };
    GetUsageResponse {
        created_volumes: request.volumes.iter().filter(is_created).cloned().collect(),
        volumes: with_services(request.volumes, |name| {
            if is_copied(view, node, name) { Some(SWARM) } else { needs.volume(name) }
        }),
        images: with_services(request.images, |name| needs.images.get(&image_key(name)).copied()),
    }
}

/// Returns whether a standby or an operation depends on the node's live data.
fn is_copied(view: &Tables, node: &NodeId, name: &str) -> bool {
    let Some(volume) = view.volumes().get(&name.into()) else { return false };
    if volume.has_data_on(node) {
        return volume.has_standby() || view.volume_operations().by_volume(&volume.id).next().is_some();
    }
    // Such data is about to become current, or to be set aside.
    disks::may_be_live_on(volume, node)
}

fn with_services<'a>(
    names: Vec<String>,
    service: impl Fn(&str) -> Option<&'a str>,
) -> BTreeMap<String, String> {
    names.into_iter().filter_map(|name| service(&name).map(|service| (name, service.to_owned()))).collect()
}

impl<'a> Needs<'a> {
    fn of(view: &'a Tables, node: &NodeId) -> Self {
        let mut needs = Self::default();
        for service in view.services().iter() {
            for spec in std::iter::once(&service.spec).chain(&service.previous_spec) {
                needs.add(view, node, &future_task(service, spec, ANY_SLOT), service.name());
            }
            for unnamed in view.volumes().by_service(service.name()) {
                needs.volumes.insert(unnamed.id.to_string(), service.name());
            }
        }
        // A task may have an older spec, or its own id in a name, and has no container until it is prepared.
        for task in view.tasks().by_node(node).filter(|task| task.is_placed()) {
            if let Some(service) = view.service(&task.service) {
                needs.add(view, node, task, service.name());
            }
        }
        for image in view.swarm_images().by_holder(node) {
            needs.images.entry(image.id.to_string()).or_insert(SWARM);
        }
        needs
    }

    fn add(&mut self, view: &Tables, asking: &NodeId, task: &Task, service: &'a str) {
        let container = &task.spec.container;
        self.images.entry(image_key(&container.image)).or_insert(service);
        for digest in container.files_images() {
            self.images.entry(digest.into()).or_insert(service);
        }
        for mount in container.mounts_of(MountType::Volume) {
            let has = |field| has_placeholder(&mount.source, field);
            let names_node =
                task.node.is_none() && (has(".Node.") || (task.slot == Slot(0) && has(".Task.Slot")));
            // A plugin shows the volumes of all nodes on each of them.
            let nodes = if names_node {
                Vec::from_iter(view.nodes().iter())
            } else {
                Vec::from_iter(view.node(asking))
            };
            for name in nodes.into_iter().filter_map(|node| expand(task, node, &mount.source)) {
                let pattern = name.replace(&ANY_SLOT.0.to_string(), "{{.Task.Slot}}");
                if slot_names::varies_only_by_slot(&pattern) {
                    self.slot_volumes.push((pattern, service));
                } else {
                    self.volumes.entry(name).or_insert(service);
                }
            }
        }
    }

    fn volume(&self, name: &str) -> Option<&'a str> {
        let in_slot = || self.slot_volumes.iter().find(|(pattern, _)| slot_names::may_become(pattern, name));
        self.volumes.get(name).copied().or_else(|| in_slot().map(|(_, service)| *service))
    }
}

fn expand(task: &Task, node: &Node, source: &str) -> Option<String> {
    Context { task, node: &node.id, description: node.description.as_ref()? }.expand("source", source).ok()
}

/// The digest of an image that has one, or else its name with registry and tag.
fn image_key(image: &str) -> String {
    if let Some((_, digest)) = image.split_once('@') {
        return digest.to_owned();
    }
    if image.starts_with("sha256:") {
        return image.to_owned();
    }
    let registry = Registry::of_image(image);
    let path = image
        .split_once('/')
        .filter(|(host, _)| Registry::at(host) == registry)
        .map_or(image, |(_, path)| path);
    let library = if registry.is_docker_hub() && !path.contains('/') { "library/" } else { "" };
    let tag = if path.contains(':') { "" } else { ":latest" };
    format!("{registry}/{library}{path}{tag}")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::{Mode, Mount, Service, ServiceSpec, StandbyPolicy, Volume, VolumeKind};

    use super::*;
    use crate::fixtures::{node, node_id, put, service, store};

    fn spec(mode: Mode, image: &str, sources: &[&str]) -> Arc<ServiceSpec> {
        let mut spec = ServiceSpec { mode, ..ServiceSpec::clone(&service(1, &[]).spec) };
        let container = &mut Arc::make_mut(&mut spec.task).container;
        let mount =
            |source: &&str| Mount { kind: MountType::Volume, source: (*source).into(), ..Mount::default() };
        (container.image, container.mounts) = (image.into(), sources.iter().map(mount).collect());
        Arc::new(spec)
    }

    #[tokio::test]
    async fn a_service_without_tasks_needs_what_its_two_specs_name() {
        let store = store().await;
        put(&store, [node(1), node(2)]).await;
        let sources =
            ["plain", "db-{{.Task.Slot}}", "{{.Task.Slot}}0{{.Service.Name}}{{.Task.Slot}}", "t{{.Task.ID}}"];
        let current = spec(Mode::Replicated { replicas: 0 }, "r:5000/app:2@sha256:2", &sources);
        let previous = spec(Mode::Global, "app", &["g-{{.Task.Slot}}", "h-{{.Node.Hostname}}"]);
        put(&store, [Service { spec: current, previous_spec: Some(previous), ..service(1, &[]) }]).await;

        let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        let volumes = "120svc112 db-1 db-42 g-node1 g-node2 h-host1 h-host2 plain";
        let images = "docker.io/library/app:latest sha256:2";
        let request = GetUsageRequest {
            session_id: String::new(),
            volumes: words(&format!("{volumes} 10svc12 db- db-01 db-1-backup g-1 h-other plain2 t")),
            images: words(&format!(
                "{images} docker.io/library/app:1 r:5000/app:2 r:5000/app:latest sha256:1"
            )),
        };
        let usage = find(&store.view(), &node_id(1), request);
        assert_eq!(usage.volumes["plain"], "svc1");
        assert_eq!(Vec::from_iter(usage.volumes.into_keys()), words(volumes));
        assert_eq!(Vec::from_iter(usage.images.into_keys()), words(images));
    }

    #[tokio::test]
    async fn the_swarm_needs_the_source_of_a_standby() {
        let store = store().await;
        let mut volume = Volume::new("db".into(), VolumeKind::Named);
        volume.find_on(&node(1));
        put(&store, [node(1), node(2)]).await;
        put(&store, [volume.clone()]).await;

        let request = GetUsageRequest { volumes: vec!["db".into()], ..GetUsageRequest::default() };
        let needed_on = |node| find(&store.view(), &node_id(node), request.clone()).volumes;
        assert!(needed_on(1).is_empty());

        volume.standby = Some(Box::new(StandbyPolicy { count: 1, ..StandbyPolicy::default() }));
        put(&store, [volume]).await;
        assert_eq!(needed_on(1)["db"], SWARM);
        assert!(needed_on(2).is_empty());
    }

    #[test]
    fn all_spellings_of_an_image_have_one_key() {
        for (images, key) in [
            (
                &["app", "library/app", "docker.io/app", "index.docker.io/library/app:latest"][..],
                "docker.io/library/app:latest",
            ),
            (&["me/app:1", "docker.io/me/app:1"], "docker.io/me/app:1"),
            (&["r:5000/app", "r:5000/app:latest"], "r:5000/app:latest"),
            (&["sha256:1", "app:1@sha256:1"], "sha256:1"),
        ] {
            images.iter().for_each(|image| assert_eq!(image_key(image), key));
        }
    }
}
