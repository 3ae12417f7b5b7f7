//! Reads the facts that the function `survey` of `remote.sh` prints. Pure.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use identity::{NodeCertificate, Subject};
use release::{Architecture, Digest, Format, Version};
use serde::Deserialize;

#[derive(Debug)]
pub struct Survey {
    /// The same for all sessions with one running machine, and different for its clones.
    pub identity: String,
    /// The name that the node has or would get.
    pub hostname: String,
    pub architecture: Architecture,
    /// The format in which swarmd is installed, or else the system's own.
    pub format: Format,
    /// The digests of the packages that `install.sh` has recorded as installed.
    pub installed: Vec<Digest>,
    /// The version of the installed package, even if its daemon is stopped.
    pub version: Option<Version>,
    pub clock_skew: Duration,
    pub uses_sudo: bool,
    pub is_in_docker_swarm: bool,
    /// Present if swarmd is in a swarm, even if it is stopped.
    pub membership: Option<Subject>,
    /// Present if swarmd answers.
    pub daemon: Option<Info>,
}

/// The part of `swarmctl info` that the plan needs.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Info {
    pub name: String,
    pub server_version: String,
    pub swarm: SwarmInfo,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SwarmInfo {
    pub local_node_state: State,
    pub error: String,
    /// Missing up to release 0.4.
    pub removed: Option<bool>,
}

impl SwarmInfo {
    /// Returns whether the machine has learned that it was removed from its swarm.
    pub fn is_removed(&self) -> bool {
        self.removed.unwrap_or_else(|| proto::legacy::is_removed(&self.error))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    #[default]
    Inactive,
    Pending,
    Active,
    Locked,
    #[serde(other)]
    Error,
}

impl Survey {
    pub fn parse(text: &str, now: SystemTime) -> Result<Self> {
        let all = |key: &'static str| {
            text.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
        };
        let one = |key| all(key).next().with_context(|| format!("the machine did not report its {key}"));

        let platform = one("platform")?;
        let Some(Ok(architecture)) = platform.strip_prefix("Linux ").map(str::parse) else {
            bail!("swarmd needs 64-bit Linux on x86-64 or arm64, but this is {platform:.100}");
        };

        let daemon = all("info").next().map(serde_json::from_str::<Info>).transpose();
        let daemon = daemon.context("cannot read the output of \"swarmctl info\"")?;
        let pem: String = all("certificate").flat_map(|line| [line, "\n"]).collect();
        let certificate = (!pem.is_empty()).then(|| NodeCertificate::from_pem(&pem)).transpose();
        let certificate = certificate.context("it may be in a swarm: see \"swarmctl info\" there")?;
        let clock = Duration::from_secs(one("time")?.parse().context("cannot read the machine's clock")?);

        Ok(Self {
            identity: one("identity")?.into(),
            hostname: daemon.as_ref().map_or(one("hostname")?, |info| &info.name).into(),
            architecture,
            format: one("format")?.parse()?,
            installed: all("installed").filter_map(|line| line.split(' ').next()?.parse().ok()).collect(),
            version: all("version").find_map(|version| version.parse().ok()),
            clock_skew: clock.abs_diff(now.duration_since(SystemTime::UNIX_EPOCH)?),
            uses_sudo: all("sudo-user").any(|user| !user.is_empty()),
            is_in_docker_swarm: all("docker-swarm").next().is_some(),
            membership: certificate.map(|certificate| certificate.subject().clone()),
            daemon,
        })
    }
}

#[cfg(any(test, feature = "fuzzing"))]
pub const BARE_MACHINE: &str =
    "platform=Linux aarch64\nhostname=pi\nidentity=a net:[1]\nformat=deb\ntime=0\n";
