//! Decides which claims of a node are granted, and with which addresses.
//!
//! Invariant: a container keeps the attachment that it has for as long as its node claims it, whatever else has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use proto::capabilities::Capability;
use proto::model::{Attachment, ContainerAttachment, Network, NetworkId, Node, NodeId, Role};
use proto::network::{ClaimOutcome, ContainerClaim};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::rules::addresses::AddressAllocator;
use crate::rules::capabilities;

/// With the limit for names, this keeps a node well within one entry of the log.
pub(super) const MAX_PER_NODE: usize = 1000;
/// The limit for the name, the host name and the aliases of an attachment together, with a byte more for each.
const MAX_NAME_BYTES: usize = 1024;
const ID_DIGITS: usize = 64;

/// The error is the reason for users.
type Granted = Result<Arc<ContainerAttachment>, String>;

pub(super) fn replace(
    tx: &mut Transaction,
    node: &NodeId,
    claims: &[ContainerClaim],
) -> Result<Vec<ClaimOutcome>, Error> {
    let mut node = Node::clone(tx.node(node).ok_or_else(|| Error::not_found("node", node))?);
    let distinct = BTreeSet::from_iter(claims.iter().map(|claim| (&claim.network_id, &claim.container_id)));
    if distinct.len() < claims.len() {
        return Err(Error::Refused {
            field: "claims".into(),
            reason: "a container is on a network once".into(),
        });
    }
    let kept = Vec::from_iter(claims.iter().map(|claim| keep(tx, &node.id, claim)));
    node.containers = kept.iter().flatten().cloned().collect();
    // The addresses that the node gives up are free for its new claims.
    tx.update(node.clone());

    let mut granting = Granting { tables: tx, allocators: BTreeMap::new() };
    let mut outcomes = Vec::new();
    for (claim, kept) in claims.iter().zip(kept) {
        let granted = match kept {
            Some(kept) => Ok(kept),
            None => granting.grant(&node, claim).inspect(|new| node.containers.push(new.clone())),
        };
        outcomes.push(outcome(granted));
    }
    tx.update(node);
    Ok(outcomes)
}

/// The attachment that fulfils the claim already, with the claim's names if they are valid.
fn keep(tables: &Tables, node: &NodeId, claim: &ContainerClaim) -> Option<Arc<ContainerAttachment>> {
    let (holder, held) =
        tables.nodes().container(&claim.network_id.as_str().into(), &claim.container_id.as_str().into())?;
    let addresses = &held.attachment.addresses;
    let has = |text: &String| addresses.iter().any(|address| text.parse() == Ok(address.addr()));
    if holder.id != *node || !claim.addresses.iter().all(has) {
        return None;
    }
    Some(Arc::new(match check_names(claim) {
        Ok(()) => attachment(claim, addresses.clone(), held.chosen_addresses.clone()),
        Err(_) => held.clone(),
    }))
}

struct Granting<'a> {
    tables: &'a Tables,
    allocators: BTreeMap<&'a NetworkId, AddressAllocator<'a>>,
}

impl Granting<'_> {
    fn grant(&mut self, node: &Node, claim: &ContainerClaim) -> Granted {
        let tables = self.tables;
        check_id(&claim.container_id)?;
        check_names(claim)?;
        let chosen = chosen_addresses(claim)?;
        let network =
            tables.networks().get(&claim.network_id.as_str().into()).ok_or("the network was removed")?;
        check_attachable(tables, &node.id, network)?;
        check_node(node, network)?;
        if network.spec.has_multicast() {
            node.require(Capability::Multicast)?;
        }
        if tables.network_usage().has_policy(&network.id) && !node.can(Capability::PolicyEnforcement) {
            return Err("this node cannot enforce the network's policy".into());
        }
        if let Some((other, _)) = tables.nodes().container(&network.id, &claim.container_id.as_str().into()) {
            return Err(format!("a container with the same id runs on node {}", other.hostname()));
        }
        // Such a manager would drop the attachments from its replica, and give their addresses to tasks.
        if let Some(reason) = capabilities::obstacle(tables, Capability::AttachableNetworks) {
            return Err(reason);
        }
        let state = network.state.as_ref().ok_or("the network has no subnet yet")?;
        let new = || AddressAllocator::new(tables, &network.id, network.name(), state.clone());
        let allocator = self.allocators.entry(&network.id).or_insert_with(new);
        let addresses = allocator.take(&claim.addresses, &format!("container {}", claim.name))?;
        Ok(Arc::new(attachment(claim, addresses, chosen)))
    }
}

