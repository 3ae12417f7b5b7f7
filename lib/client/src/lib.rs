//! The client of the daemon that `swarmctl`, Docker's API and the dashboard share.
//!
//! They find objects by name, evaluate filters, read points in time, and send HTTP requests through tunnels. They do it here,
//! so that the same input selects the same objects in all. Each words the errors for its own users.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use proto::model::Service;
//! use proto::wire::control_client::ControlClient;
//! use swarm_client::{Filters, Object as _, socket, transport};
//!
//! // What `service ls --filter name==web` does.
//! let filters = Filters::new([("name".into(), "=web".into())], &["name"])?;
//! let channel = socket::connect("/run/swarmd/swarmd.sock".into()).await?;
//! let control = ControlClient::new(transport(channel));
//! for service in Service::request_list(control, Default::default()).await? {
//!     let service = Service::try_from(service)?;
//!     if filters.has_text("name", service.name()) {
//!         println!("{}", service.id);
//!     }
//! }
//! # Ok(())
//! # }
//! ```

pub mod filters;
pub mod http_once;
pub mod image_name;
pub mod logs;
mod lookup;
pub mod route_options;
pub mod service_image;
pub mod socket;
pub mod time;
mod transport;
pub mod tunnel;

pub use filters::Filters;
pub use lookup::{Object, search};
pub use shell_word::quote as shell_word;
pub use transport::{Transport, transport, with_token};

/// The largest response that a client accepts. A list of some ten thousand tasks fits.
pub const MAX_ANSWER_BYTES: usize = 256 << 20;
