//! The managers' records of volumes and their copies. See `docs/internals/volumes.md`.
//!
//! ```text
//! affinity   the volumes that hold a task on a node; `slot_names` foresees those with a placeholder
//! copies     the project's files that a service mounts
//! disks      the node that has a copy now
//! reach      whether a service's constraints allow that node
//! reports    what a task's status says about its data; `declarations` reads a service's spec
//! records    the leader's loop, which keeps the objects up to date
//! survey     the questions to nodes, and their answers; `surveyor` sends them
//! inventory  all that holds data on the nodes, for the commands that say "all", such as `removal`
//! discovery  the copies of a stack's volumes that nodes have and the store lacks
//! restored   the nodes that owe an inventory after a restore; the loop `inventory_rounds` asks them
//! candidates the copies that could be current after that; `choice` leaves several to a person
//! edit       the changes that operators make; `service` serves them, and `listing` describes the result
//! group      the volumes that are copied together; `destination` finds the nodes that could take them
//! holds      the tasks that an operation keeps stopped, or on their node
//! operations moves and other long work, which fills the `side_copies`
//! ```
//!
//! The decisions of a deploy are in `stacks::volumes`, and the choice of a node in the scheduler.

pub mod affinity;
mod candidates;
pub(crate) mod choice;
pub(crate) mod copies;
pub(crate) mod declarations;
pub(crate) mod destination;
pub(crate) mod discovery;
pub(crate) mod disks;
pub mod edit;
pub(crate) mod group;
pub(crate) mod holds;
pub(crate) mod inventory;
pub(crate) mod inventory_rounds;
pub(crate) mod listing;
pub(crate) mod operations;
pub(crate) mod reach;
mod records;
pub(crate) mod removal;
pub mod reports;
pub mod restored;
mod service;
pub(crate) mod side_copies;
pub(crate) mod slot_names;
pub mod survey;
mod surveyor;

pub use records::Records;
pub(crate) use service::Volumes;
pub(crate) use surveyor::Surveyor;
