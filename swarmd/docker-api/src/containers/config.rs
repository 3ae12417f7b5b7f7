//! Reads the portable settings of a container (`Config`), for which the image has defaults.

use std::collections::{BTreeMap, HashMap};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use docker_json::answer::common::Empty;
use docker_json::answer::container::{RequestedConfig, Set};
use docker_json::non_empty;
use docker_json::read::{Error, Object};
use engine::container::Spec;
use engine::health::HealthSettings;
use serde_json::{Map, Value};

use super::exposed_ports;
use crate::request::parse_signal;

/// The kernel's limit.
const MAX_HOSTNAME_BYTES: usize = 64;
/// Docker's limit for the times of a health check.
const MIN_HEALTH_TIME: Duration = Duration::from_millis(1);
const HEALTH_FIELDS: [&str; 6] = ["Test", "Interval", "Timeout", "Retries", "StartPeriod", "StartInterval"];

/// Fills in `spec`, and returns the settings as `inspect` shows them: with those of the image.
pub fn read(json: &Object<'_>, image: &Object<'_>, spec: &mut Spec) -> Result<RequestedConfig, Error> {
    let text = |name| {
        let own: String = json.get(name)?;
        if own.is_empty() { image.get(name) } else { Ok(own) }
    };
    let config = &mut spec.config;
    let (entrypoint, command) = program(json, image)?;
    (config.command, config.args, config.clear_entrypoint) = (entrypoint.clone(), command.clone(), true);
    config.env =
        environment(image.get("Env")?, json.get("Env")?).map_err(|reason| json.error("Env", reason))?;
    config.dir = working_dir(text("WorkingDir")?);
    config.user = text("User")?;
    (config.hostname, config.domainname) = (host_name(json, "Hostname")?, host_name(json, "Domainname")?);
    config.labels = image.get("Labels")?;
    config.labels.extend(json.get::<BTreeMap<String, String>>("Labels")?);
    (config.tty, config.attachable) = (json.get("Tty")?, true);
    (config.open_stdin, config.stdin_once) = (json.get("OpenStdin")?, json.get("StdinOnce")?);
    let (signal, timeout) = (text("StopSignal")?, json.optional("StopTimeout")?);
    let unknown = || {
        json.error("StopSignal", format!("{signal:?} is no signal: use a name such as SIGTERM, or a number"))
    };
    config.stop_signal =
        (!signal.is_empty()).then(|| parse_signal(&signal).ok_or_else(unknown)).transpose()?;
    config.stop_grace = timeout.map(grace);
    config.health = health(&json.object("Healthcheck")?)?;
    let shell = words(json, "Shell")?.filter(|shell| !shell.is_empty());
    if let Some(shell) = &shell {
        use_shell(&mut config.health, image.object("Healthcheck")?.get("Test")?, shell);
    }
    spec.exposed_ports = exposed_ports::single(keys(json, image, "ExposedPorts")?.keys());

    Ok(RequestedConfig {
        attach_stdin: json.get("AttachStdin")?,
        attach_stdout: json.get("AttachStdout")?,
        attach_stderr: json.get("AttachStderr")?,
        entrypoint: non_empty(entrypoint),
        cmd: non_empty(command),
        healthcheck: shown_health(&json.object("Healthcheck")?, &image.object("Healthcheck")?)?,
        volumes: non_empty(keys(json, image, "Volumes")?),
        stop_signal: non_empty(signal),
        stop_timeout: timeout,
        shell,
        on_build: json.optional("OnBuild")?,
        network_disabled: json.get("NetworkDisabled")?,
    })
}

/// The time that a stop waits before it kills. With a negative number of seconds it waits for ever.
pub fn grace(seconds: i64) -> Duration {
    Duration::from_secs(seconds.try_into().unwrap_or(u32::MAX.into()))
}

