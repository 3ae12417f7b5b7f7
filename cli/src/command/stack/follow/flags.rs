//! The flags that set a source. A flag that is left out keeps its setting, and an empty value removes it.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use proto::source::source_spec::Reference;
use proto::source::{Forge, SourceSpec};

use crate::input::text_file;
use crate::units;

const MAX_FILE_BYTES: u64 = 32 << 10;

#[derive(Debug, Args)]
pub struct SourceFlags {
    /// The repository: https://HOST/PATH, ssh://USER@HOST/PATH, USER@HOST:PATH or git://HOST/PATH
    #[arg(long, value_name = "URL")]
    git: Option<String>,
    /// Follow this branch [default: the repository's default branch]
    #[arg(long, value_name = "NAME")]
    branch: Option<String>,
    /// Follow this tag, wherever it is moved
    #[arg(long, value_name = "NAME", conflicts_with = "branch")]
    tag: Option<String>,
    /// The project's folder in the repository
    #[arg(long, value_name = "DIR")]
    path: Option<String>,
    /// Compose file in that folder; later files override earlier ones [default: compose.yaml and compose.override.yaml]
    #[arg(short, long, short_alias = 'f', alias = "file", value_name = "FILE", value_delimiter = ',')]
    compose_file: Option<Vec<String>>,
    /// File in that folder with variables for the Compose files [default: .env]
    #[arg(long, value_name = "FILE")]
    env_file: Option<Vec<String>>,
    /// Also use the services of this profile, or of all with "*"
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    profile: Option<Vec<String>>,
    /// The time between two checks for a new commit [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    every: Option<Duration>,
    /// Roll a commit back if its deploy takes longer than this [default: 30m]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    timeout: Option<Duration>,
    /// Secret with a token, USER:TOKEN, or a private SSH key
    #[arg(long, value_name = "SECRET")]
    secret: Option<String>,
    /// Public keys of the SSH server, as ssh-keyscan prints them
    #[arg(long, value_name = "KEYS")]
    host_key: Option<String>,
    /// File with the certificate of the server's CA
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    /// Secret with the age key for files that SOPS has encrypted
    #[arg(long, value_name = "SECRET")]
    sops_key: Option<String>,
    /// Secret with Docker's config.json, whose logins the nodes get to pull the images
    #[arg(long, value_name = "SECRET")]
    registry_secret: Option<String>,
    /// Secret with which the forge signs its webhooks
    #[arg(long, value_name = "SECRET")]
    webhook_secret: Option<String>,
    /// Report the result of each deploy to this kind of forge, as the commit's status
    #[arg(long, value_name = "FORGE", ignore_case = true, value_parser = forge())]
    commit_status: Option<Forge>,
    /// The forge's web address [default: the repository's host]
    #[arg(long, value_name = "URL")]
    forge_url: Option<String>,
    /// Secret with a token that may set a commit's status [default: that of --secret]
    #[arg(long, value_name = "SECRET")]
    forge_secret: Option<String>,
    /// Build the project's images on this node, where the repository's Dockerfiles then run as root (only for admins)
    #[arg(long, value_name = "NODE")]
    build_on: Option<String>,
}

fn forge() -> impl TypedValueParser<Value = Forge> {
    let find = |word: String| Forge::ALL.into_iter().find(|forge| forge.name().eq_ignore_ascii_case(&word));
    PossibleValuesParser::new(Forge::ALL.map(Forge::name))
        .map(move |word| find(word).expect("clap has checked it"))
}

impl SourceFlags {
    pub fn apply(self, current: SourceSpec) -> Result<SourceSpec> {
        let list = |given: Option<Vec<String>>, current| {
            given.map_or(current, |items| items.into_iter().filter(|item| !item.is_empty()).collect())
        };
        let read = |path: String| match path.as_str() {
            "" => Ok(String::new()),
            path => text_file::read_at_most(Path::new(path), MAX_FILE_BYTES),
        };
        let reference = match (self.branch, self.tag) {
            (Some(name), _) | (_, Some(name)) if name.is_empty() => None,
            (Some(name), _) => Some(Reference::Branch(without(&name, "refs/heads/"))),
            (_, Some(name)) => Some(Reference::Tag(without(&name, "refs/tags/"))),
            (None, None) => current.reference,
        };

        Ok(SourceSpec {
            url: self.git.unwrap_or(current.url),
            reference,
            host_keys: self.host_key.unwrap_or(current.host_keys),
            ca_pem: self.ca_file.map(read).transpose()?.unwrap_or(current.ca_pem),
            path: self.path.unwrap_or(current.path),
            files: list(self.compose_file, current.files),
            env_files: list(self.env_file, current.env_files),
            profiles: list(self.profile, current.profiles),
            secret: self.secret.unwrap_or(current.secret),
            sops_key: self.sops_key.unwrap_or(current.sops_key),
            registry_secret: self.registry_secret.unwrap_or(current.registry_secret),
            webhook_secret: self.webhook_secret.unwrap_or(current.webhook_secret),
            forge_secret: self.forge_secret.unwrap_or(current.forge_secret),
            interval: self.every.map(TryInto::try_into).transpose()?.or(current.interval),
            timeout: self.timeout.map(TryInto::try_into).transpose()?.or(current.timeout),
            build_node: self.build_on.unwrap_or(current.build_node),
            forge: self.commit_status.map_or(current.forge, Into::into),
            forge_url: self.forge_url.unwrap_or(current.forge_url),
        })
    }
}

fn without(name: &str, prefix: &str) -> String {
    name.strip_prefix(prefix).unwrap_or(name).into()
}
