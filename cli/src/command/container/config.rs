//! Turns the options of `run` and `create` into the body of the request that creates a container.
//!
//! An option that was not given is `null`, which the API reads as missing. The daemon judges the values.

mod endpoint;
mod isolation;
mod networking;
mod resources;
mod storage;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

pub use self::endpoint::{Endpoint, EndpointOptions};
use self::isolation::Isolation;
use self::networking::Networking;
use self::resources::Resources;
use self::storage::Storage;
use crate::input::environment::Environment;
use crate::input::health::Health;
use crate::input::text_file;
use crate::units;

#[derive(Debug, Args)]
pub struct Config {
    /// Keep standard input open and attached
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-terminal
    #[arg(short, long)]
    tty: bool,
    /// Attach only to this stream; repeatable
    #[arg(short, long, value_enum, ignore_case = true, value_name = "STREAM")]
    attach: Vec<StreamName>,
    /// Remove the container and its anonymous volumes when it ends
    #[arg(long)]
    rm: bool,
    /// Restart policy: no, always, unless-stopped or on-failure[:<attempts>]
    #[arg(long, value_name = "POLICY", value_parser = restart_policy)]
    restart: Option<(String, u32)>,
    /// Command that replaces the image's entry point; an empty one removes it
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    #[command(flatten)]
    environment: Environment,
    /// Label of the container
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label: Vec<(String, String)>,
    /// File with labels, one KEY=VALUE per line
    #[arg(long, value_name = "FILE")]
    label_file: Vec<PathBuf>,
    /// User: <name|uid>[:<group|gid>]
    #[arg(short, long)]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Run an init process, which forwards signals and reaps processes
    #[arg(long)]
    init: bool,
    /// Signal that stops the container
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Seconds to wait for the container to stop before killing it; -1 for no limit
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true)]
    stop_timeout: Option<i32>,
    /// Log driver
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Option of the log driver, such as max-size=10m
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    log_opt: Vec<(String, String)>,
    #[command(flatten)]
    networking: Networking,
    #[command(flatten)]
    storage: Storage,
    #[command(flatten)]
    resources: Resources,
    #[command(flatten)]
    isolation: Isolation,
    #[command(flatten)]
    health: Health,
    /// The image, and a command: everything after the image belongs to the command
    #[arg(value_names = ["IMAGE", "COMMAND"], num_args = 1.., required = true, trailing_var_arg = true)]
    image: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum StreamName {
    Stdin,
    Stdout,
    Stderr,
}

/// The streams of a container to which a client attaches.
#[derive(Clone, Copy, Debug, Default)]
pub struct Streams {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

impl Streams {
    pub const fn output_and(stdin: bool) -> Self {
        Self { stdin, stdout: true, stderr: true }
    }
}

fn restart_policy(text: &str) -> Result<(String, u32), String> {
    let policy = match text.split_once(':') {
        None if ["no", "always", "unless-stopped", "on-failure"].contains(&text) => Some((text.into(), 0)),
        Some((name @ "on-failure", attempts)) => {
            attempts.parse().ok().map(|attempts| (name.into(), attempts))
        }
        _ => None,
    };
    policy.ok_or_else(|| format!("{text:?}: expected no, always, unless-stopped or on-failure[:<attempts>]"))
}

impl Config {
    pub fn image(&self) -> &str {
        self.image.first().map_or("", String::as_str)
    }

    pub const fn has_tty(&self) -> bool {
        self.tty
    }

    pub const fn is_removed_at_exit(&self) -> bool {
        self.rm
    }

    pub const fn names_streams(&self) -> bool {
        !self.attach.is_empty()
    }

    pub fn streams(&self) -> Streams {
        let shows = |name| !self.names_streams() || self.attach.contains(&name);
        Streams {
            stdin: self.interactive || self.attach.contains(&StreamName::Stdin),
            stdout: shows(StreamName::Stdout),
            stderr: shows(StreamName::Stderr),
        }
    }

    /// Reads the files. A label of `--label` replaces one of them.
    fn labels(&self) -> Result<BTreeMap<String, String>> {
        let mut labels = Vec::new();
        for path in &self.label_file {
            let text = text_file::read(path).context("--label-file")?;
            for line in
                text.lines().map(str::trim_start).filter(|line| !line.is_empty() && !line.starts_with('#'))
            {
                labels.push(
                    units::pair(line)
                        .map_err(|error| anyhow!("--label-file: {}: {error}", path.display()))?,
                );
            }
        }
        Ok(labels.into_iter().chain(self.label.clone()).collect())
    }

