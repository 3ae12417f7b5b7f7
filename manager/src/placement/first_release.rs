//! Names what a task uses and a node of version 0.1 lacks. Such a node would reject the task, or run it without.

use proto::model::{NetworkMode, Task};
use proto::wire::mount::Type;
use proto::wire::privileges::seccomp_opts::SeccompMode;

/// Returns the first such feature of the task.
pub fn lacks(task: &Task) -> Option<&'static str> {
    let (spec, container) = (&task.spec, &task.spec.container);
    let mounts = |kind| container.mounts.iter().filter(move |mount| mount.r#type() == kind);
    let has_new_bind_options = mounts(Type::Bind)
        .filter_map(|mount| mount.bind_options.as_ref())
        .any(|bind| bind.createmountpoint || bind.readonlynonrecursive || bind.readonlyforcerecursive);
    let (log, privileges) = (task.log_driver.as_ref(), container.privileges.as_ref());
    let seccomp = privileges.and_then(|privileges| privileges.seccomp.as_ref());
    let features = [
        (!container.secrets.is_empty(), "secrets"),
        (!container.configs.is_empty(), "configs"),
        (mounts(Type::Volume).next().is_some(), "volumes"),
        (has_new_bind_options, "these options of bind mounts"),
        (container.privileged, "privileged tasks"),
        (!container.devices.is_empty(), "devices"),
        (spec.network_mode != NetworkMode::Attached, "the networks host and none"),
        (spec.swap_bytes.is_some() || spec.swappiness.is_some(), "settings of swap"),
        (log.is_some_and(|log| !matches!(log.name.as_str(), "" | "json-file" | "local")), "this log driver"),
        (log.is_some_and(|log| !log.options.is_empty()), "options of the log driver"),
        (seccomp.is_some_and(|seccomp| seccomp.mode() != SeccompMode::Default), "settings of seccomp"),
        (privileges.is_some_and(|privileges| privileges.no_new_privileges), "no-new-privileges"),
        (container.open_stdin, "an open stdin"),
    ];
    features.into_iter().find_map(|(is_used, name)| is_used.then_some(name))
}
