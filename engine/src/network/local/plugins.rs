//! The calls of libnetwork's remote protocol.

mod driver;
mod ipam;

pub use driver::Scope;

use super::Error;
use crate::plugin::{self, Answer, Plugin, Plugins, warn};

impl From<plugin::Error> for Error {
    fn from(error: plugin::Error) -> Self {
        match error {
            plugin::Error::NotFound { name, searched } => Self::NoSuchPlugin { name, searched },
            plugin::Error::Call { name, call, reason }
            | plugin::Error::NotListening { name, call, reason } => Self::Plugin { name, call, reason },
            plugin::Error::OtherKind { name, interface } => Self::Plugin {
                name,
                call: "Plugin.Activate",
                reason: format!("it does not implement {interface}"),
            },
        }
    }
}
