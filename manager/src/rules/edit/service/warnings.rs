//! Tells the user about the settings of a service that are accepted, but may not work as expected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::capabilities::Capability;
use proto::model::{
    AttachmentConfig, DataTarget, FailureAction, INGRESS_LABEL, MAX_MESH_NODES, MountType, NetworkId, Node,
    Preference, ScaleMetric, Service, ServiceId, ServiceSpec, Tls,
};
use raft_store::Tables;

use crate::error::enumerate;
use crate::rules::edit::policy;
use crate::rules::placement::constraint::Key;
use crate::rules::placement::reach;
use crate::rules::routes::entry_nodes::runs_proxy;
use crate::rules::routes::{self, options};
use crate::rules::tasks::global;
use crate::rules::validate;

/// Warnings beyond this number are left out.
const MAX_WARNINGS: usize = 20;

/// The services of other stacks on each network, with their names there. The services of one stack need only one search.
#[derive(Default)]
pub(crate) struct Neighbours(BTreeMap<NetworkId, Vec<(String, BTreeSet<String>)>>);

pub(crate) fn of(tables: &Tables, service: &ServiceId) -> Vec<String> {
    let mut warnings = among(tables, service, &mut Neighbours::default());
    if let Some(service) = tables.service(service) {
        warnings.extend(options::warnings(tables, &service.spec));
    }

    warnings.truncate(MAX_WARNINGS);
    warnings
}

/// All calls with the same `neighbours` are about services of one stack.
pub(crate) fn among(tables: &Tables, service: &ServiceId, neighbours: &mut Neighbours) -> Vec<String> {
    let Some(service) = tables.service(service) else { return Vec::new() };
    let networks = service.spec.task.networks.iter();
    let names = networks.flat_map(|config| ambiguous_names(tables, service, config, neighbours));
    full_mesh(tables.nodes().iter(), service)
        .into_iter()
        .chain(without_nodes(tables, service))
        .chain(reach::warnings(tables, &service.spec))
        .chain(validate::label_near_misses(&service.spec))
        .chain(names)
        .chain(policy::warnings(tables, &service.spec))
        .chain(routes::warnings(tables, &service.spec))
        .chain(unseen_load(tables, service))
        .chain(line_breaks(tables, service))
        .chain(without_effect(service))
        .take(MAX_WARNINGS)
        .collect()
}

/// Warns about a target of the autoscaler that cannot see the load from routes.
fn unseen_load(tables: &Tables, service: &Service) -> Option<String> {
    let spec = &service.spec;
    if spec.scales_on(ScaleMetric::Requests) {
        let old =
            tables.nodes().iter().find(|node| runs_proxy(node) && !node.can(Capability::RouteTraffic))?;
        return Some(format!(
            "{} does not scale until node {} reports its requests: upgrade that node",
            service.name(),
            old.name()
        ));
    }

    let reuses_connections =
        spec.routes.iter().any(|route| route.redirect.is_none() && route.tls != Tls::Passthrough);
    (reuses_connections && spec.scales_on(ScaleMetric::Connections)).then(|| {
        format!(
            "routes reuse their connections to {}, so their load does not count as connections: \
             scale on requests, as in requests=100",
            service.name()
        )
    })
}

fn full_mesh<'a>(nodes: impl Iterator<Item = &'a Arc<Node>>, service: &Service) -> Option<String> {
    service.endpoint.ingress.as_ref()?;
    let nodes = nodes.filter(|node| !node.stays_out_of_mesh()).count();
    (nodes > MAX_MESH_NODES).then(|| {
        format!(
            "only {MAX_MESH_NODES} of the {nodes} nodes can accept connections to published ports: exclude the others with \
             \"swarmctl node update --label-add {INGRESS_LABEL}=false\""
        )
    })
}

/// Unlike a replicated service, a global one gets no pending task that would show the reason.
fn without_nodes(tables: &Tables, service: &Service) -> Option<String> {
    global::matches_no_node(tables, service).then(|| {
        format!("global service {} has nowhere to run: {}", service.name(), global::mismatch(tables, service))
    })
}

