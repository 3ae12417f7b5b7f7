//! Says in a few words what a transaction changes.

use proto::model::{
    Cluster, ClusterSpec, NetworkSpec, Node, OidcProvider, Policy, RolloutState, ServiceSpec, Stack, Upgrade,
};
use raft_store::{Change, Object};

use crate::features::copies::standbys::settings;
use crate::features::stacks;

/// All changes of a deploy, or else the first change that says more than the name of the call.
pub(crate) fn describe(changes: &[Change]) -> String {
    match changes.iter().find_map(stacks::begun_rollout) {
        Some(stack) => rollout(stack, changes),
        None => changes.iter().find_map(one).unwrap_or_default(),
    }
}

fn rollout(stack: &Stack, changes: &[Change]) -> String {
    let mut parts = vec![format!("revision {}", stack.revision())];
    if stack.rollout.state == RolloutState::Deploying {
        parts.extend(changes.iter().filter_map(member));
    }
    parts.join("; ")
}

fn member(change: &Change) -> Option<String> {
    let name = match change.object() {
        Object::Service(service) => service.name().to_owned(),
        Object::Network(network) => format!("network {}", network.name()),
        Object::DataObject(data) if !data.is_retired => format!("{} {}", data.spec.kind.name(), data.name()),
        Object::Volume(volume) if one(change).is_some() => format!("volume {}", volume.id),
        _ => return None,
    };
    let effect = match (&change.before, &change.after) {
        (_, None) => "removed",
        (None, _) => "created",
        _ => "changed",
    };
    Some(match one(change).filter(|detail| !detail.is_empty()) {
        Some(detail) => format!("{name} {effect}: {}", with_short_digest(detail)),
        None => format!("{name} {effect}"),
    })
}

/// A whole digest would take the room of the other services.
fn with_short_digest(detail: String) -> String {
    let shortened = detail
        .split_once("@sha256:")
        .and_then(|(name, rest)| Some(format!("{name}@sha256:{}{}", rest.get(..12)?, rest.get(64..)?)));
    shortened.unwrap_or(detail)
}

fn one(change: &Change) -> Option<String> {
    Some(match (&change.before, change.after.as_ref()?) {
        (None, Object::Service(new)) if new.one_off.is_some() => new.name().into(),
        (None, Object::Service(new)) => new_service(&new.spec),
        (Some(Object::Service(old)), Object::Service(new)) => service(&old.spec, &new.spec),
        (None, Object::Node(new)) => format!("{} {}", new.role, new.id),
        (Some(Object::Node(old)), Object::Node(new)) => node(old, new),
        (Some(Object::Cluster(old)), Object::Cluster(new)) => cluster(old, new),
        (None, Object::DataObject(new)) if new.revision > 1 => format!("version {}", new.revision),
        (_, Object::Stack(new)) => format!("revision {}", new.revision()),
        (Some(Object::Volume(old)), Object::Volume(new)) => {
            Some(settings::differences(old, new).join(", ")).filter(|names| !names.is_empty())?
        }
        (_, Object::Source(new)) => format!("{} of {}", new.spec.reference, new.spec.url),
        (None, Object::Upgrade(new)) => packages(new),
        (None, Object::Token(new)) => format!("{} as {}", new.name, new.grant),
        (None, Object::OidcProvider(new)) => format!("issuer {}", new.issuer),
        (Some(Object::OidcProvider(old)), Object::OidcProvider(new)) => oidc_provider(old, new),
        (None, Object::Network(new)) if new.spec.has_policy() => default_policy(&new.spec),
        (Some(Object::Network(old)), Object::Network(new)) => list([
            (old.spec.driver != new.spec.driver, &default_policy(&new.spec)),
            (old.spec.attachable != new.spec.attachable, "attachable"),
            (old.spec.annotations != new.spec.annotations, "labels"),
        ]),
        _ => return None,
    })
}

fn packages(upgrade: &Upgrade) -> String {
    let files = upgrade.sources.iter().filter_map(|source| source.package.as_ref());
    let files = Vec::from_iter(files.map(|file| format!("{} sha256:{}", file.name, file.sha256))).join(", ");

    match upgrade.signature.parse::<release::Signature>() {
        Ok(signature) => format!("signed with key {}: {files}", signature.key_id()),
        Err(_) => format!("without a verified signature: {files}"),
    }
}

