//! Reads the settings of the daemon: flags, and a TOML file with the same names.
//!
//! A flag takes precedence over the file, and the file over the default. Two daemons with different roots share no
//! path.

mod description;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::{Args, Parser, Subcommand, ValueEnum};
use netdriver::SubnetPool;
use proto::model::GenericResource;
use serde::Deserialize;

use crate::docker_tcp;

const DATA_ROOT: &str = "/var/lib/swarmd";
const EXEC_ROOT: &str = "/run/swarmd";
const BUILDKIT_HOST: &str = "unix:///run/buildkit/buildkitd.sock";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read the configuration file {path}")]
    Read { path: PathBuf, source: std::io::Error },
    #[error("the configuration file {path} is not valid: {reason}")]
    Parse { path: PathBuf, reason: String },
    #[error("the configuration file {path} is not in UTF-8: save it in that encoding")]
    Encoding { path: PathBuf },
    #[error("--{flag} {value:?}: expected unix://<absolute path>")]
    Host { flag: &'static str, value: String },
    #[error("--{flag} {value:?}: expected an absolute path")]
    Relative { flag: &'static str, value: PathBuf },
    #[error(
        "--default-address-pool {value:?}: expected base=<IPv4 subnet>,size=<prefix length of at most 29>, such as \
         base=172.30.0.0/16,size=24"
    )]
    AddressPool { value: String },
    #[error("--mtu {value}: expected 576 to 65535 bytes")]
    Mtu { value: u32 },
    #[error("--image-gc-threshold {value}: expected a percentage from 1 to 100")]
    ImageGcThreshold { value: u8 },
    #[error(
        "--docker-tcp-addr, --tlscacert, --tlscert and --tlskey go together: Docker's API is never served without TLS"
    )]
    DockerTcp,
    #[error("--label {value:?}: {reason}")]
    Label { value: String, reason: &'static str },
    #[error("--node-generic-resource {value:?}: {reason}")]
    GenericResource { value: String, reason: &'static str },
    #[error("cannot determine the host name; set --hostname")]
    Hostname(#[source] nix::Error),
}

/// The swarm daemon: runs on every node of a swarm.
#[derive(Debug, Default, Parser, Deserialize)]
#[command(name = "swarmd", version, disable_help_subcommand = true)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct Options {
    /// TOML file with the same settings, named as the flags are
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,

    /// Directory for persistent state [default: /var/lib/swarmd]
    #[arg(long, value_name = "DIR")]
    data_root: Option<PathBuf>,

    /// Directory for runtime state, such as namespaces and sockets [default: /run/swarmd]
    #[arg(long, value_name = "DIR")]
    exec_root: Option<PathBuf>,

    /// Socket for clients on this machine [default: unix://<exec-root>/swarmd.sock]
    #[arg(short = 'H', long, value_name = "unix://PATH")]
    host: Option<String>,

    /// Socket for Docker's clients [default: docker.sock beside the socket of --host]
    #[arg(long, value_name = "unix://PATH")]
    docker_host: Option<String>,

    /// Group whose members may use both sockets, which makes them as powerful as root [default: docker, if it exists]
    #[arg(short = 'G', long, value_name = "GROUP")]
    group: Option<String>,

    /// Address and port for Docker's clients on other machines, such as 0.0.0.0:2376; needs the three --tls flags [default: none]
    #[arg(long, value_name = "ADDR:PORT")]
    docker_tcp_addr: Option<SocketAddr>,

    /// CAs whose certificates give clients of --docker-tcp-addr full control of this machine
    #[arg(long, value_name = "FILE")]
    tlscacert: Option<PathBuf>,

    /// Certificate that the daemon presents on --docker-tcp-addr
    #[arg(long, value_name = "FILE")]
    tlscert: Option<PathBuf>,

    /// Private key of --tlscert
    #[arg(long, value_name = "FILE")]
    tlskey: Option<PathBuf>,

    /// Socket of a running containerd; without it swarmd runs its own
    #[arg(long, value_name = "SOCKET")]
    containerd: Option<PathBuf>,

    /// Address of the buildkitd that builds images [default: unix:///run/buildkit/buildkitd.sock]
    #[arg(long, value_name = "ADDRESS", env = "BUILDKIT_HOST")]
    buildkit_host: Option<String>,

    /// OCI runtime binary [default: crun where it works, otherwise runc]
    #[arg(long, value_name = "PROGRAM")]
    oci_runtime: Option<PathBuf>,

    /// Confine containers if the machine has SELinux [default: on, unless the node has run without labels]
    #[arg(long, value_name = "on|off", ignore_case = true)]
    selinux: Option<Switch>,

    /// Registry (host[:port] or CIDR block) that needs no verified TLS; repeatable
    #[arg(long, value_name = "REGISTRY")]
    #[serde(default)]
    insecure_registry: Vec<String>,

    /// Mirror (URL) to try before Docker Hub; repeatable
    #[arg(long, value_name = "URL")]
    #[serde(default)]
    registry_mirror: Vec<String>,

    /// Remove the unused images that the swarm has fetched or built, and limit the build cache [default: on]
    #[arg(long, value_name = "on|off", ignore_case = true)]
    auto_prune: Option<Switch>,

    /// Disk usage, in percent, above which the unused images that users have pulled are removed too [default:
    /// they stay]
    #[arg(long, value_name = "PERCENT")]
    image_gc_threshold: Option<u8>,

    /// Let the managers install new releases on this node, for "swarmctl swarm upgrade" [default: on]
    #[arg(long, value_name = "on|off", ignore_case = true)]
    remote_upgrade: Option<Switch>,

    /// Name under which the node is listed [default: the machine's host name]
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,

    /// Label that constraints can name as engine.labels.<key>; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    #[serde(default, alias = "labels")]
    label: Vec<String>,

    /// Resource that tasks can reserve, such as ssd=2 or gpu=UUID1; repeatable
    #[arg(long, value_name = "KIND=VALUE")]
    #[serde(default, alias = "node-generic-resources")]
    node_generic_resource: Vec<String>,

    /// Parent of the containers' cgroups [default: one in swarmd-containers.service, else /swarmd]
    #[arg(long, value_name = "CGROUP")]
    cgroup_parent: Option<String>,

    /// Addresses for the NAT bridge of tasks and for local networks: base=<subnet>,size=<prefix length>; repeatable [default: private subnets that the machine does not use, such as 172.18.0.0/16]
    #[arg(long, value_name = "POOL")]
    #[serde(default)]
    default_address_pool: Vec<String>,

    /// Address of a cloud's metadata service, which tasks reach only with --allow-metadata; repeatable
    /// [default: the addresses that common clouds use]
    #[arg(long, value_name = "IP")]
    #[serde(default)]
    metadata_addr: Vec<IpAddr>,

    /// Let network cards compute the checksums of packets inside VXLAN tunnels [default: on]
    #[arg(long, value_name = "on|off", ignore_case = true)]
    vxlan_checksum_offload: Option<Switch>,

    /// MTU of the path to other machines; the MTUs of tasks and containers are derived from it
    /// [default: the MTU of this machine's devices]
    #[arg(long, value_name = "BYTES")]
    mtu: Option<u32>,

    /// Address and port on which load balancers can ask over HTTP whether this node serves a published port, such as
    /// 0.0.0.0:7947 [default: none]
    #[arg(long, value_name = "ADDR:PORT")]
    port_status_addr: Option<SocketAddr>,

    /// Address and port for Prometheus metrics and health checks, without a login, such as 0.0.0.0:9323 [default: none]
    #[arg(long, value_name = "ADDR:PORT")]
    metrics_addr: Option<SocketAddr>,

    /// Lowest level of log messages [default: info]
    #[arg(long, value_name = "LEVEL", ignore_case = true)]
    log_level: Option<LogLevel>,

    /// Format of the log [default: text]
    #[arg(long, value_name = "FORMAT", ignore_case = true)]
    log_format: Option<OutputFormat>,

    #[command(subcommand)]
    #[serde(skip)]
    pub command: Option<Command>,
}

/// Commands that swarmd runs instead of the daemon.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Say what this machine lacks and how to fix it, without changing anything
    Check(CheckOptions),
    /// Stop all containers and remove their networks before the machine shuts down; the daemon must be stopped
    Shutdown,
    /// Write the manual page to a folder
    #[command(hide = true)]
    Man {
        /// Existing folder to write the page to
        folder: PathBuf,
    },
    /// Install the package that the managers have sent, and roll back if its daemon fails
    #[command(hide = true)]
    SuperviseUpgrade,
}

