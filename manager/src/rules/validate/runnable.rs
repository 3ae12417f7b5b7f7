//! Refuses settings with which no node could ever run a service, and those that would have no effect.
//!
//! Earlier versions accepted some of them. A service that was stored with one can still be updated: only what the
//! update adds is refused.

use proto::model::template::Example;
use proto::model::{
    ContainerSpec, DataTarget, MIN_LIMIT_MEMORY_BYTES, MIN_LIMIT_NANO_CPUS, Resources, SeccompMode,
    ServiceSpec, UpdateConfig,
};
use proto::{log_driver, units};

use super::{container, mount, name_resolution};
use crate::error::Error;

/// `current` is the spec that an update replaces.
pub fn check(spec: &ServiceSpec, current: Option<&ServiceSpec>) -> Result<(), Error> {
    let known = current.map(obstacles).unwrap_or_default();
    let new = obstacles(spec).into_iter().find(|obstacle| !known.contains(obstacle));
    new.map_or(Ok(()), Err)
}

fn obstacles(spec: &ServiceSpec) -> Vec<Error> {
    let mut obstacles = in_container("spec.task.container", spec);
    obstacles.extend(updates_of_job(spec));
    obstacles.extend(too_small("spec.task.resources.limits", spec.task.limits));
    let log_driver = spec.task.log_driver.as_ref().and_then(log_driver::refused_settings);
    obstacles.extend(log_driver.map(|error| Error::from(error.within("spec.task.log_driver"))));
    obstacles
}

/// Values are checked as a task would get them: with their placeholders filled in.
fn in_container(field: &str, spec: &ServiceSpec) -> Vec<Error> {
    let example = Example { service: &spec.annotations, is_global: spec.mode.is_global() };
    let (filled, placeholders) = example.expand_container(&spec.task.container);
    let placeholders = placeholders
        .into_iter()
        .map(|error| Error::Refused { field: format!("{field}.{}", error.field()), reason: error.remedy() });
    let settings = filled.defects().into_iter().map(|error| Error::from(error.within(field)));
    let mounts = filled.mounts.iter().enumerate();
    let mounts = mounts.filter_map(|(i, entry)| {
        let has_archive =
            filled.data_references.iter().any(|data| data.target() == DataTarget::Archive(&entry.target));
        mount::check_options(&format!("{field}.mounts[{i}]"), entry, has_archive).err()
    });
    // `service::check` has seen the container as it is written.
    let changed = (filled != spec.task.container).then(|| container::check(field, &filled).err());
    placeholders
        .chain(settings)
        .chain(name_resolution::check_hostname(&format!("{field}.hostname"), &filled.hostname).err())
        .chain(changed.flatten())
        .chain(mounts)
        .chain(invalid_seccomp(field, &filled))
        .collect()
}

fn invalid_seccomp(field: &str, container: &ContainerSpec) -> Option<Error> {
    let seccomp = container.privileges.as_ref()?.seccomp.as_ref()?;
    let reason = match (seccomp.mode, serde_json::from_slice::<serde_json::Value>(&seccomp.profile)) {
        (SeccompMode::Custom, Ok(profile)) if profile.is_object() => return None,
        (SeccompMode::Custom, Ok(_)) => "a JSON object is needed".into(),
        (SeccompMode::Custom, Err(error)) => format!("it is not valid JSON: {error}"),
        _ if seccomp.profile.is_empty() => return None,
        _ => "only the mode custom has a profile: set that mode".into(),
    };
    Some(Error::Refused { field: format!("{field}.privileges.seccomp.profile"), reason })
}

/// Clients send the defaults back with each update, so these are accepted.
fn updates_of_job(spec: &ServiceSpec) -> impl Iterator<Item = Error> {
    let configs = [("spec.update", Some(&spec.update)), ("spec.rollback", spec.rollback.as_deref())];
    let is_set =
        |config: Option<&UpdateConfig>| config.is_some_and(|config| *config != UpdateConfig::default());
    configs.into_iter().filter(move |(_, config)| spec.mode.is_job() && is_set(*config)).map(|(field, _)| {
        let reason = "a job has no rolling updates: leave it out".into();
        Error::Refused { field: field.into(), reason }
    })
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

    use proto::model::{Mode, Mount, MountType, Seccomp, TaskSpec, TmpfsOptions, UpdateOrder};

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

    #[test]
    fn values_are_checked_with_their_placeholders_filled_in() {
        type Case = (&'static str, &'static str, fn(&mut ContainerSpec, String));
        fn mount(kind: MountType, source: String, target: String) -> Vec<Mount> {
            vec![Mount { kind, source, target, ..Mount::default() }]
        }
        let cases: [Case; 7] = [
            ("hostname", "a\n192.0.2.66 db", |c, label| c.hostname = label),
            ("hostname", "a b", |c, label| c.hostname = label),
            ("hostname", "{{.Task.Slot}}", |c, label| c.hostname = label),
            ("hostname", "a-long-zone-name", |c, label| c.hostname = label + ".{{.Node.ID}}.{{.Task.ID}}"),
            ("env[0]", "", |c, label| c.env = vec![label + "=1"]),
            ("mounts[0].source", "../v", |c, label| c.mounts = mount(MountType::Volume, label, "/d".into())),
            ("mounts[0].target", "..", |c, label| {
                c.mounts = mount(MountType::Tmpfs, String::new(), format!("/{label}"));
            }),
        ];
        for (field, value, change) in cases {
            let mut spec = spec(|task| change(&mut task.container, "{{.Service.Labels.k}}".into()));
            spec.annotations.labels.insert("k".into(), "valid".into());
            check(&spec, None).unwrap();
            let valid = spec.clone();
            spec.annotations.labels.insert("k".into(), value.into());
            for current in [None, Some(&valid)] {
                let refused = check(&spec, current).unwrap_err().to_string();
                assert!(refused.starts_with(&format!("spec.task.container.{field} has")), "{refused}");
            }
        }
    }

    #[test]
    fn settings_that_would_be_ignored_are_refused() {
        let tmpfs = Some(TmpfsOptions { size_bytes: 1, ..TmpfsOptions::default() });
        let volume = Mount { kind: MountType::Volume, target: "/d".into(), tmpfs, ..Mount::default() };
        assert!(refusal(|task| task.container.mounts.push(volume)).contains("mounts[0].tmpfs_options: "));
        let seccomp = Some(Seccomp { profile: b"{}".into(), ..Seccomp::default() });
        let refused = refusal(|task| task.container.privileges.get_or_insert_default().seccomp = seccomp);
        assert!(refused.contains("seccomp.profile: only the mode custom"), "{refused}");
        let mut job = ServiceSpec { mode: Mode::GlobalJob, update: UpdateConfig::default(), ..spec(|_| {}) };
        check(&job, None).unwrap();
        job.update.parallelism = 0;
        assert!(check(&job, None).unwrap_err().to_string().starts_with("spec.update: a job"));
    }
}
