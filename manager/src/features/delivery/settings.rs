//! Checks the spec of a source: by itself, and against the secrets and nodes that it names.

use std::ops::RangeInclusive;
use std::path::{Component, Path};
use std::time::Duration;

use git::{Address, Scheme};
use proto::capabilities::Capability;
use proto::model::{DataKind, GitReference, Node, SourceSpec};
use proto::source::{self as wire, Forge};
use proto::units;
use raft_store::Tables;

use super::sources::MIN_INTERVAL;
use super::{repository, webhook};
use crate::error::Error;
use crate::rules::validate::limits;
use crate::rules::{rights, source_secrets};

const INTERVALS: RangeInclusive<Duration> = MIN_INTERVAL..=Duration::from_hours(24);
const MAX_SPEC_BYTES: usize = 64 << 10;
const AGE_KEY_BEGINNING: &str = "AGE-SECRET-KEY-";

pub fn read(spec: wire::SourceSpec) -> Result<SourceSpec, Error> {
    limits::size("spec", prost::Message::encoded_len(&spec), MAX_SPEC_BYTES)?;
    let mut spec = SourceSpec::try_from(spec)?;

    let address: Address = spec.url.parse().map_err(|reason| refused(format!("--git: {reason}")))?;
    spec.url = address.to_string();
    if let GitReference::Branch(name) | GitReference::Tag(name) = &spec.reference {
        git::check_reference_name(name).map_err(|reason| refused(format!("{}: {reason}", spec.reference)))?;
    }

    spec.path = spec.path.trim_matches('/').into();
    for file in spec.files.iter().chain(&spec.env_files).map(String::as_str).chain([""]) {
        let path = Path::new(&spec.path).join(file);
        if !is_inside(&path) || file == "-" {
            return Err(refused(format!("{} is not a path inside the repository", path.display())));
        }
    }

    if !INTERVALS.contains(&spec.interval) {
        return Err(refused(format!("--every {}: 1s to 24h is needed", units::duration(spec.interval))));
    }
    limits::timeout("timeout", spec.timeout)?;
    check_transport(&spec, &address)?;
    check_forge(&spec)?;
    Ok(spec)
}

pub fn check_overwritten(paths: &[String]) -> Result<(), Error> {
    limits::size("overwritten", paths.iter().map(|path| path.len() + 1).sum(), MAX_SPEC_BYTES)
}

fn is_inside(path: &Path) -> bool {
    let depth = path.components().try_fold(0_usize, |depth, part| match part {
        Component::Normal(_) => Some(depth + 1),
        Component::CurDir => Some(depth),
        Component::ParentDir => depth.checked_sub(1),
        Component::RootDir | Component::Prefix(_) => None,
    });
    depth.is_some()
}

fn check_transport(spec: &SourceSpec, address: &Address) -> Result<(), Error> {
    if !spec.host_keys.is_empty() && address.scheme != Scheme::Ssh {
        return Err(refused("--host-key is only for SSH: remove it with --host-key ''".into()));
    }

    let has_roots =
        reqwest::Certificate::from_pem_bundle(spec.ca_pem.as_bytes()).is_ok_and(|it| !it.is_empty());
    if !spec.ca_pem.is_empty() && !has_roots {
        return Err(refused("--ca-file: expected certificates in PEM".into()));
    }
    Ok(())
}

fn check_forge(spec: &SourceSpec) -> Result<(), Error> {
    if spec.forge == Forge::None && (spec.forge_url.is_some() || spec.secrets.forge.is_some()) {
        return Err(refused("--forge-url and --forge-secret are only for --commit-status".into()));
    }

    let is_plain = |url: reqwest::Url| {
        ["https", "http"].contains(&url.scheme()) && !url.authority().contains('@') && url.query().is_none()
    };
    if spec.forge_url.as_ref().is_some_and(|url| !url.parse().is_ok_and(is_plain)) {
        return Err(refused("--forge-url: expected https://HOST, without a login".into()));
    }
    Ok(())
}

