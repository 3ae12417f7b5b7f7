//! The calls of libnetwork's remote protocol.

mod driver;
mod ipam;

pub use driver::Scope;

use super::Error;
use crate::local::plugins::{self, Answer, Plugin, Plugins, warn};

impl From<plugins::Error> for Error {
    fn from(error: plugins::Error) -> Self {
        match error {
            plugins::Error::NotFound { name, searched } => Self::NoSuchPlugin { name, searched },
            plugins::Error::Call { name, call, reason }
            | plugins::Error::NotListening { name, call, reason } => Self::Plugin { name, call, reason },
        }
    }
}
