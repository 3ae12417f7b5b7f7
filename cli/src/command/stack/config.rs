//! `stack config`, which needs no daemon.

use std::io::{self, Write as _};

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::input::compose_files::ComposeFiles;
use crate::output::format::print_json;
use crate::output::warning::warn;

#[derive(Debug, Args)]
pub struct Config {
    #[command(flatten)]
    files: ComposeFiles,
    /// Output format
    #[arg(long, value_enum, ignore_case = true, default_value = "yaml")]
    format: Format,
    /// Only check the project
    #[arg(short, long)]
    quiet: bool,
    /// Print the JSON schema of the x-swarmd sections, for editors
    #[arg(long, conflicts_with_all = ["format", "quiet"])]
    schema: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Yaml,
    Json,
}

impl Config {
    pub fn run(self) -> Result<()> {
        if self.schema {
            return Ok(io::stdout().write_all(translate::SCHEMA.as_bytes())?);
        }

        let mut project = self.files.load()?;
        translate::check_settings(&mut project, &mut warn)?;
        if project.has_secret_variables() && !self.quiet {
            warn("encrypted variables are shown as ENC[…], so do not deploy this output");
        }

        match self.format {
            _ if self.quiet => {}
            Format::Yaml => io::stdout().write_all(project.to_yaml().as_bytes())?,
            Format::Json => {
                let json = project.to_json_with(translate::SECTION);
                print_json(&mut io::stdout(), &serde_json::to_string_pretty(&json)?)?;
            }
        }
        Ok(())
    }
}
