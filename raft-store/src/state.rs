//! The replicated state: the objects, their tables and indexes, and the state machine that changes them. Pure.

pub(crate) mod allocation_audit;
pub(crate) mod change;
pub(crate) mod change_set;
pub(crate) mod codec;
pub(crate) mod command;
pub(crate) mod machine;
pub(crate) mod object;
mod rules;
pub(crate) mod tables;
pub(crate) mod violation;
