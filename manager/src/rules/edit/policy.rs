//! Refuses a network policy that could not be enforced.

use proto::capabilities::Capability;
use proto::model::{Network, NetworkId, NetworkSpec, POLICY_OPTION, Selector, ServiceSpec};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::capabilities;

/// The networks of `spec` are resolved.
pub(crate) fn check_service(tables: &Tables, spec: &ServiceSpec) -> Result<(), Error> {
    for network in spec.task.networks.iter().filter_map(|config| tables.networks().get(&config.network)) {
        if network.spec.is_node_local() && (spec.inbound.is_set() || spec.task.egress.is_set()) {
            let remedy =
                "rules cannot be enforced on it, only on overlay networks: remove the network or the rules";
            return Err(Error::invalid("spec.task.networks", network.name(), remedy));
        }
        if spec.inbound.is_set() {
            check_nodes(tables, &network.id, network.name())?;
        }
    }
    Ok(())
}

/// Writes a network whose spec may have another default policy. Clients also read the options from its state.
pub(crate) fn update_network(tx: &mut Transaction, mut network: Network) -> Result<(), Error> {
    check_network(tx, &network.id, &network.spec)?;
    if let Some((state, policy)) = network.state.as_mut().zip(network.spec.driver.options.get(POLICY_OPTION))
    {
        state.options.insert(POLICY_OPTION.into(), policy.clone());
    }
    tx.update(network);
    Ok(())
}

pub(crate) fn check_network(tables: &Tables, id: &NetworkId, spec: &NetworkSpec) -> Result<(), Error> {
    if !spec.has_policy() {
        return Ok(());
    }
    if spec.ingress {
        return Err(Error::Precondition(
            "the ingress network has no policy: its tasks cannot reach each other anyway".into(),
        ));
    }
    capabilities::check(tables, Capability::Policy)?;
    check_nodes(tables, id, &spec.annotations.name)
}

/// Once a network has a policy, the scheduler keeps such nodes off it.
fn check_nodes(tables: &Tables, network: &NetworkId, name: &str) -> Result<(), Error> {
    let mut nodes = tables.network_usage().nodes_on(network).filter_map(|id| tables.node(id));
    match nodes.find(|node| !node.can(Capability::PolicyEnforcement)) {
        None => Ok(()),
        Some(node) => Err(Error::Precondition(format!(
            "node {} is on network {name}, and cannot enforce a policy: upgrade its swarmd or kernel, or drain it",
            node.name()
        ))),
    }
}

/// A misspelled name would lock a client out. The services of the same stack may be created later.
pub(crate) fn warnings(tables: &Tables, spec: &ServiceSpec) -> impl Iterator<Item = String> {
    spec.inbound.rules.iter().filter_map(|rule| {
        let Selector::Service(name) = &rule.peer else { return None };
        let is_sibling = spec.annotations.stack().is_some_and(|stack| name.starts_with(&format!("{stack}_")));
        let is_known = is_sibling || tables.services().by_dns_name(name).next().is_some();
        (!is_known).then(|| {
            format!("the rule {rule} allows nothing yet, because no service has the full name {name}")
        })
    })
}

#[cfg(test)]
mod tests {
    use proto::capabilities::{Capabilities, LABEL};

    use super::*;
    use crate::fixtures::{network, node, put, service, store, task};
    use crate::rules::capabilities::needs;

    #[tokio::test]
    async fn a_policy_and_a_node_that_cannot_enforce_it_never_meet() {
        let (store, mut network, mut old, service) = (store().await, network(1), node(1), service(1, &[1]));
        old.description
            .as_mut()
            .unwrap()
            .engine
            .labels
            .insert(LABEL.into(), Capabilities::VERSION_0_2.to_string());
        let task = task(1, &service, 1, &[1]);
        put(&store, [network.clone()]).await;
        put(&store, [old.clone()]).await;
        put(&store, [service]).await;
        put(&store, [task.clone()]).await;
        let lacks =
            |network: &Network| old.capabilities().lacks(needs::to_run(&store.view(), &task, &[network]));
        assert_eq!(lacks(&network), None);

        network.spec.driver.options.insert(POLICY_OPTION.into(), "deny".into());
        let refusal = check_network(&store.view(), &network.id, &network.spec).unwrap_err();
        assert!(
            refusal.to_string().contains("node host1 is on network net1, and cannot enforce"),
            "{refusal}"
        );
        put(&store, [network.clone()]).await;
        assert_eq!(lacks(&network), Some(Capability::PolicyEnforcement));
    }
}
