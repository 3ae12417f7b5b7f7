//! Lists the containers of this machine, the newest first.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::time::{SystemTime, UNIX_EPOCH};

use docker_json::answer::container as json;
use engine::Engine;
use engine::container::{Container, State, Status};
use engine::health::HealthStatus;
use engine::runtime::{Mount, MountKind};
use regex::RegexSet;
use swarm_client::Filters;

use super::config::with_protocol;
use super::{exposed_ports, find, inspect, is_task, links, mounts};
use crate::error::Error;
use crate::networks::endpoints::{endpoints, has_address, listed_ports};
use crate::older_versions;
use crate::request::Request;
use crate::response::{self, Answer};

const FILTERS: [&str; 14] = [
    "ancestor", "before", "exited", "expose", "health", "id", "is-task", "label", "name", "network",
    "publish", "since", "status", "volume",
];
const STATUSES: [&str; 7] = ["created", "running", "paused", "restarting", "exited", "removing", "dead"];

/// The filters of a request, with the names in them looked up.
struct Selection {
    filters: Filters,
    names: RegexSet,
    images: Vec<String>,
    before: Option<SystemTime>,
    since: Option<SystemTime>,
    is_task: Option<bool>,
}

/// The images of the listed containers, by name.
struct ListedImages<'a> {
    /// The ids to which the containers' image names lead now.
    ids: HashMap<&'a str, String>,
    /// A task's spec lacks the ports that its image exposes.
    ports_of_tasks: HashMap<&'a str, Vec<String>>,
}

/// The containers of users and the swarm's tasks.
pub async fn all(engine: &Engine) -> Result<Vec<Container>, Error> {
    let mut containers = engine.tasks.list().await?;
    containers.extend(engine.containers.list());
    containers.sort_by_key(|container| Reverse(container.created));
    Ok(containers)
}

pub async fn list(engine: &Engine, request: Request) -> Answer {
    let selection = Selection::read(engine, Filters::parse(request.parameter("filters"), &FILTERS)?).await?;
    let limit = request.parameter("limit");
    let invalid = |_| Error::invalid(format!("invalid limit {limit:?}: expected a number"));
    let limit: i64 = if limit.is_empty() { 0 } else { limit.parse().map_err(invalid)? };
    let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0);
    let (with_sizes, with_ended) = (
        request.flag("size"),
        request.flag("all") || limit.is_some() || !selection.filters.values("status").is_empty(),
    );
    let mut containers = all(engine).await?;
    let mut link_names = links::names(&containers);
    containers
        .retain(|container| (with_ended || container.state.status.is_active()) && selection.has(container));
    let images = ListedImages::read(engine, &containers).await?;
    let mut listed = Vec::new();
    for container in &containers {
        if limit == Some(listed.len()) {
            break;
        }
        let mut shown = summary(engine, container, &images).await;
        if selection.has_network_of(&shown) {
            shown.names.extend(link_names.remove(&container.id).unwrap_or_default());
            if with_sizes {
                shown.sizes = inspect::sizes(engine, container).await?;
            }
            listed.push(older_versions::listed_container(shown, request.api_version));
        }
    }
    Ok(response::list(listed))
}

pub async fn disk_usage(engine: &Engine) -> Result<Vec<json::Summary>, Error> {
    let containers = all(engine).await?;
    let images = ListedImages::read(engine, &containers).await?;
    let mut listed = Vec::new();
    for container in &containers {
        let mut shown = summary(engine, container, &images).await;
        shown.sizes = inspect::sizes(engine, container).await?;
        listed.push(shown);
    }
    Ok(listed)
}

impl<'a> ListedImages<'a> {
    async fn read(engine: &Engine, containers: &'a [Container]) -> Result<Self, Error> {
        let (tasks, of_users): (Vec<_>, Vec<_>) = containers.iter().partition(|container| is_task(container));
        let references = BTreeSet::from_iter(tasks.iter().map(|task| task.spec.config.image.as_str()));
        let names = of_users.iter().map(|container| container.spec.image.as_str()).chain(references.clone());

        Ok(Self {
            ids: engine.images.ids(names.collect()).await?,
            ports_of_tasks: engine.images.exposed_ports(references).await?,
        })
    }

    fn exposed_ports(&self, container: &Container) -> Vec<String> {
        if !is_task(container) {
            return exposed_ports::single(&container.spec.exposed_ports);
        }
        let ports = self.ports_of_tasks.get(container.spec.config.image.as_str());
        exposed_ports::single(ports.into_iter().flatten())
    }

    /// A task knows its image only by a reference.
    fn id(&self, container: &Container) -> String {
        let spec = &container.spec;
        let of_task = self.ids.get(spec.config.image.as_str()).filter(|_| is_task(container));
        of_task.unwrap_or(&spec.image_id).clone()
    }

    /// The image's id replaces a name that has been moved or removed. A task keeps the name from its service.
    fn shown(&self, container: &Container) -> String {
        let spec = &container.spec;
        let is_current = is_task(container) || self.ids.get(spec.image.as_str()) == Some(&spec.image_id);
        if is_current { &spec.image } else { &spec.image_id }.clone()
    }
}

impl Selection {
    async fn read(engine: &Engine, filters: Filters) -> Result<Self, Error> {
        filters.choices("status", &STATUSES.map(|word| (word, ())))?;
        filters.choices("health", &["starting", "healthy", "unhealthy", "none"].map(|word| (word, ())))?;
        if let Some(code) = filters.values("exited").iter().find(|code| code.parse::<u32>().is_err()) {
            return Err(Error::invalid(format!("invalid filter 'exited={code}': expected an exit code")));
        }
        let names = filters.names()?;
        let (mut images, mut times) = (Vec::new(), [None; 2]);
        for image in filters.values("ancestor") {
            images.extend(engine.images.inspect(image).await.ok().map(|image| image.id));
        }
        for (time, filter) in times.iter_mut().zip(["before", "since"]) {
            if let Some(name) = filters.values(filter).last() {
                *time = Some(find(engine, name).await?.created);
            }
        }
        let is_task = filters.switch("is-task")?;
        Ok(Self { filters, names, images, before: times[0], since: times[1], is_task })
    }

