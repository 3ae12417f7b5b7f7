//! Refuses settings with which no node could ever run a service.
//!
//! Earlier versions accepted some of them. A service that was stored with one can still be updated: only what the
//! update adds is refused.

use proto::convert::refused_settings;
use proto::model::{MIN_LIMIT_MEMORY_BYTES, MIN_LIMIT_NANO_CPUS, Resources, ServiceSpec, template};
use proto::wire::ContainerSpec;
use proto::wire::privileges::seccomp_opts::SeccompMode;
use proto::{log_driver, units};

use super::mount;
use crate::error::Error;

/// `HOST_NAME_MAX` of the kernel.
const MAX_HOSTNAME_BYTES: usize = 64;

/// `current` is the spec that an update replaces.
pub fn check(spec: &ServiceSpec, current: Option<&ServiceSpec>) -> Result<(), Error> {
    let known = current.map(obstacles).unwrap_or_default();
    let new = obstacles(spec).into_iter().find(|obstacle| !known.contains(obstacle));
    new.map_or(Ok(()), Err)
}

fn obstacles(spec: &ServiceSpec) -> Vec<Error> {
    let mut obstacles = in_container("spec.task.container", &spec.task.container);
    obstacles.extend(too_small("spec.task.resources.limits", spec.task.limits));
    let log_driver = spec.task.log_driver.as_ref().and_then(log_driver::refused_settings);
    obstacles.extend(log_driver.map(|error| Error::from(error.within("spec.task.log_driver"))));
    obstacles
}

fn in_container(field: &str, container: &ContainerSpec) -> Vec<Error> {
    let settings = refused_settings(container).into_iter().map(|error| Error::from(error.within(field)));
    let placeholders = template::errors(container)
        .into_iter()
        .map(|error| Error::Refused { field: format!("{field}.{}", error.field()), reason: error.remedy() });
    let mounts = container.mounts.iter().enumerate();
    let mounts =
        mounts.filter_map(|(i, entry)| mount::check_options(&format!("{field}.mounts[{i}]"), entry).err());
    let hostname = too_long(&format!("{field}.hostname"), &container.hostname);
    settings
        .chain(placeholders)
        .chain(hostname)
        .chain(mounts)
        .chain(invalid_seccomp(field, container))
        .collect()
}

fn invalid_seccomp(field: &str, container: &ContainerSpec) -> Option<Error> {
    let seccomp = container.privileges.as_ref()?.seccomp.as_ref();
    let profile = &seccomp.filter(|seccomp| seccomp.mode() == SeccompMode::Custom)?.profile;
    let reason = match serde_json::from_slice::<serde_json::Value>(profile) {
        Ok(profile) if profile.is_object() => return None,
        Ok(_) => "a JSON object is needed".into(),
        Err(error) => format!("it is not valid JSON: {error}"),
    };
    Some(Error::Refused { field: format!("{field}.privileges.seccomp.profile"), reason })
}

fn too_long(field: &str, hostname: &str) -> Option<Error> {
    let shortest = template::outline(field, hostname).ok()?;
    let remedy = format!("the kernel takes at most {MAX_HOSTNAME_BYTES} characters");
    (shortest.len() > MAX_HOSTNAME_BYTES).then(|| Error::invalid(field, hostname, remedy))
}

fn too_small(field: &str, limits: Resources) -> Option<Error> {
    let Resources { nano_cpus, memory_bytes } = limits;
    if (1..MIN_LIMIT_NANO_CPUS).contains(&nano_cpus) {
        let remedy = format!("0 (none) or at least {} is needed", units::cpus(MIN_LIMIT_NANO_CPUS));
        return Some(Error::invalid(format!("{field}.nano_cpus"), units::cpus(nano_cpus), remedy));
    }
    (1..MIN_LIMIT_MEMORY_BYTES).contains(&memory_bytes).then(|| {
        let remedy = "0 (none) or at least 6 MiB is needed: no container starts with less";
        Error::invalid(format!("{field}.memory_bytes"), units::bytes(memory_bytes), remedy)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use proto::model::{Mode, TaskSpec, UpdateOrder};

    use super::*;
    use crate::fixtures::service;

    fn spec(change: impl FnOnce(&mut TaskSpec)) -> ServiceSpec {
        let mut spec = ServiceSpec::clone(&service(1, &[]).spec);
        change(Arc::make_mut(&mut spec.task));
        spec
    }

    fn refusal(change: impl FnOnce(&mut TaskSpec)) -> String {
        check(&spec(change), None).unwrap_err().to_string()
    }

    #[test]
    fn what_can_run_nowhere_is_refused_by_name() {
        let placeholder = refusal(|task| task.container.env.push("F=backup-{{ .Extension }}".into()));
        assert!(
            placeholder.starts_with("spec.task.container.env[F]: placeholder {{ .Extension }} is not known")
        );
        assert_eq!(
            refusal(|task| task.container.isolation = 1),
            "spec.task.container.isolation: isolation modes are not supported by this version"
        );
        let hostname = refusal(|task| task.container.hostname = "a.".repeat(32) + "a");
        assert!(hostname.contains("container.hostname") && hostname.contains("at most 64"), "{hostname}");
        let memory = refusal(|task| task.limits.memory_bytes = 5_000_000);
        assert!(memory.contains("limits.memory_bytes") && memory.contains("at least 6 MiB"), "{memory}");
        let cpus = refusal(|task| task.limits.nano_cpus = 1_000_000);
        assert!(cpus.contains("limits.nano_cpus") && cpus.contains("0.01 CPU"), "{cpus}");
    }

    #[test]
    fn what_runs_is_accepted_though_it_may_not_do_what_its_user_expects() {
        // Three restarts take longer than the window, and an update finds no room beside the old tasks.
        let mut global = spec(|task| {
            (task.restart.max_attempts, task.restart.window) = (3, Duration::from_secs(10));
            task.placement.max_replicas = 1;
        });
        (global.mode, global.update.order) = (Mode::Global, UpdateOrder::StartFirst);
        check(&global, None).unwrap();
    }

    #[test]
    fn an_update_may_keep_what_an_earlier_version_has_accepted() {
        let stored = spec(|task| task.container.env.push("F={{.Nope}}".into()));
        let mut changed = stored.clone();
        Arc::make_mut(&mut changed.task).container.image = "nginx:2".into();
        check(&changed, Some(&stored)).unwrap();
        Arc::make_mut(&mut changed.task).container.env.push("G={{.Nope}}".into());
        let refused = check(&changed, Some(&stored)).unwrap_err().to_string();
        assert!(refused.contains("env[G]"), "{refused}");
    }
}
