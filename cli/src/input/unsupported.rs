//! Explains flags and commands that Docker has and `swarmctl` does not. Clap would propose a similar one that does
//! something else.

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Flags of Docker whose features this version does not have, by command. The word `container` is left out.
const FLAGS: [(&str, &[&str]); 8] = [
    ("create", &CONTAINER_FLAGS),
    ("image ls", &["--all", "--digests", "--no-trunc", "--tree", "-a"]),
    ("image rm", &["--no-prune"]),
    ("inspect", &["--size", "-s"]),
    ("pull", &["--all-tags", "-a"]),
    ("rm", &["--link", "-l"]),
    ("run", &CONTAINER_FLAGS),
    ("secret create", &["--driver", "-d"]),
];

/// Flags of `docker run` and `docker create`.
const CONTAINER_FLAGS: [&str; 7] = [
    "--cgroup-parent",
    "--cpu-rt-period",
    "--cpu-rt-runtime",
    "--disable-content-trust",
    "--kernel-memory",
    "--storage-opt",
    "--use-api-socket",
];

/// Flags of `docker run`, and the flags of services that do the same.
const FLAGS_OF_RUN: [(&str, &str); 14] = [
    ("--add-host", "--host"),
    ("--cpus", "--limit-cpu"),
    ("--ip", "--network name=<network>,ip=<address>"),
    ("--memory", "--limit-memory"),
    ("--memory-reservation", "--reserve-memory"),
    ("--net", "--network"),
    ("--network-alias", "--network name=<network>,alias=<name>"),
    ("--pids-limit", "--limit-pids"),
    ("--restart", "--restart-condition"),
    ("--rm", "--restart-condition none"),
    ("--stop-timeout", "--stop-grace-period"),
    ("--tmpfs", "--mount type=tmpfs,target=<path>"),
    ("--volume", "--mount type=bind|volume,source=<path|name>,target=<path>"),
    ("-v", "--mount type=bind|volume,source=<path|name>,target=<path>"),
];

/// Flags of `docker compose up`, and what to do instead.
const FLAGS_OF_UP: [(&str, &str); 6] = [
    ("--force-recreate", "use \"swarmctl stack restart\""),
    ("--pull", "each deploy looks for the newest images, unless pull_policy says otherwise"),
    ("--remove-orphans", "use --prune"),
    ("--scale", "use \"swarmctl service scale\""),
    ("--wait", "it waits unless you add --detach"),
    ("--wait-timeout", "use --timeout"),
];

/// Commands of Docker, and what to use here. Nothing: this version does not have the feature.
const COMMANDS: [(&str, &str); 11] = [
    ("build", ""),
    ("commit", ""),
    ("diff", ""),
    ("export", ""),
    ("images", "image ls"),
    ("load", "image load"),
    ("login", ""),
    ("rmi", "image rm"),
    ("system", "info"),
    ("system events", "events"),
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
        _ => {
            let next = arguments.iter().skip_while(|argument| *argument != refused).nth(1);
            let of_both = next.and_then(|next| explain_command(&path, &format!("{refused} {next}")));
            of_both.or_else(|| explain_command(&path, refused))
        }
    }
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
    let mut of_command = FLAGS
        .iter()
        .filter(|(name, _)| *name == path.trim_start_matches("container "))
        .flat_map(|(_, flags)| *flags);
    if of_command.any(|known| *known == flag) {
        return Some(format!("{path}: {flag} is not supported yet"));
    }
    if path.starts_with("service ") && matches!(flag, "-i" | "--interactive") {
        return Some(format!("{path} has no {flag}: tasks have no standard input; leave it out"));
    }
    if let Some((_, instead)) = FLAGS_OF_UP.iter().find(|(known, _)| *known == flag && path == "stack deploy")
    {
        return Some(format!("{path} has no {flag}: {instead}"));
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
    use clap::Parser as _;

    use super::*;
    use crate::Cli;

    fn explained(line: &str) -> Option<String> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let error = Cli::try_parse_from(["swarmctl".to_owned()].iter().chain(&arguments)).err()?;
        explain(&error, &crate::all_commands(), &arguments)
    }

    #[test]
    fn flags_of_docker_are_explained() {
        for (line, expected) in [
            ("image rm --no-prune web", "image rm: --no-prune is not supported yet"),
            ("service update --device /dev/fuse web", "use --device-add or --device-rm"),
            ("service update --env A=1 web", "use --env-add or --env-rm"),
            ("service create --env-add A=1 nginx", "use --env"),
            ("service create -v /a:/b nginx", "use --mount type=bind"),
            ("service create -it nginx", "tasks have no standard input"),
            ("stack up --remove-orphans", "use --prune"),
            ("service create --rm nginx", "use --restart-condition none"),
            ("swarm update --cert-expiry -1s", "a value is negative"),
            ("service update --name other web", "a service keeps its name"),
            ("commit web", "\"commit\" is not supported yet"),
            ("images", "use \"swarmctl image ls\""),
            (
                "container run --storage-opt size=1g nginx",
                "container run: --storage-opt is not supported yet",
            ),
            ("container diff web", "\"container diff\" is not supported yet"),
            ("system events", "use \"swarmctl events\""),
            ("system info", "use \"swarmctl info\""),
            ("-H unix:///x commit", "\"commit\" is not supported yet"),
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
