//! Says in a few words what a transaction changes.

use proto::model::{Cluster, Node, ServiceSpec};
use raft_store::{Change, Object};

use crate::stacks;

/// The first change that says more than the name of the call.
pub(crate) fn describe(changes: &[Change]) -> String {
    let of_stack = changes.iter().filter(|change| matches!(change.object(), Object::Stack(_)));
    of_stack.chain(changes).find_map(one).unwrap_or_default()
}

fn one(change: &Change) -> Option<String> {
    Some(match (&change.before, change.after.as_ref()?) {
        (None, Object::Service(new)) if new.one_off.is_some() => new.name().into(),
        (None, Object::Service(new)) => format!("image {}", new.spec.task.container.image),
        (Some(Object::Service(old)), Object::Service(new)) => service(&old.spec, &new.spec),
        (None, Object::Node(new)) => format!("{} {}", new.role, new.id),
        (Some(Object::Node(old)), Object::Node(new)) => node(old, new),
        (Some(Object::Cluster(old)), Object::Cluster(new)) => cluster(old, new),
        (None, Object::DataObject(new)) if new.revision > 1 => format!("version {}", new.revision),
        (_, Object::Stack(new)) => format!("revision {}", new.revision()),
        (None, Object::Token(new)) => {
            let stack =
                new.grant.stack.as_ref().map(|stack| format!(" of stack {stack}")).unwrap_or_default();
            format!("{} as {}{stack}", new.name, new.grant.role.name())
        }
        _ => return None,
    })
}

fn service(old: &ServiceSpec, new: &ServiceSpec) -> String {
    let with_value = |setting: String| match (&*setting, old.mode.replicas().zip(new.mode.replicas())) {
        ("image", _) => format!("image {}", new.task.container.image),
        ("replicas", Some((from, to))) => format!("replicas {from} to {to}"),
        _ => setting,
    };
    let restart = (old.task.force_update != new.task.force_update).then(|| "restart".to_owned());
    Vec::from_iter(stacks::differences(old, new).into_iter().map(with_value).chain(restart)).join(", ")
}

fn node(Node { spec: old, .. }: &Node, Node { spec: new, .. }: &Node) -> String {
    list([
        (
            old.availability != new.availability,
            &format!("availability {:?}", new.availability).to_lowercase(),
        ),
        (old.desired_role != new.desired_role, &format!("role {}", new.desired_role)),
        (old.annotations != new.annotations, "labels"),
    ])
}

fn cluster(old: &Cluster, new: &Cluster) -> String {
    list([
        (old.spec.task_policy != new.spec.task_policy, "task policy"),
        (old.spec.wireguard_underlay != new.spec.wireguard_underlay, "underlay"),
        (old.spec.ca != new.spec.ca || old.root_ca.rotation != new.root_ca.rotation, "certificates"),
        (old.root_ca.join_tokens != new.root_ca.join_tokens, "join tokens"),
        (old.unlock_key != new.unlock_key, "unlock key"),
    ])
}

fn list<const N: usize>(settings: [(bool, &str); N]) -> String {
    Vec::from_iter(settings.into_iter().filter_map(|(differs, name)| differs.then_some(name))).join(", ")
}
