//! `top`: lists the processes of a container.

use anyhow::{Context as _, Result};
use clap::Args;
use docker_json::answer::process;

use crate::client::engine_api::EngineApi;
use crate::output::format::aligned_table;
use crate::output::stdout::write_lines;

#[derive(Debug, Args)]
pub struct Top {
    /// The container, and options for ps
    #[arg(value_names = ["CONTAINER", "PS OPTIONS"], num_args = 1.., required = true, trailing_var_arg = true)]
    container: Vec<String>,
}

impl Top {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        let (container, options) = self.container.split_first().context("a container is needed")?;
        print_processes(api, container, options).await
    }
}

/// `options` are those of `ps`, and may follow `--`.
pub async fn print_processes(api: &EngineApi, container: &str, options: &[String]) -> Result<()> {
    let options = Vec::from_iter(options.iter().map(String::as_str).skip_while(|option| *option == "--"));
    let request = api.get(&["containers", container, "top"]);
    let answer: process::Top =
        request.optional("ps_args", (!options.is_empty()).then(|| options.join(" "))).json().await?;
    let table = aligned_table(answer.titles, answer.processes);
    Ok(write_lines(&table.trim_fmt())?)
}
