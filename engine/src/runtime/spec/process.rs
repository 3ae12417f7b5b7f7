//! Determines the process of a container: its command, environment, user and limits.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use proto::model::ULIMITS;
use serde_json::{Value, json};

use super::capabilities;
use super::user::User;
use crate::Owner;
use crate::image::store::ImageConfig;
use crate::runtime::containerd::ExecConfig;
use crate::runtime::{ContainerConfig, Error, Ulimit};

const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const TERM: &str = "TERM=xterm";
/// The path of the init program in the container, the same as in Docker.
pub(super) const INIT_PATH: &str = "/sbin/docker-init";
/// The limit of open files in dockerd's systemd unit, which is also the kernel's default maximum (`fs.nr_open`).
const OPEN_FILES: u64 = 1_048_576;

pub(super) fn process(
    config: &ContainerConfig,
    image: &ImageConfig,
    user: &User,
    capabilities: &BTreeSet<String>,
    open_files: u64,
) -> Result<Value, Error> {
    let mut process = json!({
        "terminal": config.tty,
        "user": {"uid": user.uid, "gid": user.gid, "additionalGids": user.additional},
        "args": arguments(config, image)?,
        "env": environment(config, image),
        "cwd": directory(config, image)?,
        "capabilities": capability_sets(&json!(capabilities)),
        "rlimits": rlimits(&config.ulimits, open_files)?,
        "oomScoreAdj": config.oom_score_adj.unwrap_or(0),
        "noNewPrivileges": config.no_new_privileges,
    });
    if let Some([height, width]) = config.terminal_size.filter(|_| config.tty) {
        process["consoleSize"] = json!({"height": height, "width": width});
    }
    Ok(process)
}

/// A further process of a container, whose first one is `process`. `user` is the one that `config` names.
pub(crate) fn exec(mut process: Value, config: &ExecConfig, user: Option<&User>) -> Result<Value, Error> {
    if !config.dir.is_empty() {
        process["cwd"] = absolute(&config.dir)?.into();
    }
    if let Some(user) = user {
        process["user"] = json!({"uid": user.uid, "gid": user.gid, "additionalGids": user.additional});
    }
    let bounding = if config.privileged {
        json!(capabilities::available())
    } else {
        process["capabilities"]["bounding"].take()
    };
    process["capabilities"] = capability_sets(&bounding);
    let inherited = process["env"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let env = merge(
        config.tty.then_some(TERM).into_iter().chain(inherited).chain(config.env.iter().map(String::as_str)),
    );
    process["env"] = env.into();
    process["args"] = json!(config.command);
    process["terminal"] = config.tty.into();
    process.as_object_mut().and_then(|process| process.remove("consoleSize"));
    if let Some(size) = config.size.filter(|_| config.tty) {
        process["consoleSize"] = json!({"height": size.height, "width": size.width});
    }
    Ok(process)
}

/// A user other than root loses them when the program is executed, except for those that its file grants. With
/// `no-new-privileges`, a file can grant only what was permitted before.
fn capability_sets(capabilities: &Value) -> Value {
    json!({"bounding": capabilities, "permitted": capabilities, "effective": capabilities})
}

fn arguments(config: &ContainerConfig, image: &ImageConfig) -> Result<Vec<String>, Error> {
    let own = |list: &Option<Vec<String>>| list.clone().unwrap_or_default();
    let mut arguments = match config.command.is_empty() && !config.clear_entrypoint {
        false => [config.command.clone(), config.args.clone()].concat(),
        true if config.args.is_empty() => [own(&image.entrypoint), own(&image.cmd)].concat(),
        true => [own(&image.entrypoint), config.args.clone()].concat(),
    };
    // Scripts use `docker create IMAGE ""` to copy files out of an image that has no command.
    let is_of_user = Owner::User.has(&config.id);
    if arguments.first().is_none_or(|program| program.is_empty() && !is_of_user) {
        let owner = if is_of_user { "container" } else { "service" };
        let reason = format!("the image names none and the {owner} gives none; add one after the image");
        return Err(Error::config("command", reason));
    }
    if config.init {
        arguments.splice(0..0, [INIT_PATH.to_owned(), "--".to_owned()]);
    }
    Ok(arguments)
}

/// The variables of Docker's defaults, of the image and of the container.
fn environment(config: &ContainerConfig, image: &ImageConfig) -> Vec<String> {
    let mut defaults = vec![PATH.to_owned(), format!("HOSTNAME={}", super::hostname(config))];
    if config.tty {
        defaults.push(TERM.to_owned());
    }
    merge(defaults.iter().chain(image.env.iter().flatten()).chain(&config.env).map(String::as_str))
}

/// `changes` are `NAME=value`, or `NAME` to remove a variable.
pub(super) fn change_environment(process: &mut Value, changes: &[String]) {
    let present = process["env"].as_array().into_iter().flatten().filter_map(Value::as_str);
    process["env"] = merge(present.chain(changes.iter().map(String::as_str))).into();
}

/// A later variable takes the place of an earlier one with the same name. A name without a value removes it.
fn merge<'a>(entries: impl Iterator<Item = &'a str>) -> Vec<String> {
    let (mut places, mut merged) = (HashMap::new(), BTreeMap::new());
    for (index, entry) in entries.enumerate() {
        match entry.split_once('=') {
            Some((name, _)) => merged.insert(*places.entry(name).or_insert(index), entry),
            None => places.remove(entry).and_then(|place| merged.remove(&place)),
        };
    }
    merged.into_values().map(str::to_owned).collect()
}

