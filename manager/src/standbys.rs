//! Keeps copies of volumes on other nodes, and makes them current. See `docs/internals/standbys.md`.
//!
//! ```text
//! service    the calls of clients; `settings` changes a volume, and `status` judges its standbys
//! groups     the groups of volumes that ask for standbys
//! records    a standby's side copies, and the data from which it descends
//! placer     the leader's loop that adds and drops standbys
//! refresher  sends them the changes; `stopped_refresh` does so if the tasks must stop
//! retention  the time for which a standby keeps what its refreshes replace
//! promotion  chooses a standby, and makes it current
//! ```

pub(crate) mod groups;
pub(crate) mod placer;
pub(crate) mod promotion;
pub(crate) mod records;
pub(crate) mod refresher;
pub(crate) mod retention;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod stopped_refresh;
