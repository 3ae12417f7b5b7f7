//! `stack config`, which needs no daemon.

use std::io::{self, Write as _};

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::input::compose_files::ComposeFiles;
use crate::output::format::print_json;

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
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Yaml,
    Json,
}

impl Config {
    pub fn run(self) -> Result<()> {
        let project = self.files.load()?;
        match self.format {
            _ if self.quiet => {}
            Format::Yaml => io::stdout().write_all(project.to_yaml().as_bytes())?,
            Format::Json => {
                print_json(&mut io::stdout(), &serde_json::to_string_pretty(&project.to_json())?)?;
            }
        }
        Ok(())
    }
}
