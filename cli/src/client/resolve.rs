//! Finds objects by id, by name, or by the beginning of their id if it is unique.

use std::collections::BTreeSet;
use std::sync::Once;

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::{StreamExt as _, stream};
use proto::model::{Cluster, Network, Node, NodeState, Service, Task};
use proto::wire::{ListClustersRequest, list_tasks_request};
use swarm_client::{Object, search};

use super::{Answer as _, Client, UnmetPrecondition, explain};
use crate::output::warning::{Lines, warn};

const UNREADABLE: &str = "this swarmctl cannot read the daemon's answer, and may need an upgrade";

/// The number of ids that the error for an ambiguous name shows.
const MAX_NAMED: usize = 3;

/// An object that users can refer to by name or id.
pub trait Named: Object {
    /// The id, and what else tells the object from others with the same name.
    fn distinction(&self) -> String {
        self.id().into()
    }

    /// Lists the objects whose name is in `names` or whose id begins with one of `prefixes`; all if both are
    /// empty.
    async fn list(client: &Client, names: Vec<String>, prefixes: Vec<String>) -> Result<Vec<Self>> {
        let wants_all = names.is_empty() && prefixes.is_empty();
        let objects =
            Self::request_list(client.control(), Self::filters(names, prefixes)).await.map_err(explain)?;
        if wants_all { Ok(readable(Self::KIND, objects)) } else { model(objects) }
    }
}

impl Named for Service {}
impl Named for Network {}
impl Named for Task {}

impl Named for Node {
    /// A machine that has joined again leaves a node with the same name behind, which is down.
    fn distinction(&self) -> String {
        format!("{} ({:?}, at {})", self.id, self.status.state, self.status.addr)
    }
}

/// Finds the object with the name, id or unique id prefix `wanted`; it is an error if there is none.
pub async fn find<T: Named>(client: &Client, wanted: &str) -> Result<T> {
    find_optional(client, wanted).await?.with_context(|| format!("no such {}: {wanted}", T::KIND))
}

/// Like `find`, but returns `None` if there is no such object.
pub async fn find_optional<T: Named>(client: &Client, wanted: &str) -> Result<Option<T>> {
    let found = search(wanted, T::id, |names, prefixes| T::list(client, names, prefixes)).await?;
    only_one(T::KIND, wanted, found, T::distinction)
}

/// Like `find_optional`, for objects whose type does not tell their kind. `list` is like [`Named::list`].
pub async fn find_with<T, F: Future<Output = Result<Vec<T>>>>(
    kind: &str,
    wanted: &str,
    id: fn(&T) -> &str,
    list: impl Fn(Vec<String>, Vec<String>) -> F,
) -> Result<Option<T>> {
    only_one(kind, wanted, search(wanted, id, list).await?, |object| id(object).to_owned())
}

fn only_one<T>(
    kind: &str,
    wanted: &str,
    mut found: Vec<T>,
    describe: impl Fn(&T) -> String,
) -> Result<Option<T>> {
    ensure!(!wanted.is_empty(), "the name of a {kind} is empty");
    if found.len() <= 1 {
        return Ok(found.pop());
    }
    let ids: Vec<String> = found.iter().take(MAX_NAMED).map(describe).collect();
    bail!("{wanted} matches {} {kind}s: use the id of one, such as {}", found.len(), ids.join(" or "))
}

/// Finds all of `wanted`, or fails at the first that does not exist.
pub async fn find_all<T: Named>(client: &Client, wanted: &[String]) -> Result<Vec<T>> {
    let mut found = Vec::with_capacity(wanted.len());
    for name in wanted {
        found.push(find(client, name).await?);
    }
    Ok(found)
}

/// Runs `action` for each of `names` and prints those for which it succeeds. The error has the messages of
/// all others, each with its name.
pub async fn for_each(names: &[String], action: impl AsyncFn(&str) -> Result<()>) -> Result<()> {
    for_each_concurrently(names, 1, action).await
}

