//! Plays an operator who makes mistakes, on a swarm that has faults. See `docs/internals/testing.md`.
//!
//! | module | job |
//! |---|---|
//! | `history` | turns a seed into steps, and shrinks the steps of a failure |
//! | `operator` | takes the steps with `swarmctl`, and checks the five invariants after each |
//! | `model` | knows what was written, and what the swarm has promised to keep |
//! | `disks` | finds the writes on the nodes' disks |
//! | `swarm` | is all that the operator needs of a swarm, simulated or real |
//!
//! Invariant: this library uses no code of the product. It sees only commands, their output, and files.

pub mod disks;
mod history;
mod model;
mod operator;
mod report;
mod swarm;
mod workload;

pub use history::{Action, Step, generate, shrink};
pub use operator::play;
pub use report::{Invariant, Report, Violation};
pub use swarm::{Command, Event, MANAGER, Node, Output, Swarm, Task, WORKERS};
pub use workload::Workload;