    pub fn json(&self, streams: Streams) -> Result<Value> {
        let restarts = self.restart.as_ref().is_some_and(|(name, _)| name != "no");
        ensure!(!(self.rm && restarts), "--rm conflicts with --restart: give one of them");
        let restart = self
            .restart
            .as_ref()
            .map(|(name, attempts)| json!({ "Name": name, "MaximumRetryCount": attempts }));
        let mut body = json!({
            "Image": self.image(),
            "Cmd": self.image.get(1..).filter(|command| !command.is_empty()),
            "Entrypoint": self.entrypoint.as_ref().map(|program| [program]),
            "Env": self.environment.variables()?,
            "Labels": self.labels()?,
            "User": self.user,
            "WorkingDir": self.workdir,
            "Tty": self.tty,
            "OpenStdin": self.interactive,
            // The input of the container ends with that of this command.
            "StdinOnce": self.interactive && streams.stdin,
            "AttachStdin": streams.stdin,
            "AttachStdout": streams.stdout,
            "AttachStderr": streams.stderr,
            "StopSignal": self.stop_signal,
            "StopTimeout": self.stop_timeout,
            "Healthcheck": self.health.json()?,
            "HostConfig": {
                "AutoRemove": self.rm,
                "RestartPolicy": restart,
                "Init": self.init.then_some(true),
                "LogConfig": { "Type": self.log_driver, "Config": units::map(&self.log_opt) },
            },
        });
        self.networking.apply(&mut body)?;
        self.storage.apply(&mut body)?;
        self.resources.apply(&mut body["HostConfig"]);
        self.isolation.apply(&mut body["HostConfig"])?;
        Ok(body)
    }
}

/// Adds the members of the object `more` to `object`.
fn extend(object: &mut Value, more: Value) {
    if let (Value::Object(object), Value::Object(more)) = (object, more) {
        object.extend(more);
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    #[command(mut_args = super::super::with_boolean_value, disable_help_flag = true)]
    struct CommandLine {
        #[command(flatten)]
        config: Config,
    }

    fn body(line: &str) -> Result<Value> {
        let config = CommandLine::try_parse_from(["run"].into_iter().chain(line.split(' ')))?.config;
        config.json(config.streams())
    }

    #[test]
    fn options_become_the_fields_of_the_api() {
        let here = std::env::current_dir().unwrap();
        let endpoint = "/NetworkingConfig/EndpointsConfig/a";
        for (line, field, expected) in [
            ("-it web ls -l --rm", "/Cmd", json!(["ls", "-l", "--rm"])),
            ("web", "/Cmd", Value::Null),
            ("-it web", "/StdinOnce", json!(true)),
            ("--rm=false web", "/HostConfig/AutoRemove", json!(false)),
            ("--entrypoint= web", "/Entrypoint", json!([""])),
            ("--restart on-failure:3 web", "/HostConfig/RestartPolicy/MaximumRetryCount", json!(3)),
            ("--health-interval 2s web", "/Healthcheck/Interval", json!(2_000_000_000)),
            ("-p 81:80 -p 82:80 web", "/HostConfig/PortBindings/80~1tcp/1/HostPort", json!("82")),
            ("--expose 53-54/udp web", "/ExposedPorts", json!({ "53/udp": {}, "54/udp": {} })),
            ("--add-host db=[::1] web", "/HostConfig/ExtraHosts", json!(["db:::1"])),
            ("--link db:sql web", "/HostConfig/Links", json!(["db:sql"])),
            (
                "--net a --net b --ip 10.0.0.9 web",
                &format!("{endpoint}/IPAMConfig/IPv4Address"),
                json!("10.0.0.9"),
            ),
            ("--net b --net name=a,gw-priority=-1 web", &format!("{endpoint}/GwPriority"), json!(-1)),
            ("--net container:db web", "/NetworkingConfig/EndpointsConfig", json!({})),
            (
                "-v /data -v ./x:/x:ro web",
                "/HostConfig/Binds",
                json!([format!("{}/x:/x:ro", here.display())]),
            ),
            ("-v /data web", "/Volumes", json!({ "/data": {} })),
            ("--tmpfs /run:size=1m,exec web", "/HostConfig/Tmpfs", json!({ "/run": "size=1m,exec" })),
            ("--mount dst=/a,volume-nocopy web", "/HostConfig/Mounts/0/VolumeOptions/NoCopy", json!(true)),
            (
                "--mount type=bind,src=/,dst=/a,bind-propagation=rslave web",
                "/HostConfig/Mounts/0/BindOptions/Propagation",
                json!("rslave"),
            ),
            ("--memory-swap -1 web", "/HostConfig/MemorySwap", json!(-1)),
            ("--device /dev/fuse:r web", "/HostConfig/Devices/0/PathInContainer", json!("/dev/fuse")),
            (
                "--gpus 1 --device a.b/c=d web",
                "/HostConfig/DeviceRequests/0/DeviceIDs",
                json!(["nvidia.com/gpu=0", "a.b/c=d"]),
            ),
            ("--memory-swappiness 0 web", "/HostConfig/MemorySwappiness", json!(0)),
            ("--device-read-bps /dev/sda:1k web", "/HostConfig/BlkioDeviceReadBps/0/Rate", json!(1024)),
            ("--security-opt systempaths=unconfined web", "/HostConfig/MaskedPaths", json!([])),
            ("web", "/HostConfig/MaskedPaths", Value::Null),
            (
                "--net a --link-local-ip fe80::7 web",
                &format!("{endpoint}/IPAMConfig/LinkLocalIPs"),
                json!(["fe80::7"]),
            ),
        ] {
            assert_eq!(body(line).unwrap().pointer(field), Some(&expected), "{line}");
        }
    }

    #[test]
    fn options_that_contradict_each_other_are_refused() {
        for (line, says) in [
            ("--rm --restart always web", "--rm conflicts with --restart"),
            ("--restart always:3 web", "expected no, always"),
            ("--net a --net a web", "given twice"),
            ("--net name=a,ip=10.0.0.8 --ip 10.0.0.9 web", "--ip conflicts"),
            ("--mount type=tmpfs,dst=/a,volume-nocopy web", "only for type=volume"),
        ] {
            let refused = body(line).unwrap_err().to_string();
            assert!(refused.contains(says), "{line}: {refused}");
        }
    }
}
