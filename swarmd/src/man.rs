//! The manual page of `swarmd`, for packages.

use std::io::{Error, Result};
use std::path::Path;

use clap::CommandFactory as _;

use crate::config::Options;

/// The section of the manual for daemons.
const SECTION: &str = "8";

/// Writes `swarmd.8` to `folder`.
pub fn write_page(folder: &Path) -> Result<()> {
    let page = clap_mangen::Man::new(Options::command()).section(SECTION);
    let written = page.generate_to(folder);
    let error = |error: Error| {
        Error::new(error.kind(), format!("cannot write a manual page to {}: {error}", folder.display()))
    };
    written.map(drop).map_err(error)
}
