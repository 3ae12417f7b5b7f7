//! Translates `pre_start`. Each step has a container of its own, so it becomes a job for which the service waits.

use std::sync::Arc;

use compose::Node;
use proto::decisions::Decision;
use proto::model::{
    Annotations, Condition, Dependency, EndpointMode, HealthCheck, HealthTest, LifecycleHook, Mode,
    Namespace, Resources, STACK_IMAGE_LABEL, STACK_LABEL, ServiceSpec, StackService, TaskSpec,
};

use super::container::escape_braces;
use super::project_files::has_one_task;
use super::{Context, Result, Service, deploy, hooks, is_set};

const AS_JOBS: Decision<'_> = Decision {
    one: "its pre_start steps become jobs that run once for each revision",
    many: "their pre_start steps become jobs that run once for each revision",
    alternative: "an entrypoint runs before each task",
};

/// Returns a job for each step of `pre_start`, and makes `spec` wait for the last one.
pub(super) fn jobs(
    context: &mut Context<'_>,
    service: &Service<'_>,
    spec: &mut ServiceSpec,
) -> Result<Vec<StackService>> {
    let mut jobs = Vec::new();
    for (number, step) in (1..).zip(service.node.items("pre_start")) {
        let key = format!("{}-pre-start-{number}", service.key);
        if context.root().at(&["services", &key]).is_some() {
            return Err(
                step.says(format!("its job would have the name of the service {key}: rename that one"))
            );
        }
        if is_set(step, "per_replica") && !has_one_task(service.node) && !spec.mode.is_global() {
            return Err(step.says("it cannot work on a swarm with per_replica: use the entrypoint instead"));
        }
        if step.get("command").or(step.get("image")).is_none() {
            return Err(step.says("a step needs a command or an image"));
        }

        let name = context.service_name(&key);
        jobs.push(StackService {
            spec: job(spec, &name, step),
            has_default_restart: false,
            restarts_with: Vec::new(),
        });
        spec.dependencies.push(Dependency {
            service: name,
            condition: Condition::Completed,
            is_optional: false,
        });
        context.decisions.add(service.key, AS_JOBS);
    }
    Ok(jobs)
}

fn job(service: &ServiceSpec, name: &str, step: &Node) -> ServiceSpec {
    let mode = match service.mode.is_global() {
        true => Mode::GlobalJob,
        false => Mode::ReplicatedJob { max_concurrent: 0, completions: 1 },
    };
    let task = TaskSpec { restart: deploy::default_restart_policy(mode), ..task(&service.task, step) };

    let mut labels = service.annotations.labels.clone();
    labels.insert(STACK_IMAGE_LABEL.into(), task.container.image.clone());
    ServiceSpec {
        annotations: Annotations { name: name.into(), labels },
        task: Arc::new(task),
        mode,
        endpoint: EndpointMode::DnsRoundRobin,
        dependencies: service.dependencies.clone(),
        volume_group: service.volume_group.clone(),
        inbound: service.inbound.clone(),
        ..ServiceSpec::default()
    }
}

/// The step has the service's networks, mounts and environment, but must not answer for it.
fn task(service: &TaskSpec, step: &Node) -> TaskSpec {
    let mut task = TaskSpec { reservations: Resources::default(), ..service.clone() };
    for network in &mut task.networks {
        network.aliases.clear();
        network.addresses.clear();
    }

    let LifecycleHook { command, env, dir, user, privileged } = hooks::read(step);
    let container = &mut task.container;
    container.labels = container
        .labels
        .iter()
        .filter(|(key, _)| *key == STACK_LABEL)
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    container.hostname.clear();
    container.health_check =
        Some(Box::new(HealthCheck { test: HealthTest::Disabled, ..HealthCheck::default() }));
    container.post_start.clear();
    container.pre_stop.clear();
    container.pid = Namespace::Private;
    container.ipc = Namespace::Private;

    container.command.clear();
    container.args = command;
    container.privileged = privileged;
    container.env.retain(|own| env.iter().all(|new| new.split('=').next() != own.split('=').next()));
    container.env.extend(env.into_iter().map(escape_braces));
    for (own, given) in [
        (&mut container.image, step.text_of("image").unwrap_or_default().to_owned()),
        (&mut container.dir, dir),
        (&mut container.user, user),
    ] {
        if !given.is_empty() {
            *own = given;
        }
    }
    task
}