#[derive(Debug, Args)]
pub struct CheckOptions {
    /// Do not count the binaries that swarmd's package will install
    #[arg(long)]
    pub before_install: bool,

    /// Format of the report
    #[arg(long, value_name = "FORMAT", default_value = "text", ignore_case = true)]
    pub format: OutputFormat,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    Debug,
    #[default]
    Info,
    Warn,
    Error,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OutputFormat {
    #[default]
    Text,
    Json,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Switch {
    #[default]
    On,
    Off,
}

/// All settings, with defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    pub socket: PathBuf,
    /// None: the default place, if it is free.
    pub docker_socket: Option<PathBuf>,
    /// None: the default group, if it exists.
    pub group: Option<String>,
    pub docker_tcp: Option<docker_tcp::Config>,
    pub containerd: Option<PathBuf>,
    pub buildkit_host: String,
    pub oci_runtime: Option<PathBuf>,
    pub selinux: Option<Switch>,
    pub insecure_registries: Vec<String>,
    pub registry_mirrors: Vec<String>,
    pub auto_prune: Switch,
    /// Percent of the disk. None: the images that users have pulled stay.
    pub image_gc_threshold: Option<u8>,
    pub remote_upgrade: Switch,
    pub hostname: String,
    pub labels: BTreeMap<String, String>,
    pub generic_resources: Vec<GenericResource>,
    /// None: a cgroup from systemd, or else the default one.
    pub cgroup_parent: Option<String>,
    /// Empty: the default pools.
    pub address_pools: Vec<SubnetPool>,
    /// Empty: the default addresses.
    pub metadata_addresses: Vec<IpAddr>,
    pub vxlan_checksum_offload: Switch,
    /// None: the devices' MTU.
    pub mtu: Option<u32>,
    pub port_status_addr: Option<SocketAddr>,
    pub metrics_addr: Option<SocketAddr>,
    pub log_level: LogLevel,
    pub log_format: OutputFormat,
}

impl Settings {
    /// The socket at which the tunnels of managers end.
    pub fn tunnel_socket(&self) -> PathBuf {
        self.exec_root.join("tunnel.sock")
    }

