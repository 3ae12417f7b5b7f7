//! Runs lego, which knows the APIs of DNS providers. See `docs/internals/routes.md#certificates`.
//!
//! [`obtain`] carries out one [`Order`] with an existing ACME account. Dropping its future kills lego.
//!
//! Invariant: no secret appears in an argument, in an error or on a disk.

mod credentials;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod order;
mod process;
mod workspace;

pub use credentials::{Credentials, InvalidCredentials};
pub use error::Error;
pub use order::Order;
pub use process::{check_installed, obtain};