/// A name that services of different stacks have on one network. Services of one stack, or of none, share an alias on
/// purpose.
fn ambiguous_names(
    tables: &Tables,
    service: &Service,
    config: &AttachmentConfig,
    neighbours: &mut Neighbours,
) -> Vec<String> {
    let Some(network) = tables.networks().get(&config.network) else { return Vec::new() };
    let names = |service: &Service| {
        let configs = service.spec.task.networks.iter().filter(|config| config.network == network.id);
        let names = configs.flat_map(|config| &config.aliases).chain([&service.spec.annotations.name]);
        BTreeSet::from_iter(names.map(|name| name.to_ascii_lowercase()))
    };
    let stack = service.spec.annotations.stack();
    let others = neighbours.0.entry(network.id.clone()).or_insert_with(|| {
        let others =
            tables.services().by_network(&network.id).filter(|it| it.spec.annotations.stack() != stack);
        others.map(|other| (other.name().to_owned(), names(other))).collect()
    });

    let warning = |name: String| {
        let sharing = others.iter().filter(|(_, names)| names.contains(&name));
        let sharing = Vec::from_iter(sharing.map(|(other, _)| other.clone()));
        (!sharing.is_empty()).then(|| {
            format!(
                "on network {}, the name {name} means both {} and {}: tasks of their stacks get their own, and all \
                 others may get any of them; use the full names there",
                network.name(),
                service.name(),
                enumerate(&sharing)
            )
        })
    };
    names(service).into_iter().filter_map(warning).collect()
}

fn line_breaks(tables: &Tables, service: &Service) -> impl Iterator<Item = String> {
    service.spec.task.container.data_references.iter().filter_map(|reference| {
        let DataTarget::Variable(variable) = reference.target() else { return None };
        let spec = &tables.data_objects().get(&reference.id)?.spec;
        spec.kind.has_stray_line_break(spec.data.expose()).then(|| {
            format!(
                "secret {} ends with a line break, and so does the environment variable {variable}",
                reference.name
            )
        })
    })
}

/// Clients and stack files that work with Docker have these settings, so they cannot be refused.
fn without_effect(service: &Service) -> impl Iterator<Item = String> {
    let container = &service.spec.task.container;
    let rollback =
        service.spec.rollback.iter().filter(|config| config.failure_action == FailureAction::Rollback);
    let rollback = rollback.map(|_| "a rollback that fails is not rolled back: it pauses".to_owned());
    let modes = container.data_references.iter().filter_map(|reference| {
        let mode = Some(reference.mode).filter(|mode| *mode > 0o777)?;
        let (kind, name) = (reference.kind.name(), &reference.name);
        Some(format!(
            "{kind} {name} gets the mode 0{:o}, not 0{mode:o}: write a mode with a leading 0",
            mode & 0o777
        ))
    });
    let mounts = container.mounts.iter().filter(|mount| {
        mount.kind != MountType::Bind
            && mount.bind.is_some_and(|options| options.propagation != Default::default())
    });
    let mounts =
        mounts.map(|mount| format!("the propagation of {} has no effect: it is no bind mount", mount.target));
    rollback.chain(modes).chain(mounts).chain(unknown_preferences(service))
}

fn unknown_preferences(service: &Service) -> impl Iterator<Item = String> {
    let keys = service.spec.task.placement.preferences.iter().map(|Preference::Spread(key)| key);
    keys.filter(|key| Key::parse(key).is_none()).map(|key| {
        format!("the preference to spread over {key:?} has no effect: name a label as node.labels.<name>")
    })
}

/// `spec` is the one that the client has sent.
pub(crate) fn of_replicas(spec: &ServiceSpec) -> Option<String> {
    let (range, replicas) = (spec.autoscale.as_ref()?.replicas, spec.mode.replicas()?);
    (!range.contains(replicas))
        .then(|| format!("the service scales itself within {range}, so it does not get {replicas} replicas"))
}

/// Names the settings that are gone as a whole, as they are after Docker's client has ignored `x-swarmd`.
pub(crate) fn of_dropped_settings(before: &ServiceSpec, after: &ServiceSpec) -> Option<String> {
    let kept = own_settings(after);
    let mut dropped = own_settings(before);
    dropped.retain(|setting| !kept.contains(setting));

    (!dropped.is_empty()).then(|| {
        format!(
            "service {} loses settings ({}): if its stack file has them under x-swarmd, \
             \"swarmctl stack deploy\" restores them",
            after.annotations.name,
            dropped.join(", ")
        )
    })
}