fn oidc_provider(old: &OidcProvider, new: &OidcProvider) -> String {
    if let Some((_, grant)) = new.groups.iter().find(|&(group, grant)| old.groups.get(group) != Some(grant)) {
        return grant.to_string();
    }

    list([
        (old.issuer != new.issuer, &format!("issuer {}", new.issuer)),
        (old.client_id != new.client_id, "client id"),
        (old.client_secret != new.client_secret, "client secret"),
        (old.ca_pem != new.ca_pem, "CA"),
        (old.dashboard_urls != new.dashboard_urls, "dashboard URLs"),
        (old.scopes != new.scopes, "scopes"),
        (old.name_claim != new.name_claim, "name claim"),
        (old.groups_claim != new.groups_claim, "groups claim"),
        (old.session_lifetime != new.session_lifetime, "session lifetime"),
    ])
}

fn default_policy(network: &NetworkSpec) -> String {
    format!("default {}", network.default_policy().name())
}

fn rules(setting: &str, policy: &Policy) -> String {
    let rules = if policy.is_set() { Vec::from_iter(policy.words()).join(" ") } else { "removed".into() };
    format!("{setting} {rules}")
}

fn new_service(spec: &ServiceSpec) -> String {
    let container = &spec.task.container;
    list([
        (true, &format!("image {}", container.image)),
        (container.privileged, "privileged"),
        (!container.devices.is_empty(), "devices"),
        (container.mounts.iter().any(|mount| mount.host_path().is_some()), "host mounts"),
        (!spec.routes.is_empty(), "routes"),
        (spec.inbound.is_set(), &rules("allow-from", &spec.inbound)),
        (spec.task.egress.is_set(), &rules("allow-egress", &spec.task.egress)),
    ])
}

fn service(old: &ServiceSpec, new: &ServiceSpec) -> String {
    let with_value = |setting: String| match (&*setting, old.mode.replicas().zip(new.mode.replicas())) {
        ("image", _) => format!("image {}", new.task.container.image),
        ("replicas", Some((from, to))) => format!("replicas {from} to {to}"),
        ("allow-from", _) => rules(&setting, &new.inbound),
        ("allow-egress", _) => rules(&setting, &new.task.egress),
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
    // A new setting does not compile until it has a name here.
    #[rustfmt::skip]
    let ClusterSpec {
        annotations, orchestration, raft, dispatcher, ca, default_log_driver, auto_lock_managers, task_policy,
        acme, proxy, underlay,
    } = &new.spec;

    list([
        (old.release_keys != new.release_keys, &format!("trusted keys {}", new.release_keys.join(" "))),
        (old.spec.annotations != *annotations, "labels"),
        (old.spec.orchestration != *orchestration, "task history"),
        (old.spec.raft != *raft, "Raft settings"),
        (old.spec.dispatcher != *dispatcher, "heartbeat"),
        (old.spec.default_log_driver != *default_log_driver, "log driver"),
        (old.spec.auto_lock_managers != *auto_lock_managers, "autolock"),
        (old.spec.task_policy != *task_policy, "task policy"),
        (old.spec.acme.email != acme.email, "ACME email"),
        (old.spec.acme.directory != acme.directory, "ACME directory"),
        (old.spec.acme.directory_roots != acme.directory_roots, "ACME roots"),
        (old.spec.acme.external_account != acme.external_account, "ACME external account"),
        (old.spec.acme.dns_providers != acme.dns_providers, "ACME DNS providers"),
        (old.spec.proxy.proxy_protocol_from != proxy.proxy_protocol_from, "PROXY protocol"),
        (old.spec.proxy.default_certificate != proxy.default_certificate, "default certificate"),
        (old.spec.underlay != *underlay, "underlay"),
        (old.spec.ca != *ca || old.root_ca.rotation != new.root_ca.rotation, "certificates"),
        (old.root_ca.join_tokens != new.root_ca.join_tokens, "join tokens"),
        (old.unlock_key != new.unlock_key, "unlock key"),
    ])
}

fn list<const N: usize>(settings: [(bool, &str); N]) -> String {
    Vec::from_iter(settings.into_iter().filter_map(|(differs, name)| differs.then_some(name))).join(", ")
}