    fn has(&self, container: &Container) -> bool {
        let (filters, spec, state) = (&self.filters, &container.spec, &container.state);
        let health =
            state.health.as_ref().map_or("none", |health| inspect::health_word(health, state.status));
        let has_name =
            || self.names.is_match(&container.name) || self.names.is_match(&format!("/{}", container.name));
        filters.any("id", |id| container.id.starts_with(id))
            && has_name()
            && filters.has_labels("label", &spec.config.labels)
            && filters.any("status", |word| word.eq_ignore_ascii_case(inspect::status_word(state.status)))
            && filters.any("health", |word| word.eq_ignore_ascii_case(health))
            && filters
                .any("exited", |code| state.status == Status::Exited && code.parse() == Ok(state.exit_code))
            && filters.any("ancestor", |image| image == spec.image || self.images.contains(&spec.image_id))
            && filters.any("volume", |wanted| spec.config.mounts.iter().any(|mount| is_mount(mount, wanted)))
            && self.is_task.is_none_or(|wanted| wanted == is_task(container))
            && self.before.is_none_or(|before| container.created < before)
            && self.since.is_none_or(|since| container.created > since)
    }

    fn has_network_of(&self, summary: &json::Summary) -> bool {
        let has_network = |wanted: &str| {
            let mut networks = summary.network_settings.networks.iter();
            networks.any(|(name, endpoint)| name == wanted || endpoint.network_id.starts_with(wanted))
        };
        let ports = || summary.ports.iter();
        let published = || ports().filter(|port| port.public_port != 0);
        self.filters.any("network", has_network)
            && self.filters.any("expose", |wanted| {
                ports().any(|port| is_port(port.private_port, &port.protocol, wanted))
            })
            && self.filters.any("publish", |wanted| {
                published().any(|port| is_port(port.public_port, &port.protocol, wanted))
            })
    }
}

fn is_mount(mount: &Mount, wanted: &str) -> bool {
    mount.target.as_os_str() == wanted
        || match &mount.kind {
            MountKind::Volume { name, .. } => name.as_deref() == Some(wanted),
            MountKind::Bind { source, .. } => source.as_os_str() == wanted,
            MountKind::Tmpfs(_) => false,
        }
}

/// `wanted` is such as `80`, `53/udp` or `8000-8080`.
fn is_port(number: u16, protocol: &str, wanted: &str) -> bool {
    let wanted = with_protocol(wanted);
    let Some((range, wanted_protocol)) = wanted.split_once('/') else { return false };
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) => protocol == wanted_protocol && (first..=last).contains(&u64::from(number)),
        _ => false,
    }
}

async fn summary(engine: &Engine, container: &Container, images: &ListedImages<'_>) -> json::Summary {
    let (spec, network) = (&container.spec, super::networks_of(engine, container).await);
    let quoted = |word: &str| if word.contains(' ') { format!("'{word}'") } else { word.to_owned() };
    // A task's address on the swarm's NAT bridge is not among its endpoints.
    let is_reachable = has_address(&network) || (is_task(container) && !spec.config.host_network);
    let exposed = if is_reachable && container.state.status.has_process() {
        images.exposed_ports(container)
    } else {
        Vec::new()
    };
    let mode = spec.description["HostConfig"]["NetworkMode"].as_str().unwrap_or("default");
    json::Summary {
        id: container.id.clone(),
        names: vec![format!("/{}", container.name)],
        image: images.shown(container),
        image_id: images.id(container),
        image_manifest: inspect::image_manifest(spec),
        command: Vec::from_iter(inspect::program(container).into_iter().map(quoted)).join(" "),
        created: container.created.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
        ports: listed_ports(&network, &exposed),
        labels: spec.config.labels.clone(),
        state: inspect::status_word(container.state.status).into(),
        status: status(&container.state),
        host_config: json::SummaryHostConfig {
            network_mode: mode.into(),
            annotations: spec.config.annotations.clone(),
        },
        network_settings: json::SummaryNetworks { networks: endpoints(&network) },
        mounts: mounts::describe(engine, container),
        sizes: json::Sizes::default(),
    }
}

/// The column STATUS of `docker ps`.
fn status(state: &State) -> String {
    let age = |time: Option<SystemTime>| {
        docker_json::units::age(time.and_then(|time| time.elapsed().ok()).unwrap_or_default())
    };
    let remark = match state.health.as_ref().map(|health| health.status) {
        _ if state.status == Status::Paused => " (Paused)",
        Some(HealthStatus::Starting) => " (health: starting)",
        Some(HealthStatus::Healthy) => " (healthy)",
        Some(HealthStatus::Unhealthy) => " (unhealthy)",
        None => "",
    };
    match state.status {
        Status::Running | Status::Paused => format!("Up {}{remark}", age(state.started)),
        Status::Restarting => format!("Restarting ({}) {} ago", state.exit_code, age(state.finished)),
        Status::Exited => format!("Exited ({}) {} ago", state.exit_code, age(state.finished)),
        Status::Removing | Status::Removed => "Removal In Progress".to_owned(),
        Status::Created => "Created".to_owned(),
        Status::Dead => "Dead".to_owned(),
    }
}
