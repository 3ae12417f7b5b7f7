//! Says for each key of a Compose file what a swarm does with it. The table in `docs/reference/compose-keys.md` is made
//! from this one.
//!
//! Invariant: no key is ignored silently. A key that the table lacks is refused.

use compose::{Diagnostic, Project};

use super::Result;

#[derive(Clone, Copy)]
pub(super) enum Support {
    /// The text may add a remark.
    Works(#[cfg_attr(not(test), expect(dead_code, reason = "only the reference shows it"))] &'static str),
    Warned(&'static str),
    Refused(&'static str),
}

use Support::{Refused, Warned, Works};

/// The common beginning of the paths, their ends, and the verdict. It also covers the keys below, unless they have their own.
pub(super) const KEYS: &[(&str, &str, Support)] = &[
    ("", "include name", Works("")),
    ("", "version", Works("It is obsolete.")),
    ("", "models services.models services.provider", Refused("a swarm has no model runner and no providers")),
    (
        "services.",
        "cap_add cap_drop command configs cpus dns dns_opt dns_search entrypoint env_file environment extends extra_hosts \
         group_add healthcheck hostname image init label_file labels logging mem_limit mem_swappiness memswap_limit \
         oom_score_adj pids_limit profiles read_only scale secrets shm_size stdin_open stop_grace_period stop_signal sysctls \
         tmpfs tty ulimits user working_dir",
        Works(""),
    ),
    ("services.", "deploy", Works("As in Docker's swarm mode.")),
    ("services.", "depends_on", Works("The managers enforce it.")),
    ("services.", "restart", Works("Without it, a task is restarted unless it exits with 0.")),
    ("services.", "container_name links", Works("They become aliases on the networks.")),
    ("services.", "devices gpus privileged", Works("The swarm must allow them.")),
    ("services.", "mem_reservation", Works("The scheduler also reserves the memory.")),
    (
        "services.",
        "network_mode",
        Works("`host`, `none`, `bridge`, `service:<name>` or `container:<container_name>`."),
    ),
    ("services.", "ipc pid", Works("A task can share the namespaces of only one service.")),
    (
        "services.",
        "pre_start",
        Works(
            "Each step becomes a job that runs once for each revision. `per_replica` needs a single replica.",
        ),
    ),
    ("services.", "post_start", Works("The task fails if a hook fails, or if all take over ten minutes.")),
    ("services.", "pre_stop", Works("The hooks get a `stop_grace_period` of their own.")),
    ("services.", "networks ports volumes", Works("")),
    (
        "services.",
        "volumes_from",
        Works(
            "Only for the mounts that the project lists, and not for an image's `VOLUME`. An unnamed volume is shared only if its service has one replica.",
        ),
    ),
    ("services.", "platform", Works("Tasks run only on nodes of this platform.")),
    (
        "services.",
        "pull_policy",
        Works(
            "With `missing`, a service keeps its version until `stack pull`. With `never`, the tag is not resolved to a digest. With `always`, each deploy takes the newest version. That is the default, except for a service with data and in an imported project.",
        ),
    ),
    (
        "services.",
        "security_opt",
        Works("`no-new-privileges`, `seccomp`, `apparmor=unconfined` and `label`."),
    ),
    ("services.", "volumes.bind.selinux", Works("With `Z`, the tasks of the service share one label.")),
    ("services.", "expose", Works("All ports are reachable on the service's networks.")),
    (
        "services.",
        "build",
        Works(
            "The swarm holds the image. It is built again when its files, its settings or a base from the project have changed.",
        ),
    ),
    (
        "services.build.",
        "cache_to no_cache_filter platforms provenance sbom",
        Warned("a deploy builds for its own machine, with the classic build API"),
    ),
    (
        "services.build.",
        "additional_contexts",
        Works("A folder, `service:<name>`, `docker-image://<image>` or a URL."),
    ),
    ("services.build.", "secrets", Works("From a `file` or the `environment`.")),
    ("services.build.secrets.", "gid mode uid", Warned("set it in the Dockerfile's \"RUN --mount\"")),
    (
        "services.build.",
        "entitlements isolation privileged ssh",
        Refused("the classic build API lacks it; build the image yourself, and deploy with --no-build"),
    ),
    ("services.", "attach develop", Warned("only \"docker compose up\" and \"watch\" use it")),
    (
        "services.",
        "blkio_config cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpuset \
         oom_kill_disable storage_opt",
        Warned("tasks have no such setting; use deploy.resources"),
    ),
    (
        "services.",
        "annotations cgroup_parent domainname pull_refresh_after userns_mode ports.app_protocol volumes.consistency",
        Warned("tasks have no such setting"),
    ),
    ("services.", "external_links", Warned("attach both services to one network instead")),
    (
        "services.",
        "mac_address networks.driver_opts networks.gw_priority networks.interface_name networks.link_local_ips \
         networks.mac_address",
        Warned("the swarm sets up the interfaces of tasks"),
    ),
    ("services.", "cgroup uts", Refused("a task shares only its network, PID and IPC namespaces")),
    ("services.", "credential_spec isolation", Refused("it is only for Windows")),
    ("services.", "device_cgroup_rules", Refused("name the devices in \"devices\"")),
    ("services.", "runtime", Refused("each node has one runtime; for GPUs, use \"gpus\"")),
    ("services.", "use_api_socket", Refused("mount /run/swarmd/docker.sock instead")),
    ("services.", "volumes.image", Refused("tasks cannot mount images")),
    ("", "configs networks secrets volumes", Works("")),
    ("networks.", "ipam.options", Warned("the managers assign the addresses")),
    ("secrets.", "driver driver_opts", Refused("there are no plugins for secrets")),
];

/// Values of refused keys that ask for what every task has anyway.
const DEFAULTS: [(&str, &str); 1] = [("services.isolation", "default")];

pub(super) fn paths(row: &(&'static str, &'static str, Support)) -> impl Iterator<Item = String> {
    row.1.split_whitespace().map(|end| format!("{}{end}", row.0))
}

pub(super) fn check(project: &Project, may_build: bool, warn: &mut dyn FnMut(Diagnostic)) -> Result<()> {
    let verdicts = KEYS.iter().flat_map(|row| paths(row).map(|path| (path, row.2)));
    let (verdicts, mut refusal) = (std::collections::HashMap::<_, _>::from_iter(verdicts), None);
    compose::used_keys(project, &mut |path, node| {
        let is_of_service = path.strip_prefix("services.").is_some_and(|key| !key.contains('.'));
        let unknown = if is_of_service { Refused("this version does not support it") } else { Works("") };
        match verdicts.get(path).copied().unwrap_or(unknown) {
            Works(_) => return may_build || path != "services.build",
            Warned(reason) => {
                // A short form does not show the key.
                let key = path.rsplit('.').next().unwrap_or(path);
                warn(node.says(format!("{key} has no effect: {reason}")));
            }
            Refused(_) if DEFAULTS.contains(&(path, node.text().unwrap_or_default())) => {}
            Refused(reason) => {
                _ = refusal.get_or_insert_with(|| node.says(format!("it cannot work on a swarm: {reason}")));
            }
        }
        false
    });
    refusal.map_or(Ok(()), Err)
}
