//! Keeps copies of volumes on other nodes, and makes them current. See `docs/internals/standbys.md`.
//!
//! ```text
//! service    the calls of clients; `settings` changes a volume, and `status` judges its standbys
//! placer     the leader's loop that adds and drops standbys; `inheritance` says which a stack asks for
//! refresher  sends them the changes; `stopped_refresh` does so if the tasks must stop
//! promotion  chooses a standby, and makes it current; `fence` first cuts off the old tasks if it is forced
//! failover   promotes a standby when its source is lost; `obstacles` says which groups cannot have that
//! ```

pub(crate) mod failover;
mod fence;
pub(crate) mod inheritance;
mod obstacles;
pub(crate) mod placer;
pub(crate) mod promotion;
pub(crate) mod refresher;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod stopped_refresh;
