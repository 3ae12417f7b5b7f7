//! `create`: creates a container, and pulls its image if that is missing.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::{ArgAction, Args, ValueEnum};
use console::Term;
use docker_json::answer::container::Created;
use serde_json::{Value, json};

use super::config::{Config, Streams};
use crate::client::engine_api::{EngineApi, is_not_found};
use crate::command::image::pull;
use crate::output::warning::warn;

#[derive(Debug, Args)]
#[command(mut_args = super::with_boolean_value, args_override_self = true, disable_help_flag = true)]
pub struct Create {
    /// Name of the container [default: a random one]
    #[arg(long)]
    name: Option<String>,
    /// When to pull the image
    #[arg(long, value_enum, ignore_case = true, default_value_t, value_name = "WHEN")]
    pull: PullPolicy,
    /// Platform of the image, such as linux/amd64
    #[arg(long)]
    platform: Option<String>,
    /// Write the id of the container to this file, which must not exist
    #[arg(long, value_name = "FILE")]
    cidfile: Option<PathBuf>,
    /// Do not show the progress of a pull
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    pub(super) config: Config,
    /// Print help
    // Docker has -h for the host name.
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum PullPolicy {
    Always,
    #[default]
    Missing,
    Never,
}

impl Create {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let id = self.create(api, self.config.streams(), None).await?;
        Ok(try_println!("{id}")?)
    }

    /// Returns the id. `console_size` has the rows and columns with which the container's terminal begins.
    pub(super) async fn create(
        &self,
        api: &EngineApi,
        streams: Streams,
        console_size: Option<(u16, u16)>,
    ) -> Result<String> {
        let mut body = self.config.json(streams)?;
        body["HostConfig"]["ConsoleSize"] = json!(console_size);
        let Some(path) = &self.cidfile else { return self.send(api, &body).await };
        let failed = || format!("--cidfile: cannot create {}", path.display());
        // The file comes first, so that scripts can use it to prevent a second container.
        let mut file = File::create_new(path).with_context(failed)?;
        let id = self.send(api, &body).await.inspect_err(|_| drop(std::fs::remove_file(path)))?;
        file.write_all(id.as_bytes()).with_context(failed)?;
        Ok(id)
    }

    async fn send(&self, api: &EngineApi, body: &Value) -> Result<String> {
        let image = self.config.image();
        let create = || {
            let request = api.post(&["containers", "create"]).optional("name", self.name.as_ref());
            request.optional("platform", self.platform.as_ref()).body(body).json()
        };
        let pull = || pull::pull(api, image, self.platform.as_deref(), (!self.quiet).then(Term::stderr));
        if self.pull == PullPolicy::Always {
            pull().await?;
        }
        let Created { id, warnings } = match create().await {
            Err(error) if self.pull == PullPolicy::Missing && is_missing_image(&error) => {
                if !self.quiet {
                    writeln!(std::io::stderr(), "Unable to find image '{image}' locally")?;
                }
                pull().await?;
                create().await?
            }
            answer => answer?,
        };
        warnings.iter().for_each(warn);
        Ok(id)
    }
}

/// The status is the same for a missing network.
fn is_missing_image(error: &anyhow::Error) -> bool {
    is_not_found(error) && error.to_string().to_lowercase().contains("image")
}
