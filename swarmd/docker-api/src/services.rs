//! Lists, creates, changes and removes services.

use std::collections::BTreeMap;
use std::sync::Arc;

use docker_json::answer::common::Updated;
use docker_json::answer::service as json;
use docker_json::service::task_template;
use docker_json::units::nanos;
use docker_json::{labels, non_empty, read};
use engine::Engine;
use http::StatusCode;
use proto::model::{
    ContainerSpec, NetworkMode, Service, ServiceSpec, TaskSpec, default_service_name, setting_labels,
};
use proto::wire::container_spec::PullOptions;
use proto::wire::update_service_request::Rollback;
use proto::wire::{self, list_services_request};
use serde_json::Value;
use swarm_client::Filters;

use crate::daemon::Daemon;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Answer};

const FILTERS: [&str; 5] = ["id", "name", "label", "mode", "runtime"];
const MODES: [&str; 4] = ["replicated", "global", "replicated-job", "global-job"];
/// Managers of 0.2 count the tasks of at most so many services in one call.
const STATUSES_PER_CALL: usize = 1000;

pub async fn list(daemon: &Daemon, request: Request) -> Answer {
    let filters = Filters::parse(request.parameter("filters"), &FILTERS)?;
    filters.check_words("mode", &MODES)?;
    let wanted = list_services_request::Filters {
        id_prefixes: filters.values("id").to_vec(),
        name_prefixes: filters.name_prefixes(),
        runtimes: filters.values("runtime").to_vec(),
        ..Default::default()
    };
    let mut services = daemon.services(wanted).await?;
    services.retain(|service| {
        filters.has_text("name", service.name())
            && has_labels(service, &filters)
            && filters.any("mode", |wanted| wanted.eq_ignore_ascii_case(service.spec.mode.name()))
    });
    let statuses = if request.flag("status") { statuses(daemon, &services).await? } else { BTreeMap::new() };
    Ok(response::long_list(services, move |service| json::Service {
        service_status: statuses.get(service.id.as_str()).cloned(),
        ..docker_json::service::inspect(service)
    }))
}

/// Matches the labels that the client sees, which include swarmd's settings.
fn has_labels(service: &Service, filters: &Filters) -> bool {
    // Every `docker stack` command filters by label, and should not pay for converting all services.
    if filters.values("label").iter().any(|label| label.starts_with(setting_labels::PREFIX)) {
        filters.has_labels("label", &docker_json::service::inspect(service).spec.annotations.labels)
    } else {
        filters.has_labels("label", &service.spec.annotations.labels)
    }
}

async fn statuses(
    daemon: &Daemon,
    services: &[Arc<Service>],
) -> Result<BTreeMap<String, json::ServiceStatus>, Error> {
    let mut statuses = BTreeMap::new();
    for some in services.chunks(STATUSES_PER_CALL) {
        let request = wire::ListServiceStatusesRequest {
            services: some.iter().map(|service| service.id.to_string()).collect(),
        };
        for status in daemon.control().list_service_statuses(request).await?.into_inner().statuses {
            let counts = json::ServiceStatus {
                running_tasks: status.running_tasks,
                desired_tasks: status.desired_tasks,
                completed_tasks: status.completed_tasks,
            };
            statuses.insert(status.service_id, counts);
        }
    }
    Ok(statuses)
}

pub async fn inspect(daemon: &Daemon, engine: &Engine, name: &str, request: Request) -> Answer {
    let service: Service = daemon.find(name).await?;
    let mut shown = docker_json::service::inspect(&service);
    let spec = &mut shown.spec;
    let template = &mut spec.task_template;
    // Docker's client compares ids for `--network-rm`.
    if let Some(network) =
        service.spec.task.network_mode.network().and_then(|name| engine.networks.find(name).ok())
    {
        template.networks[0].target.clone_from(&network.id);
    }
    // Terraform plans a change for ever if the isolation is missing, or if there are resources that it has not sent.
    template.container_spec.isolation = "default".into();
    if request.flag("insertDefaults") {
        insert_defaults(template);
        // Without settings of its own, a rollback follows the update settings.
        spec.rollback_config.get_or_insert_with(|| spec.update_config.clone());
    } else {
        let resources = &mut template.resources;
        if !service.spec.has_empty_limits {
            resources.limits = resources.limits.take().and_then(non_empty);
        }
        resources.reservations = resources.reservations.take().and_then(non_empty);
    }
    Ok(response::json(&shown))
}

/// Adds the defaults that a `TaskTemplate` has only on request.
fn insert_defaults(template: &mut json::TaskSpec) {
    let container = &mut template.container_spec;
    container.stop_grace_period.get_or_insert(nanos(ContainerSpec::DEFAULT_STOP_GRACE_PERIOD));
    container.dns_config.get_or_insert_default();
}

pub async fn create(daemon: &Daemon, engine: &Engine, mut request: Request) -> Answer {
    let mut spec = read_spec(&request.json().await?, &Default::default())?;
    name_built_in_networks(engine, &mut spec)?;
    let image = container(&mut spec).image.clone();
    let name = &mut spec.annotations.get_or_insert_default().name;
    if name.is_empty() {
        *name = default_service_name(&image, rand::random());
    }
    container(&mut spec).pull_options = login(&request);
    let created = daemon.control().create_service(wire::CreateServiceRequest { spec: Some(spec) }).await?;
    let wire::CreateServiceResponse { service, warnings } = created.into_inner();
    Ok(response::created(&json::Created { id: service.unwrap_or_default().id, warnings }))
}

