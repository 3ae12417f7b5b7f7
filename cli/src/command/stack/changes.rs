//! Prints what a rollout does.

use anyhow::Result;
use proto::stack::Change;
use proto::volume::Planned;

pub fn print(volumes: &[Planned], changes: &[Change]) -> Result<()> {
    Ok(proto::plan::lines(volumes, changes).try_for_each(|line| try_println!("{line}"))?)
}