/// The client may use the secrets. Returns warnings.
pub fn check_references(view: &Tables, stack: &str, spec: &SourceSpec) -> Result<Vec<String>, Error> {
    for name in spec.secrets.names() {
        let secret = source_secrets::find(view, name).map_err(|error| {
            refused(format!(
                "{error}: a source names its secrets, so run \"swarmctl secret create NAME FILE\" first"
            ))
        })?;
        if let Some((service, _)) = view.data_usage().references_to(secret).next() {
            return Err(refused(format!(
                "service {} has the secret {name}, but a source's secrets are for sources alone: create another one",
                service.name()
            )));
        }

        let is_key = |spec: &SourceSpec| spec.secrets.sops_key.as_deref() == Some(name);
        let mut others = source_secrets::users(view, DataKind::Secret, name).filter(|it| it.stack() != stack);
        if others.any(|other| is_key(spec) || is_key(&other.spec)) {
            return Err(refused(format!(
                "another stack's source has the secret {name}, but a key for SOPS is for one source alone: create \
                 another secret"
            )));
        }
    }
    check_contents(view, spec)?;
    spec.build_node.iter().try_for_each(|name| build_node(view, name).map(drop))?;

    let mut warnings = Vec::new();
    let remote = repository::open(view, spec)?;
    if matches!(remote.address.scheme, Scheme::Http | Scheme::Git) {
        let login = if remote.credential.is_some() { "read the login, and " } else { "" };
        warnings.push(format!(
            "{}:// is not encrypted, so anybody on the way can {login}change what is deployed",
            remote.address.scheme.name()
        ));
    }
    if spec.secrets.webhook.is_some() && view.dashboard().is_none_or(|it| it.listen.ip().is_loopback()) {
        warnings.push(format!(
            "webhooks arrive at /hooks/{stack} on the dashboard's port, which other machines cannot reach: open it with \
             \"swarmctl dashboard --listen\", unless a proxy leads there"
        ));
    }

    for service in view.services().iter().filter(|service| service.member_of() == Some(stack)) {
        warnings.extend(rights::power_over_node(view, &service.spec).map(|power| {
            format!(
                "service {} has {power}, so a commit that changes it needs an admin's deploy by hand",
                service.name()
            )
        }));
    }
    Ok(warnings)
}

fn check_contents(view: &Tables, spec: &SourceSpec) -> Result<(), Error> {
    let check = |name: &Option<String>, expected: &str, is_right: &dyn Fn(&[u8]) -> bool| match name
        .as_ref()
        .zip(source_secrets::content(view, name.as_deref())?)
    {
        Some((name, content)) if !is_right(content) => {
            Err(refused(format!("secret {name}: expected {expected}")))
        }
        _ => Ok(()),
    };
    let text = |content: &[u8]| text_encoding::decode(content).unwrap_or_default();
    let has_logins = |content: &[u8]| {
        serde_json::from_str::<serde_json::Value>(&text(content))
            .is_ok_and(|config| config["auths"].is_object())
    };

    check(&spec.secrets.sops_key, "a private key from age-keygen", &|it| {
        text(it).contains(AGE_KEY_BEGINNING)
    })?;
    check(&spec.secrets.webhook, "a line of text", &|it| webhook::key(it).is_some())?;
    check(&spec.secrets.registry, "Docker's config.json, with logins under \"auths\"", &has_logins)?;
    if spec.forge != Forge::None {
        repository::forge_token(view, spec)?;
    }
    Ok(())
}

/// A source names the node, whose id changes when the machine is replaced.
pub fn build_node<'a>(view: &'a Tables, name: &str) -> Result<&'a Node, Error> {
    let named = view.nodes().iter().filter(|node| node.name() == name || node.id.as_str() == name);
    let node = named.max_by_key(|node| node.meta.created_at).ok_or_else(|| Error::not_found("node", name))?;

    node.require(Capability::Delivery).map_err(|reason| refused(format!("--build-on {name}: {reason}")))?;
    Ok(node)
}

const fn refused(reason: String) -> Error {
    Error::Precondition(reason)
}
