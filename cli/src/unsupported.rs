//! Explains flags and commands that Docker has and `swarmctl` does not. Clap would propose a similar one that does
//! something else.

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Flags of Docker whose features this version does not have, by command. The word `container` is left out.
const FLAGS: [(&str, &[&str]); 21] = [
    ("create", &CONTAINER_FLAGS),
    ("image ls", &["--all", "--digests", "--filter", "--no-trunc", "--tree", "-a", "-f"]),
    ("image prune", &["--filter"]),
    ("image rm", &["--no-prune"]),
    ("inspect", &["--size", "-s"]),
    ("logs", &["--details"]),
    ("ls", &["--size", "-s"]),
    ("network connect", &["--link-local-ip"]),
    ("network rm", &["--force", "-f"]),
    ("node inspect", &["--pretty"]),
    ("node ls", &["--filter", "-f"]),
    ("node ps", &["--filter", "-f"]),
    ("ps", &["--size", "-s"]),
    ("pull", &["--all-tags", "-a"]),
    ("rm", &["--link", "-l"]),
    ("run", &CONTAINER_FLAGS),
    ("service create", &SERVICE_FLAGS),
    ("service inspect", &["--pretty"]),
    ("service logs", &["--details", "--no-task-ids", "--no-trunc"]),
    ("service ls", &["--filter", "-f"]),
    ("service ps", &["--filter", "-f"]),
];

/// Flags of `docker run` and `docker create`.
const CONTAINER_FLAGS: [&str; 27] = [
    "--annotation",
    "--blkio-weight",
    "--blkio-weight-device",
    "--cgroup-parent",
    "--cgroupns",
    "--cidfile",
    "--cpu-rt-period",
    "--cpu-rt-runtime",
    "--cpuset-mems",
    "--device-cgroup-rule",
    "--device-read-bps",
    "--device-read-iops",
    "--device-write-bps",
    "--device-write-iops",
    "--disable-content-trust",
    "--gpus",
    "--isolation",
    "--kernel-memory",
    "--label-file",
    "--link-local-ip",
    "--memory-swappiness",
    "--oom-kill-disable",
    "--runtime",
    "--storage-opt",
    "--use-api-socket",
    "--userns",
    "--volume-driver",
];

/// Flags of `docker service create`, and of `docker service update`.
const SERVICE_FLAGS: [&str; 12] = [
    "--credential-spec",
    "--generic-resource",
    "--isolation",
    "--max-concurrent",
    "--memory-swap",
    "--memory-swappiness",
    "--rollback-delay",
    "--rollback-failure-action",
    "--rollback-max-failure-ratio",
    "--rollback-monitor",
    "--rollback-order",
    "--rollback-parallelism",
];

/// Flags that only `docker service update` has.
const UPDATE_FLAGS: [&str; 14] = [
    "--cap-add",
    "--cap-drop",
    "--config-rm",
    "--generic-resource-add",
    "--generic-resource-rm",
    "--group-add",
    "--group-rm",
    "--placement-pref-add",
    "--placement-pref-rm",
    "--secret-rm",
    "--sysctl-add",
    "--sysctl-rm",
    "--ulimit-add",
    "--ulimit-rm",
];

/// Values that Docker takes for flags that this version has.
const VALUES: [(&str, &str); 3] =
    [("--mode", "replicated-job"), ("--mode", "global-job"), ("--update-failure-action", "rollback")];

/// Flags of `docker run`, and the flags of services that do the same.
const FLAGS_OF_RUN: [(&str, &str); 15] = [
    ("--add-host", "--host"),
    ("--cpus", "--limit-cpu"),
    ("--ip", "--network name=<network>,ip=<address>"),
    ("--memory", "--limit-memory"),
    ("--memory-reservation", "--reserve-memory"),
    ("--net", "--network"),
    ("--network-alias", "--network name=<network>,alias=<name>"),
    ("--pids-limit", "--limit-pids"),
    ("--privileged", "--cap-add"),
    ("--restart", "--restart-condition"),
    ("--rm", "--restart-condition none"),
    ("--stop-timeout", "--stop-grace-period"),
    ("--tmpfs", "--mount type=tmpfs,target=<path>"),
    ("--volume", "--mount type=bind,source=<path>,target=<path>"),
    ("-v", "--mount type=bind,source=<path>,target=<path>"),
];

/// Commands of Docker, and what to use here. Nothing: this version does not have the feature.
const COMMANDS: [(&str, &str); 18] = [
    ("build", ""),
    ("commit", ""),
    ("config", ""),
    ("context", ""),
    ("cp", ""),
    ("diff", ""),
    ("export", ""),
    ("images", "image ls"),
    ("load", "image load"),
    ("login", ""),
    ("network prune", ""),
    ("rmi", "image rm"),
    ("secret", ""),
    ("stack", ""),
    ("stats", ""),
    ("system", "info"),
    ("top", ""),
    ("update", ""),
];

