//! Reads the settings that Docker lacks from their text, and writes them as labels. See
//! `docs/internals/settings.md`.
//!
//! Labels and the `x-swarmd` section of stack files share one table, [`service::DECLARATIONS`]. [`spellings`]
//! names any field of a request as its user has written it.
//!
//! ```
//! let mut labels = [("swarmd.allow-from".into(), "api:80, backup".into())].into();
//! let settings = settings::labels::take(&mut labels).unwrap();
//! assert_eq!(settings.spec.inbound.rules.len(), 2);
//! assert!(labels.is_empty());
//! ```

pub mod backup;
pub mod labels;
pub mod service;
mod setting;
pub mod spellings;
mod values;
pub mod volume;
mod words;

pub use service::ServiceSettings;
pub use setting::{Error, Setting, Shape};
pub use values::positive_duration;
pub use words::{SWITCH, Words};