    /// The socket that takes the commands of an upgrade.
    pub fn upgrade_socket(&self) -> PathBuf {
        self.exec_root.join("upgrade.sock")
    }

    pub fn netns_dir(&self) -> PathBuf {
        self.exec_root.join("netns")
    }
}

impl Options {
    /// Reads the file that `--config` names, if there is one, and combines it with the flags.
    pub fn into_settings(self) -> Result<Settings, Error> {
        let file = self.config.as_deref().map(read).transpose()?.unwrap_or_default();
        let docker_tcp = self.docker_tcp(&file)?;
        let exec_root = self.exec_root.or(file.exec_root).unwrap_or_else(|| EXEC_ROOT.into());
        let host =
            self.host.or(file.host).unwrap_or_else(|| format!("unix://{}/swarmd.sock", exec_root.display()));
        let hostname = self.hostname.or(file.hostname).filter(|name| !name.is_empty());
        let mut insecure_registries = self.insecure_registry;
        insecure_registries.extend(file.insecure_registry);
        let address_pools = if self.default_address_pool.is_empty() {
            file.default_address_pool
        } else {
            self.default_address_pool
        };
        Ok(Settings {
            data_root: absolute(
                "data-root",
                self.data_root.or(file.data_root).unwrap_or_else(|| DATA_ROOT.into()),
            )?,
            exec_root: absolute("exec-root", exec_root)?,
            socket: socket("host", &host)?,
            docker_socket: self
                .docker_host
                .or(file.docker_host)
                .map(|host| socket("docker-host", &host))
                .transpose()?,
            group: self.group.or(file.group),
            docker_tcp,
            containerd: self.containerd.or(file.containerd),
            buildkit_host: self.buildkit_host.or(file.buildkit_host).unwrap_or_else(|| BUILDKIT_HOST.into()),
            oci_runtime: self.oci_runtime.or(file.oci_runtime),
            selinux: self.selinux.or(file.selinux),
            insecure_registries,
            registry_mirrors: [self.registry_mirror, file.registry_mirror].concat(),
            auto_prune: self.auto_prune.or(file.auto_prune).unwrap_or_default(),
            image_gc_threshold: self
                .image_gc_threshold
                .or(file.image_gc_threshold)
                .map(percentage)
                .transpose()?,
            remote_upgrade: self.remote_upgrade.or(file.remote_upgrade).unwrap_or_default(),
            hostname: hostname.map_or_else(machine_name, Ok)?,
            labels: description::labels(file.label, self.label)?,
            generic_resources: description::generic_resources(
                file.node_generic_resource,
                self.node_generic_resource,
            )?,
            cgroup_parent: self.cgroup_parent.or(file.cgroup_parent),
            address_pools: address_pools.into_iter().map(address_pool).collect::<Result<_, _>>()?,
            metadata_addresses: [file.metadata_addr, self.metadata_addr].concat(),
            vxlan_checksum_offload: self
                .vxlan_checksum_offload
                .or(file.vxlan_checksum_offload)
                .unwrap_or_default(),
            mtu: self.mtu.or(file.mtu).map(checked_mtu).transpose()?,
            port_status_addr: self.port_status_addr.or(file.port_status_addr),
            metrics_addr: self.metrics_addr.or(file.metrics_addr),
            log_level: self.log_level.or(file.log_level).unwrap_or_default(),
            log_format: self.log_format.or(file.log_format).unwrap_or_default(),
        })
    }