/// Like `for_each`, with up to `limit` actions at a time. The names are printed in their order.
pub async fn for_each_concurrently(
    names: &[String],
    limit: usize,
    action: impl AsyncFn(&str) -> Result<()>,
) -> Result<()> {
    let failures = try_each(names, limit, &action).await?;
    report(names, &failures)
}

/// Like `for_each_concurrently`, for objects that may be in each other's way. A refused removal is repeated as long
/// as others succeed.
pub async fn remove_each(
    names: &[String],
    limit: usize,
    remove: impl AsyncFn(&str) -> Result<()>,
) -> Result<()> {
    let mut pending = names.to_vec();
    let mut failures = Vec::new();
    loop {
        let mut round = try_each(&pending, limit, &remove).await?;
        if round.len() == pending.len() {
            failures.extend(round);
            return report(names, &failures);
        }

        let refused = round.extract_if(.., |failure| failure.error.is::<UnmetPrecondition>());
        pending = refused.map(|failure| failure.name).collect();
        failures.extend(round);
    }
}

struct Failure {
    name: String,
    error: anyhow::Error,
}

async fn try_each(
    names: &[String],
    limit: usize,
    action: &impl AsyncFn(&str) -> Result<()>,
) -> Result<Vec<Failure>> {
    let mut results =
        stream::iter(names).map(|name| async { (name.as_str(), action(name).await) }).buffered(limit);

    let mut failures = Vec::new();
    while let Some((name, result)) = results.next().await {
        match result {
            Ok(()) => try_println!("{name}")?,
            Err(error) => failures.push(Failure { name: name.into(), error }),
        }
    }
    Ok(failures)
}

fn report(names: &[String], failures: &[Failure]) -> Result<()> {
    let lines = failures.iter().map(|Failure { name, error }| {
        let text = format!("{error:#}");
        let is_clear = names.len() == 1 || text.contains(name.as_str());
        if is_clear { text } else { format!("{name}: {text}") }
    });
    fail_with(&Vec::from_iter(lines))
}

/// Ends a command that has gone on after errors.
pub fn fail_with(failures: &[String]) -> Result<()> {
    if failures.is_empty() { Ok(()) } else { Err(Lines(failures.to_vec()).into()) }
}

/// Finds a node; `self` is the node whose daemon answers.
pub async fn node(client: &Client, wanted: &str) -> Result<Node> {
    if wanted == "self" {
        let info = client.node().info(proto::local::InfoRequest::QUICK).await.answer()?;
        return find(client, &info.node_id).await;
    }
    find(client, wanted).await
}

/// Like `node`, for a command about a machine. If the machine has joined again, its name means the new node.
pub async fn machine(client: &Client, wanted: &str) -> Result<Node> {
    if wanted == "self" {
        return node(client, wanted).await;
    }
    let found = search(wanted, Node::id, |names, prefixes| Node::list(client, names, prefixes)).await?;
    only_one(Node::KIND, wanted, without_predecessors(found), Node::distinction)?
        .with_context(|| format!("no such node: {wanted}"))
}

/// Leaves out each node that is down while another one, which is not, has its name and its disk.
pub fn without_predecessors(mut nodes: Vec<Node>) -> Vec<Node> {
    let is_down = |node: &Node| node.status.state == NodeState::Down;
    let machine = |node: &Node| (node.hostname().to_owned(), node.disk());
    let present = BTreeSet::from_iter(nodes.iter().filter(|node| !is_down(node)).map(machine));

    nodes.retain(|node| !is_down(node) || !present.contains(&machine(node)));
    nodes
}

/// Reads the settings of the swarm, of which there is one object.
pub async fn cluster(client: &Client) -> Result<Cluster> {
    read_cluster(client, ListClustersRequest { without_join_tokens: true, filters: None }).await
}

/// The audit log records this.
pub async fn cluster_with_join_tokens(client: &Client) -> Result<Cluster> {
    read_cluster(client, ListClustersRequest::default()).await
}