/// Leaves out the protections, which have their own warnings.
fn own_settings(spec: &ServiceSpec) -> Vec<&'static str> {
    let settings = [
        spec.autoscale.is_some().then_some("autoscaling"),
        (!spec.routes.is_empty()).then_some("routes"),
        spec.schedule.is_some().then_some("schedule"),
        spec.rebalance_on_join.then_some("rebalance"),
        spec.task.container.privileged.then_some("privileged"),
        (!spec.task.container.devices.is_empty()).then_some("devices"),
    ];
    settings.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use proto::model::{Autoscale, Mode, Schedule, UpdateConfig};

    use super::*;
    use crate::fixtures::{network, node, put, service, store};

    fn db(number: u8, stack: &str, network: u8) -> Service {
        let mut service = service(number, &[network]);
        let spec = Arc::make_mut(&mut service.spec);
        spec.annotations.labels.insert("com.docker.stack.namespace".into(), stack.into());
        Arc::make_mut(&mut spec.task).networks[0].aliases = vec!["DB".into()];
        service
    }

    #[tokio::test]
    async fn a_name_of_two_stacks_on_one_network_is_ambiguous() {
        let services = [db(1, "shop", 1), db(2, "shop", 1), db(3, "blog", 1), db(4, "wiki", 2)];
        let store = store().await;
        put(&store, [network(1), network(2)]).await;
        put(&store, services.clone()).await;
        let tables = store.view();
        let warnings = of(&tables, &services[0].id);
        let expected = "on network net1, the name db means both svc1 and svc3: ";
        assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
        assert_eq!(of(&tables, &services[3].id), [""; 0]);
    }

    #[tokio::test]
    async fn a_global_service_that_matches_no_node_is_reported() {
        let store = store().await;
        put(&store, [node(1)]).await;

        for (constraint, warnings) in [("node.role==worker", 0), ("node.role==wroker", 1)] {
            let mut agent = service(1, &[]);
            let spec = Arc::make_mut(&mut agent.spec);
            spec.mode = Mode::Global;
            Arc::make_mut(&mut spec.task).placement.constraints = vec![constraint.into()];
            put(&store, [agent.clone()]).await;

            assert_eq!(of(&store.view(), &agent.id).len(), warnings, "{constraint}");
        }
    }

    #[test]
    fn a_rollback_of_a_rollback_has_no_effect() {
        let mut service = service(1, &[]);
        Arc::make_mut(&mut service.spec).rollback = Some(Box::new(UpdateConfig {
            failure_action: FailureAction::Rollback,
            ..UpdateConfig::default()
        }));
        assert_eq!(
            Vec::from_iter(without_effect(&service)),
            ["a rollback that fails is not rolled back: it pauses"]
        );
    }

    #[test]
    fn a_preference_with_an_unknown_key_has_no_effect() {
        let mut service = service(1, &[]);
        Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).placement.preferences =
            ["node.labels.zone", "com.example.zone"].map(|key| Preference::Spread(key.into())).into();

        let warnings = Vec::from_iter(without_effect(&service));
        assert!(warnings.len() == 1 && warnings[0].contains("com.example.zone"), "{warnings:?}");
    }

    #[test]
    fn nodes_beyond_the_addresses_of_the_mesh_are_reported() {
        let (node, mut service) = (Arc::new(node(1)), service(1, &[]));
        let warning = |nodes, service: &Service| full_mesh(std::iter::repeat_n(&node, nodes), service);
        assert_eq!(warning(20_000, &service), None);
        service.endpoint.ingress = Some("ingress".into());
        assert_eq!(warning(MAX_MESH_NODES, &service), None);
        assert!(warning(20_000, &service).unwrap().starts_with("only 16380 of the 20000 nodes"));
    }

    #[test]
    fn dropped_settings_are_named() {
        let plain = service(1, &[]).spec;
        let autoscale = Autoscale {
            replicas: "1..3".parse().unwrap(),
            targets: Vec::new(),
            down_delay: Autoscale::DEFAULT_DOWN_DELAY,
        };
        let full = ServiceSpec {
            autoscale: Some(Box::new(autoscale)),
            routes: vec!["shop.test:80".parse().unwrap()],
            schedule: Some(Box::new(Schedule::default())),
            ..ServiceSpec::clone(&plain)
        };

        assert!(of_dropped_settings(&full, &plain).unwrap().contains("(autoscaling, routes, schedule)"));
        assert_eq!(of_dropped_settings(&full, &full), None);
        assert_eq!(of_dropped_settings(&plain, &full), None);
    }
}