/// Drops `.`, `..` and surplus slashes. The runtime refuses a relative path, by the name that the client has given.
fn working_dir(given: String) -> String {
    if !given.starts_with('/') {
        return given;
    }

    let mut cleaned = PathBuf::new();
    for part in Path::new(&given).components() {
        if part == Component::ParentDir {
            cleaned.pop();
        } else {
            cleaned.push(part);
        }
    }
    cleaned.to_string_lossy().into()
}

/// Turns `80` into `80/tcp`.
pub fn with_protocol(port: &str) -> String {
    let protocol = if port.contains('/') { "" } else { "/tcp" };
    port.to_ascii_lowercase() + protocol
}

/// The entrypoint and the command. An own entrypoint drops the image's command, and `[""]` stands for none.
fn program(json: &Object<'_>, image: &Object<'_>) -> Result<(Vec<String>, Vec<String>), Error> {
    let (entrypoint, mut command) = (words(json, "Entrypoint")?, words(json, "Cmd")?.unwrap_or_default());
    if command.is_empty() && entrypoint.as_ref().is_none_or(Vec::is_empty) {
        command = words(image, "Cmd")?.unwrap_or_default();
    }
    let entrypoint = match entrypoint {
        Some(words) if words == [""] => Vec::new(),
        Some(words) => words,
        None => words(image, "Entrypoint")?.unwrap_or_default(),
    };
    if entrypoint.is_empty() && command.is_empty() {
        return Err(
            json.error("Cmd", "no command specified, and the image has none: add one after the image")
        );
    }
    Ok((entrypoint, command))
}

/// Docker takes one word in place of a list.
fn words(json: &Object<'_>, name: &str) -> Result<Option<Vec<String>>, Error> {
    match json.optional(name)? {
        Some(Value::String(word)) => Ok(Some(vec![word])),
        _ => json.optional(name),
    }
}

/// A later variable replaces an earlier one of the same name. A name alone stays, since it removes the variable.
fn environment(image: Vec<String>, own: Vec<String>) -> Result<Vec<String>, &'static str> {
    let (mut merged, mut places) = (Vec::new(), HashMap::new());
    for entry in image.into_iter().chain(own) {
        let name = entry.split('=').next().unwrap_or_default().to_owned();
        // The entry is not shown, since it may be a password.
        if name.is_empty() || entry.contains('\0') {
            return Err("invalid environment variable: one has no name, or contains a zero byte");
        }
        match *places.entry(name).or_insert(merged.len()) {
            place if place < merged.len() => merged[place] = entry,
            _ => merged.push(entry),
        }
    }
    Ok(merged)
}

/// The name becomes a part of `/etc/hosts`, where white space would begin another one.
fn host_name(json: &Object<'_>, field: &str) -> Result<String, Error> {
    let name: String = json.get(field)?;
    if name.len() > MAX_HOSTNAME_BYTES || name.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return Err(json.error(field, format!("use at most {MAX_HOSTNAME_BYTES} bytes, without white space")));
    }
    Ok(name)
}

/// Reads a set, which Docker writes as an object of empty objects, from both sources.
fn keys(json: &Object<'_>, image: &Object<'_>, name: &str) -> Result<Set, Error> {
    let both = [image.get::<Map<String, Value>>(name)?, json.get(name)?];
    Ok(both.into_iter().flatten().map(|(key, _)| (key, Empty {})).collect())
}