fn directory(config: &ContainerConfig, image: &ImageConfig) -> Result<String, Error> {
    let given = [Some(&config.dir), image.working_dir.as_ref()].into_iter().flatten();
    absolute(given.into_iter().find(|dir| !dir.is_empty()).map_or("/", String::as_str))
}

fn absolute(directory: &str) -> Result<String, Error> {
    if !directory.starts_with('/') {
        return Err(Error::config("working directory", format!("{directory:?} is not an absolute path")));
    }
    Ok(directory.to_owned())
}

fn rlimits(ulimits: &[Ulimit], open_files: u64) -> Result<Vec<Value>, Error> {
    let unlimited = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
    let mut rlimits = Vec::new();
    if !ulimits.iter().any(|ulimit| ulimit.name == "nofile") {
        // The limit cannot be higher than that of this process, which may lack the capability to raise it.
        let most = OPEN_FILES.min(open_files);
        rlimits.push(json!({"type": "RLIMIT_NOFILE", "soft": most, "hard": most}));
    }
    for Ulimit { name, soft, hard } in ulimits {
        if !ULIMITS.contains(&name.as_str()) {
            return Err(Error::config(
                "ulimit",
                format!("{name:?} is unknown; use one of {}", ULIMITS.join(", ")),
            ));
        }
        let (soft, hard) = (unlimited(*soft), unlimited(*hard));
        if soft > hard {
            return Err(Error::config("ulimit", format!("the soft limit of {name} is above its hard limit")));
        }
        let kind = format!("RLIMIT_{}", name.to_ascii_uppercase());
        rlimits.push(json!({"type": kind, "soft": soft, "hard": hard}));
    }
    Ok(rlimits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(items: &[&str]) -> Vec<String> {
        items.iter().map(|item| (*item).to_owned()).collect()
    }

    #[test]
    fn entrypoint_and_command_merge_as_in_docker() {
        let image = ImageConfig {
            entrypoint: Some(list(&["/entry"])),
            cmd: Some(list(&["a", "b"])),
            ..ImageConfig::default()
        };
        let merged = |command: &[&str], args: &[&str]| {
            let config =
                ContainerConfig { command: list(command), args: list(args), ..ContainerConfig::default() };
            arguments(&config, &image).unwrap()
        };
        assert_eq!(merged(&[], &[]), ["/entry", "a", "b"]);
        assert_eq!(merged(&[], &["x"]), ["/entry", "x"]);
        assert_eq!(merged(&["sh"], &[]), ["sh"]);
        assert_eq!(merged(&["sh"], &["-c", "x"]), ["sh", "-c", "x"]);
        assert!(arguments(&ContainerConfig::default(), &ImageConfig::default()).is_err());
    }

    #[test]
    fn environment_is_replaced_in_place() {
        let image = ImageConfig { env: Some(list(&["PATH=/app", "A=1", "B=2"])), ..ImageConfig::default() };
        let config = ContainerConfig {
            hostname: "h".into(),
            env: list(&["A=9", "B", "C=x=y", "GONE"]),
            ..ContainerConfig::default()
        };
        assert_eq!(environment(&config, &image), ["PATH=/app", "HOSTNAME=h", "A=9", "C=x=y"]);
    }
}