async fn read_cluster(client: &Client, request: ListClustersRequest) -> Result<Cluster> {
    let answer = client.control().list_clusters(request).await.answer()?;
    match answer.clusters.into_iter().next() {
        Some(cluster) => Ok(cluster.try_into()?),
        None => bail!("this manager does not have the settings of the swarm yet; try again"),
    }
}

/// Lists all nodes.
pub async fn nodes(client: &Client) -> Result<Vec<Node>> {
    Node::list(client, vec![], vec![]).await
}

/// Converts objects from their form in the protocol.
pub fn model<W, M>(objects: Vec<W>) -> Result<Vec<M>>
where
    M: TryFrom<W, Error = proto::convert::Error>,
{
    objects.into_iter().map(M::try_from).collect::<Result<_, _>>().context(UNREADABLE)
}

/// Like `model`, for lists. Leaves out the objects of a later version that this one cannot read, with one warning.
pub fn readable<W, M>(kind: &str, objects: Vec<W>) -> Vec<M>
where
    M: TryFrom<W, Error = proto::convert::Error>,
{
    static WARNING: Once = Once::new();
    let skip = |error: &proto::convert::Error| {
        WARNING.call_once(|| warn(format!("some {kind}s are not shown: {UNREADABLE}: {error}")));
    };
    objects.into_iter().filter_map(|object| M::try_from(object).inspect_err(skip).ok()).collect()
}

/// Lists the tasks that match `filters`.
pub async fn tasks(client: &Client, filters: list_tasks_request::Filters) -> Result<Vec<Task>> {
    Ok(readable(Task::KIND, Task::request_list(client.control(), filters).await.map_err(explain)?))
}

#[cfg(test)]
mod tests {
    use proto::model::{DISK_LABEL, NodeDescription, NodeStatus};
    use proto::wire;

    use super::*;

    fn node(id: &str, role: i32) -> wire::Node {
        wire::Node { id: id.into(), spec: Some(wire::NodeSpec::default()), role, ..Default::default() }
    }

    #[test]
    fn nodes_with_one_name_are_told_apart_by_their_states() {
        let mut twins: Vec<Node> = model(vec![node("old", 0), node("new", 0)]).unwrap();
        for (twin, state) in twins.iter_mut().zip([NodeState::Down, NodeState::Ready]) {
            twin.status = NodeStatus { state, addr: "192.0.2.3".into(), ..NodeStatus::default() };
        }
        assert_eq!(
            only_one("node", "h3", twins, Node::distinction).unwrap_err().to_string(),
            "h3 matches 2 nodes: use the id of one, such as old (Down, at 192.0.2.3) or new (Ready, at 192.0.2.3)"
        );
    }

    #[test]
    fn a_node_that_is_down_is_left_out_once_its_machine_is_back() {
        let on_disk = |id: &str, state, disk: &str| {
            let mut description = NodeDescription { hostname: "h3".into(), ..NodeDescription::default() };
            description.engine.labels.insert(DISK_LABEL.into(), disk.into());
            let status = NodeStatus { state, ..NodeStatus::default() };
            Node { description: Some(description), status, ..node(id, 0).try_into().unwrap() }
        };
        let nodes = vec![
            on_disk("old", NodeState::Down, "a"),
            on_disk("new", NodeState::Ready, "a"),
            on_disk("namesake", NodeState::Down, "b"),
        ];

        assert_eq!(Vec::from_iter(without_predecessors(nodes).iter().map(Object::id)), ["new", "namesake"]);
    }

    #[test]
    fn a_list_keeps_the_objects_that_this_version_can_read() {
        let nodes = vec![node("later", 7), node("known", 0)];
        let listed: Vec<Node> = readable("node", nodes.clone());
        assert_eq!(Vec::from_iter(listed.iter().map(Object::id)), ["known"]);
        assert!(model::<_, Node>(nodes).unwrap_err().to_string().contains("upgrade"));
    }
}