fn health(json: &Object<'_>) -> Result<HealthSettings, Error> {
    let time = |name| match json.get::<i64>(name)?.try_into().map(Duration::from_nanos) {
        Ok(time) if time.is_zero() || time >= MIN_HEALTH_TIME => Ok(time),
        _ => {
            Err(json
                .error(name, format!("{name} in Healthcheck cannot be less than 1ms: use nanoseconds, or 0")))
        }
    };
    if json.get::<i64>("Retries")? < 0 {
        return Err(json.error("Retries", "Retries in Healthcheck cannot be negative"));
    }

    let test: Vec<String> = json.get("Test")?;
    if test.first().is_some_and(|kind| !["NONE", "CMD", "CMD-SHELL"].contains(&kind.as_str())) {
        return Err(json.error("Test", "expected NONE, CMD or CMD-SHELL as the first word"));
    }
    Ok(HealthSettings {
        test,
        interval: time("Interval")?,
        timeout: time("Timeout")?,
        start_period: time("StartPeriod")?,
        start_interval: time("StartInterval")?,
        retries: json.get("Retries")?,
    })
}

/// Runs a `CMD-SHELL` health check in the container's shell instead of the image's.
fn use_shell(health: &mut HealthSettings, test_of_image: Vec<String>, shell: &[String]) {
    let test = if health.test.is_empty() { test_of_image } else { health.test.clone() };
    if let Some((_, line)) = test.split_first().filter(|(kind, _)| *kind == "CMD-SHELL") {
        health.test = [&["CMD".to_owned()], shell, line].concat();
    }
}

fn shown_health(json: &Object<'_>, image: &Object<'_>) -> Result<Option<Map<String, Value>>, Error> {
    let mut shown = Map::new();
    for name in HEALTH_FIELDS {
        let both = [json.optional(name)?, image.optional(name)?];
        shown.extend(
            both.into_iter().flatten().find(super::host_config::is_set).map(|value| (name.to_owned(), value)),
        );
    }
    Ok(Some(shown).filter(|shown| !shown.is_empty()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shown(own: &Value) -> Result<(Value, Spec), Error> {
        let image = json!({ "Entrypoint": ["init"], "Cmd": ["serve"], "Env": ["A=1", "B=2"], "ExposedPorts": { "80": {} } });
        let mut spec = Spec::default();
        Ok((json!(read(&Object::new(own)?, &Object::new(&image)?, &mut spec)?), spec))
    }

    #[test]
    fn the_program_follows_dockers_rules() {
        let table = [
            (json!({}), json!([["init"], ["serve"]])),
            (json!({ "cmd": "ls" }), json!([["init"], ["ls"]])),
            (json!({ "Entrypoint": ["sh"] }), json!([["sh"], null])),
            (json!({ "Entrypoint": [] }), json!([null, ["serve"]])),
            (json!({ "Entrypoint": [""], "Cmd": ["ls"] }), json!([null, ["ls"]])),
        ];
        for (own, expected) in table {
            let (config, _) = shown(&own).unwrap();
            assert_eq!(json!([config["Entrypoint"], config["Cmd"]]), expected, "{own}");
        }
        assert!(
            shown(&json!({ "Entrypoint": "" })).unwrap_err().to_string().contains("no command specified")
        );
    }

    #[test]
    fn a_health_check_runs_in_the_shell_of_the_container() {
        let (_, spec) =
            shown(&json!({ "Shell": ["ash", "-ec"], "Healthcheck": { "Test": ["CMD-SHELL", "a b"] } }))
                .unwrap();
        assert_eq!(spec.config.health.test, ["CMD", "ash", "-ec", "a b"]);
    }

    #[test]
    fn own_settings_are_added_to_those_of_the_image() {
        let (_, spec) =
            shown(&json!({ "Env": ["C=", "A=3", "B"], "ExposedPorts": { "53/UDP": {} } })).unwrap();
        assert_eq!(spec.config.env, ["A=3", "B", "C="]);
        assert_eq!(spec.exposed_ports, ["80/tcp", "53/udp"]);
    }

    #[test]
    fn the_working_directory_is_cleaned() {
        for (given, expected) in [("/tmp/", "/tmp"), ("//a/./b/../c", "/a/c"), ("/..", "/"), ("", "")] {
            let (_, spec) = shown(&json!({ "WorkingDir": given })).unwrap();
            assert_eq!(spec.config.dir, expected);
        }
    }
}
