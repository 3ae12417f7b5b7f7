//! `stack show`: prints a deployed revision as a Compose file, or its differences from the revision before.

use anyhow::{Result, bail};
use clap::Args;
use proto::stack::GetRevisionRequest;
use stack_file::{StackFile, Values};

use super::{members, selection};
use crate::client::{Answer as _, Client};
use crate::output::warning::note;

#[derive(Debug, Args)]
pub struct Show {
    /// Print only the differences from the revision before
    #[arg(long)]
    diff: bool,
    /// Hide the values that may be passwords, such as environment variables
    #[arg(long)]
    hide_values: bool,
    /// Name of the stack [default: the project in the current directory]
    stack: Option<String>,
    /// Number of the revision, as "stack history" shows it [default: the current one]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    revision: Option<u64>,
}

impl Show {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (name, revision) =
            selection::stack_and_revision(client, self.stack.as_deref(), self.revision).await?;
        let values = if self.hide_values { Values::Hidden } else { Values::Shown };
        if self.diff {
            return print_changes(client, &name, revision, values).await;
        }

        let file = read(client, &name, revision).await?;
        Ok(file.to_yaml(values).lines().try_for_each(|line| try_println!("{line}"))?)
    }
}

async fn print_changes(client: &Client, name: &str, revision: Option<u64>, values: Values) -> Result<()> {
    let stack = members::with_history(client, name).await?;
    let number = revision.unwrap_or(stack.revision());
    let file = read(client, name, Some(number)).await?;

    let Some(before) = stack.revision_before(number) else {
        bail!("stack {name} keeps no revision before {number}: leave out --diff to print the whole file");
    };
    let earlier = read(client, name, Some(before)).await?;

    try_println!("--- revision {before}")?;
    try_println!("+++ revision {number}")?;
    for hunk in file.changes_since(&earlier, values) {
        hunk.to_string().lines().try_for_each(|line| try_println!("{line}"))?;
    }
    Ok(())
}

async fn read(client: &Client, name: &str, revision: Option<u64>) -> Result<StackFile> {
    let request = GetRevisionRequest { name: name.into(), revision: revision.unwrap_or_default() };
    let revision = client.control().get_stack_revision(request).await.answer()?;

    for change in &revision.hand_changes {
        note(format_args!("changed by hand since this revision: {change}"));
    }
    Ok(StackFile::new(name, &revision)?)
}
