//! The containers of this machine, of both owners.
//!
//! Each owner drives its containers through a [`Containers`] handle, and has its own supervisor. The worker's supervisor runs a
//! task once. The one in [`standalone`] keeps a user's container, and starts it again by its restart policy. Users see both
//! kinds as a [`Container`].

mod error;
mod handle;
mod model;
pub mod standalone;
mod task_events;
mod task_metrics;
mod tasks;

pub use error::Error;
pub use handle::Containers;
pub use model::{Container, RestartPolicy, Spec, State, Status, StopOptions};
pub use task_events::RunningTask;
pub use tasks::SwarmTasks;
