//! Determines the process of a container: its command, environment, user and limits.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use oci_spec::runtime::{
    self as oci, Capabilities, LinuxCapabilities, PosixRlimit, PosixRlimitType, Process,
};
use proto::model::ULIMITS;
use serde::de::{DeserializeOwned, IntoDeserializer, value};

use super::user::User;
use super::{BUILDS, capabilities};
use crate::image::manifest::ImageConfig;
use crate::runtime::{ContainerConfig, ExecConfig, TerminalSize, Ulimit};
use crate::{Error, Owner};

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
) -> Result<Process, Error> {
    let size =
        config.terminal_size.filter(|_| config.tty).map(|[height, width]| TerminalSize { height, width });
    let mut process = Process::default();
    process
        .set_terminal(Some(config.tty))
        .set_console_size(size.map(console_size))
        .set_user(oci_user(user))
        .set_args(Some(arguments(config, image)?))
        .set_env(Some(environment(config, image)))
        .set_cwd(directory(config, image)?.into())
        .set_capabilities(Some(capability_sets(by_names(capabilities)?)))
        .set_rlimits(Some(rlimits(&config.ulimits, open_files)?))
        .set_oom_score_adj(Some(config.oom_score_adj.unwrap_or(0)))
        .set_no_new_privileges(Some(config.no_new_privileges));
    Ok(process)
}

/// Derives an exec from `process`, the first process of its container. `user` is the one that `config` names.
pub(crate) fn exec(mut process: Process, config: &ExecConfig, user: Option<&User>) -> Result<Process, Error> {
    if !config.dir.is_empty() {
        process.set_cwd(absolute(&config.dir)?.into());
    }
    if let Some(user) = user {
        process.set_user(oci_user(user));
    }
    let bounding = match config.privileged {
        true => by_names(&capabilities::available())?,
        false => process.capabilities().as_ref().and_then(|sets| sets.bounding().clone()).unwrap_or_default(),
    };
    let given = process.env().iter().flatten().chain(&config.env).map(String::as_str);
    let env = merge(config.tty.then_some(TERM).into_iter().chain(given));
    process
        .set_capabilities(Some(capability_sets(bounding)))
        .set_env(Some(env))
        .set_args(Some(config.command.clone()))
        .set_terminal(Some(config.tty))
        .set_console_size(config.size.filter(|_| config.tty).map(console_size));
    Ok(process)
}

fn oci_user(given: &User) -> oci::User {
    let mut user = oci::User::default();
    user.set_uid(given.uid).set_gid(given.gid).set_additional_gids(Some(given.additional.clone()));
    user
}

fn console_size(TerminalSize { height, width }: TerminalSize) -> oci::Box {
    oci::BoxBuilder::default().height(height).width(width).build().expect(BUILDS)
}

fn by_names(capabilities: &BTreeSet<String>) -> Result<Capabilities, Error> {
    capabilities.iter().map(|name| by_name("capability", name)).collect()
}

/// Looks up a constant of the OCI specification, such as `CAP_CHOWN`.
fn by_name<T: DeserializeOwned>(setting: &'static str, name: &str) -> Result<T, Error> {
    T::deserialize(name.into_deserializer())
        .map_err(|error: value::Error| Error::config(setting, error.to_string()))
}

/// A user other than root loses them when the program is executed, except for those that its file grants. With
/// `no-new-privileges`, a file can grant only what was permitted before.
fn capability_sets(capabilities: Capabilities) -> LinuxCapabilities {
    let mut sets = LinuxCapabilities::default();
    sets.set_bounding(Some(capabilities.clone()))
        .set_permitted(Some(capabilities.clone()))
        .set_effective(Some(capabilities))
        .set_inheritable(None)
        .set_ambient(None);
    sets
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
pub(super) fn change_environment(process: &mut Process, changes: &[String]) {
    let env = merge(process.env().iter().flatten().chain(changes).map(String::as_str));
    process.set_env(Some(env));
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

fn rlimits(ulimits: &[Ulimit], open_files: u64) -> Result<Vec<PosixRlimit>, Error> {
    let unlimited = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
    let mut rlimits = Vec::new();
    if !ulimits.iter().any(|ulimit| ulimit.name == "nofile") {
        // The limit cannot be higher than that of this process, which may lack the capability to raise it.
        let most = OPEN_FILES.min(open_files);
        rlimits.push(rlimit(PosixRlimitType::RlimitNofile, most, most));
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
        let kind = by_name("ulimit", &format!("RLIMIT_{}", name.to_ascii_uppercase()))?;
        rlimits.push(rlimit(kind, soft, hard));
    }
    Ok(rlimits)
}

fn rlimit(kind: PosixRlimitType, soft: u64, hard: u64) -> PosixRlimit {
    oci::PosixRlimitBuilder::default().typ(kind).soft(soft).hard(hard).build().expect(BUILDS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_knows_each_capability_and_limit_that_managers_accept() {
        for name in proto::model::CAPABILITIES {
            by_names(&[format!("CAP_{}", name.trim_start_matches("CAP_"))].into()).unwrap();
        }
        let ulimits = ULIMITS.map(|name| Ulimit { name: name.to_owned(), soft: 1, hard: -1 });
        assert_eq!(rlimits(&ulimits, 1).unwrap().len(), ULIMITS.len());
    }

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