pub async fn update(daemon: &Daemon, engine: &Engine, name: &str, mut request: Request) -> Answer {
    let (json, service) = (request.json().await?, daemon.find::<Service>(name).await?);
    let (rollback, spec) = match request.parameter("rollback") {
        "previous" => (Rollback::Previous, None),
        "" | "none" => (Rollback::None, Some(new_spec(engine, &json, &service, &request)?)),
        other => {
            return Err(Error::invalid(format!("invalid rollback {other:?}: expected previous or none")));
        }
    };
    let update = wire::UpdateServiceRequest {
        // `docker stack deploy` sends the same request as `docker service update`.
        may_be_deploy: service.member_of().is_some(),
        service_id: service.id.into(),
        service_version: Some(request.object_version()?),
        spec,
        rollback: rollback.into(),
        left_data: Vec::new(),
    };
    let warnings = daemon.control().update_service(update).await?.into_inner().warnings;
    Ok(response::json(&Updated { warnings }))
}

fn read_spec(json: &Value, current: &wire::ServiceSpec) -> Result<wire::ServiceSpec, Error> {
    let json = read::Object::new(json)?;
    let spec = read::service_spec(&json, current)?;

    let limits = json.object("TaskTemplate")?.object("Resources")?.object("Limits")?;
    let values: [i64; 3] = [limits.get("NanoCPUs")?, limits.get("MemoryBytes")?, limits.get("Pids")?];
    Ok(wire::ServiceSpec { has_empty_limits: limits.is_present() && values == [0; 3], ..spec })
}

fn new_spec(
    engine: &Engine,
    json: &Value,
    service: &Service,
    request: &Request,
) -> Result<wire::ServiceSpec, Error> {
    let current = wire::ServiceSpec::from(&*service.spec);
    let mut spec = read_spec(json, &current)?;
    name_built_in_networks(engine, &mut spec)?;
    // The protocol has several forms for one setting, such as none and an empty one. A change between them would replace the
    // tasks.
    let sent = spec.task.clone().and_then(|task| TaskSpec::try_from(task).ok());
    let shown = |task: &TaskSpec| {
        let mut template = task_template(task);
        insert_defaults(&mut template);
        (template, labels::of_container(&task.container), task.egress.clone(), task.allow_metadata)
    };
    if sent.is_some_and(|sent| shown(&sent) == shown(&service.spec.task)) {
        spec.task = current.task;
        spec.has_empty_limits = current.has_empty_limits;
    }
    let earlier: Option<&ServiceSpec> = match request.parameter("registryAuthFrom") {
        "" | "spec" => Some(&service.spec),
        "previous-spec" => service.previous_spec.as_deref(),
        other => {
            return Err(Error::invalid(format!(
                "invalid registryAuthFrom {other:?}: expected spec or previous-spec"
            )));
        }
    };
    let earlier_login = earlier.and_then(|earlier| earlier.task.container.registry_auth.as_ref());
    let earlier_login = earlier_login.map(|auth| PullOptions { registry_auth: auth.expose().clone() });
    container(&mut spec).pull_options = login(request).or(earlier_login);
    Ok(spec)
}

/// Docker's client sends the id that `host` or `none` has on this machine, and the managers know them by name.
fn name_built_in_networks(engine: &Engine, spec: &mut wire::ServiceSpec) -> Result<(), Error> {
    for config in spec.task.iter_mut().flat_map(|task| &mut task.networks) {
        let Some(network) =
            engine.networks.find(&config.target).ok().filter(|network| network.id == config.target)
        else {
            continue;
        };
        let name = &network.spec.name;
        if NetworkMode::of_network(name) == NetworkMode::Attached {
            return Err(Error::invalid(format!(
                "network {name} exists only on this machine: a service needs a network of the swarm, host or none"
            )));
        }
        config.target.clone_from(name);
    }
    Ok(())
}

fn login(request: &Request) -> Option<PullOptions> {
    let login = request.registry_auth();
    (!login.is_empty()).then(|| PullOptions { registry_auth: login.to_owned() })
}

fn container(spec: &mut wire::ServiceSpec) -> &mut wire::ContainerSpec {
    spec.task.get_or_insert_default().container_mut()
}

pub async fn remove(daemon: &Daemon, name: &str) -> Answer {
    let service: Service = daemon.find(name).await?;
    daemon.control().remove_service(wire::RemoveServiceRequest { service_id: service.id.into() }).await?;
    Ok(response::empty(StatusCode::OK))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_label_filter_finds_settings() {
        let request = json!({
            "Name": "web",
            "Labels": {"team": "a", "swarmd.routes": "shop.test:80", "swarmd.allow-from": "api"},
            "TaskTemplate": {"ContainerSpec": {"Image": "web"}},
            "Mode": {"Replicated": {"Replicas": 1}},
        });
        let spec = read::service_spec(&read::Object::new(&request).unwrap(), &Default::default()).unwrap();
        let service = wire::Service { id: "web".into(), spec: Some(spec), ..Default::default() };
        let service = Service::try_from(service).unwrap();
        let matches = |labels: &[&str]| {
            let filters = Filters::parse(&json!({"label": labels}).to_string(), &FILTERS).unwrap();
            has_labels(&service, &filters)
        };

        assert!(matches(&["team"]));
        assert!(matches(&["swarmd.routes"]));
        assert!(matches(&["swarmd.allow-from=api", "team=a"]));
        assert!(!matches(&["swarmd.allow-from=db"]));
        assert!(!matches(&["swarmd.schedule"]));
        assert!(!matches(&["swarmd.routes", "team=b"]));
    }
}