/// The reason begins with Docker's words.
pub(super) fn check_attachable(tables: &Tables, node: &NodeId, network: &Network) -> Result<(), String> {
    let knows_network = tables.node(node).is_some_and(|node| node.role == Role::Manager)
        || tables.tasks().placed().ids_on(&network.id, node).next().is_some();

    let reason = if !network.spec.attachable {
        "only one that was created with --attachable is"
    } else if knows_network || is_open_to_all_nodes(tables, network) {
        return Ok(());
    } else {
        "this node is no manager and has no task on it, so its stack file must say \"attachable: true\""
    };
    Err(format!("network {} not manually attachable: {reason}", network.name()))
}

/// Only the networks of a stack are attachable without anybody asking for it.
fn is_open_to_all_nodes(tables: &Tables, network: &Network) -> bool {
    let stack = network.spec.annotations.stack().and_then(|name| tables.stacks().by_name(name));
    let Some(stack) = stack.filter(|_| network.spec.is_attachable_by_default()) else { return true };

    let revision = tables.revisions().get(&stack.revision_id(stack.revision()));
    let mut declared = revision.into_iter().flat_map(|revision| &revision.spec.networks);
    declared.any(|spec| spec.annotations.name == network.name() && spec.is_explicitly_attachable())
}

fn check_node(node: &Node, network: &Network) -> Result<(), String> {
    if node.containers.len() >= MAX_PER_NODE {
        Err(format!(
            "the containers of a node can have at most {MAX_PER_NODE} attachments to overlay networks"
        ))
    } else if network.is_encrypted() && !node.can_encrypt() {
        Err(format!("the kernel of this node lacks {} for encrypted networks", node.missing_for_encryption()))
    } else if network.spec.ipv6 && !node.has_ipv6() {
        Err("the kernel of this node lacks IPv6".to_owned())
    } else {
        Ok(())
    }
}

/// No task has such an id, so a node cannot replace the endpoint of one in the directory.
fn check_id(id: &str) -> Result<(), String> {
    if id.len() == ID_DIGITS && id.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
        return Ok(());
    }
    Err(format!("the id of a container has {ID_DIGITS} hexadecimal digits"))
}

/// The names are shown in the terminals of operators.
fn check_names(claim: &ContainerClaim) -> Result<(), String> {
    let names = || [&claim.name, &claim.hostname].into_iter().chain(&claim.aliases);
    if names().map(|name| name.len() + 1).sum::<usize>() > MAX_NAME_BYTES {
        return Err(format!(
            "the name, host name and aliases of a container can have at most {MAX_NAME_BYTES} bytes"
        ));
    }
    match names().find(|name| !name.bytes().all(|byte| byte.is_ascii_graphic())) {
        Some(name) => Err(format!("the name {name:?} has characters that a host name cannot have")),
        None => Ok(()),
    }
}

fn chosen_addresses(claim: &ContainerClaim) -> Result<Vec<IpAddr>, String> {
    let parsed: Result<Vec<IpAddr>, _> = claim.addresses.iter().map(|text| text.parse()).collect();
    let is_one_a_family =
        |all: &Vec<IpAddr>| BTreeSet::from_iter(all.iter().map(IpAddr::is_ipv6)).len() == all.len();
    parsed
        .ok()
        .filter(is_one_a_family)
        .ok_or_else(|| "a container can choose one IP address of each family".into())
}

fn attachment(
    claim: &ContainerClaim,
    addresses: Vec<IpNet>,
    chosen_addresses: Vec<IpAddr>,
) -> ContainerAttachment {
    let (network, aliases) = (claim.network_id.as_str().into(), claim.aliases.clone());
    ContainerAttachment {
        id: claim.container_id.as_str().into(),
        name: claim.name.clone(),
        hostname: claim.hostname.clone(),
        attachment: Attachment { network, addresses, aliases, options: BTreeMap::new() },
        chosen_addresses,
    }
}

fn outcome(granted: Granted) -> ClaimOutcome {
    match granted {
        Ok(container) => ClaimOutcome {
            addresses: container.attachment.addresses.iter().map(ToString::to_string).collect(),
            refusal: String::new(),
        },
        Err(refusal) => ClaimOutcome { addresses: Vec::new(), refusal },
    }
}