    fn docker_tcp(&self, file: &Self) -> Result<Option<docker_tcp::Config>, Error> {
        let paths = [
            (&self.tlscacert, &file.tlscacert),
            (&self.tlscert, &file.tlscert),
            (&self.tlskey, &file.tlskey),
        ];
        match (
            self.docker_tcp_addr.or(file.docker_tcp_addr),
            paths.map(|(flag, file)| flag.clone().or(file.clone())),
        ) {
            (None, [None, None, None]) => Ok(None),
            (Some(addr), [Some(client_ca), Some(certificate), Some(key)]) => {
                Ok(Some(docker_tcp::Config { addr, client_ca, certificate, key }))
            }
            _ => Err(Error::DockerTcp),
        }
    }
}

fn read(path: &Path) -> Result<Options, Error> {
    let bytes = std::fs::read(path).map_err(|source| Error::Read { path: path.into(), source })?;
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| Error::Encoding { path: path.into() })?;
    toml::from_str(&text).map_err(|error| Error::Parse { path: path.into(), reason: explain(&error, &text) })
}

/// Names the line of `text` that has the error, and replaces the parser's names for types.
fn explain(error: &toml::de::Error, text: &str) -> String {
    let reason = one_line(error.message())
        .replace("unknown field", "unknown setting")
        .replace("unknown variant", "unknown value")
        .replace("expected a sequence", "expected a list in [brackets]")
        .replace("expected u8", "expected a number from 1 to 100");
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return reason };
    format!("line {}: {reason}", before.split('\n').count())
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Every IPv4 host must accept packets of 576 bytes (RFC 791).
fn checked_mtu(value: u32) -> Result<u32, Error> {
    if (576..=65_535).contains(&value) { Ok(value) } else { Err(Error::Mtu { value }) }
}

fn absolute(flag: &'static str, value: PathBuf) -> Result<PathBuf, Error> {
    if value.is_absolute() { Ok(value) } else { Err(Error::Relative { flag, value }) }
}

fn percentage(value: u8) -> Result<u8, Error> {
    if (1..=100).contains(&value) { Ok(value) } else { Err(Error::ImageGcThreshold { value }) }
}

fn address_pool(value: String) -> Result<SubnetPool, Error> {
    SubnetPool::parse(&value).ok_or(Error::AddressPool { value })
}

fn socket(flag: &'static str, host: &str) -> Result<PathBuf, Error> {
    let path = host.strip_prefix("unix://").map(PathBuf::from).filter(|path| path.is_absolute());
    path.ok_or_else(|| Error::Host { flag, value: host.into() })
}

fn machine_name() -> Result<String, Error> {
    let name = nix::unistd::gethostname().map_err(Error::Hostname)?;
    Ok(name.to_string_lossy().into_owned())
}
