//! The shipped files on whole servers with systemd. `make machine` runs the parts `first_swarm`, `by_hand`,
//! `signatures`, `server` and `standby`.

#![allow(clippy::unwrap_used, reason = "a story that cannot go on has failed")]

mod by_hand;
mod first_swarm;
mod playground;
mod requests;
mod server;
mod signatures;
mod site;
mod standby;
mod upgrade;

use std::path::PathBuf;

const INSTALL: &str = include_str!("../../../docs/start/install.md");
const FIRST_SWARM: &str = include_str!("../../../docs/start/first-swarm.md");
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the path of something that `scripts/machine/prepare` has made.
fn built(name: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("SWARMD_MACHINE").expect("scripts/machine/run names the folder"))
        .join(name)
}
