//! Environment variables: swarmctl's own, and those that `--env` and `--env-file` give to a container.

use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow};
use clap::Args;

use super::list_changes::change_environment;
use super::{settings, text_file};
use crate::output::warning::warn;

/// Reads one of swarmctl's own variables. An empty one counts as unset.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[derive(Debug, Args)]
pub struct Environment {
    /// Environment variable
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = settings::environment)]
    env: Vec<String>,
    /// File with environment variables, one KEY=VALUE per line
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
}

impl Environment {
    /// Reads the files. A variable of `--env` replaces one of them.
    pub fn variables(&self) -> Result<Vec<String>> {
        let mut all = Vec::new();
        for path in &self.env_file {
            let text = text_file::read(path).context("--env-file")?;
            let variables = settings::environment_file(&text);
            let variables = variables.map_err(|error| anyhow!("--env-file: {}: {error}", path.display()))?;
            for warning in variables.iter().filter_map(|variable| settings::environment_warning(variable)) {
                warn(format!("--env-file: {}: {warning}", path.display()));
            }
            all.extend(variables);
        }
        change_environment(&mut all, &self.env, &[]);
        Ok(all)
    }
}