/// Explains why clap refuses `arguments`, if it is for a flag or command of Docker. `root` is the whole command line.
pub fn explain(error: &clap::Error, root: &Command, arguments: &[String]) -> Option<String> {
    let kind = match error.kind() {
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => return None,
    };
    let Some(ContextValue::String(refused)) = error.get(kind) else { return None };
    let before = arguments.iter().take_while(|argument| argument.split('=').next() != Some(refused.as_str()));
    let (path, command) = find_command(root, before);
    match kind {
        ContextKind::InvalidArg => explain_flag(&path, command, refused),
        _ => explain_command(&path, refused),
    }
}

/// Explains why a value is refused, if Docker takes it. `usage` is the flag with the placeholder of its value.
pub fn explain_value(usage: &str, value: &str) -> Option<String> {
    let flag = usage.split(' ').next()?;
    VALUES.contains(&(flag, value)).then(|| format!("{flag} {value} is not supported yet"))
}

/// Returns the command that `arguments` name, and its name with those of the commands above it.
pub fn find_command<'c>(
    root: &'c Command,
    arguments: impl Iterator<Item = &'c String>,
) -> (String, &'c Command) {
    let (mut path, mut command) = (Vec::new(), root);
    for argument in arguments {
        if let Some(found) = command.find_subcommand(argument) {
            path.push(found.get_name());
            command = found;
        }
    }
    (path.join(" "), command)
}

fn explain_flag(path: &str, command: &Command, flag: &str) -> Option<String> {
    let of_command = FLAGS
        .iter()
        .filter(|(name, _)| *name == path.trim_start_matches("container "))
        .flat_map(|(_, flags)| *flags);
    let of_update = SERVICE_FLAGS.iter().chain(&UPDATE_FLAGS).filter(|_| path == "service update");
    if of_command.chain(of_update).any(|known| *known == flag) {
        return Some(format!("{path}: {flag} is not supported yet"));
    }
    if path.starts_with("service ") && matches!(flag, "-i" | "--interactive") {
        return Some(format!("{path} has no {flag}: tasks have no standard input; leave it out"));
    }
    if flag.parse::<i64>().is_ok() {
        return Some(format!("{path}: a value is negative: expected 0 or more"));
    }
    if path == "service update" && matches!(flag, "--name" | "--mode") {
        return Some(format!("{path} has no {flag}: a service keeps its name and mode; create another one"));
    }
    let exists = |name: &str| command.get_arguments().any(|argument| argument.get_long() == Some(name));
    let name = flag.trim_start_matches('-');
    if exists(&format!("{name}-add")) {
        return Some(format!("{path} has no {flag}: use --{name}-add or --{name}-rm"));
    }
    if let Some(name) = name.strip_suffix("-add").filter(|name| exists(name)) {
        return Some(format!("{path} has no {flag}: use --{name}"));
    }
    let instead = FLAGS_OF_RUN.iter().find(|(known, _)| *known == flag && path.starts_with("service "));
    instead.map(|(_, instead)| format!("{path} has no {flag}: use {instead}"))
}

fn explain_command(path: &str, name: &str) -> Option<String> {
    let name = format!("{path} {name}");
    let name = name.trim_start();
    let (_, instead) = COMMANDS.iter().find(|(known, _)| *known == name.trim_start_matches("container "))?;
    Some(match *instead {
        "" => format!("\"{name}\" is not supported yet"),
        instead => format!("there is no \"swarmctl {name}\": use \"swarmctl {instead}\""),
    })
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::*;
    use crate::Cli;

    fn explained(line: &str) -> Option<String> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let error = Cli::try_parse_from(["swarmctl".to_owned()].iter().chain(&arguments)).err()?;
        explain(&error, &Cli::command(), &arguments)
    }

    #[test]
    fn flags_of_docker_are_explained() {
        for (line, expected) in [
            ("service create --memory-swap 1g nginx", "service create: --memory-swap is not supported yet"),
            ("service update --rollback-order=stop-first web", "--rollback-order is not supported yet"),
            ("service update --ulimit-add nofile=1 web", "--ulimit-add is not supported yet"),
            ("service ls --filter name=web", "service ls: --filter is not supported yet"),
            ("service update --env A=1 web", "use --env-add or --env-rm"),
            ("service create --env-add A=1 nginx", "use --env"),
            ("service create -v /a:/b nginx", "use --mount type=bind"),
            ("service create -it nginx", "tasks have no standard input"),
            ("service create --rm nginx", "use --restart-condition none"),
            ("service create --restart-delay -1s nginx", "a value is negative"),
            ("service update --name other web", "a service keeps its name"),
            ("secret ls", "\"secret\" is not supported yet"),
            ("images", "use \"swarmctl image ls\""),
            ("container run --gpus all nginx", "container run: --gpus is not supported yet"),
            ("container top web", "\"container top\" is not supported yet"),
            ("system info", "use \"swarmctl info\""),
            ("-H unix:///x network prune", "\"network prune\" is not supported yet"),
        ] {
            let text = explained(line).unwrap_or_default();
            assert!(text.contains(expected), "{line}: {text}");
        }
        for line in ["service create --replicsa 2 nginx", "node ls --no-such-flag", "swarm dance", "node ls"]
        {
            assert_eq!(explained(line), None, "{line}");
        }
    }
}
