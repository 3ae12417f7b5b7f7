//! Models services as registers, for the linearizability checker.
//!
//! A service runs no tasks. Its value is a label with the unique number of a write. An update names the
//! version that was read, so it is a compare-and-swap of values.

use super::checker::Model;

/// The value of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Value {
    /// The number of the write that created the service. It distinguishes the service from a later one of the
    /// same name.
    pub born: u32,
    /// The number of the write that set the current label.
    pub write: u32,
}

#[derive(Clone, Copy, Debug)]
pub enum Operation {
    Read(Option<Value>),
    /// Succeeded, or has an unknown outcome.
    Create(u32),
    /// Refused because the name was in use.
    CreateRefused,
    Update {
        from: Value,
        write: u32,
    },
    /// Refused because the service that was read no longer existed.
    UpdateRefused(Value),
    /// Removes the service whatever its current label is.
    Remove {
        born: u32,
    },
    RemoveRefused {
        born: u32,
    },
}

pub struct Registers;

impl Model for Registers {
    type State = Option<Value>;
    type Operation = Operation;

    fn step(state: &Option<Value>, operation: &Operation) -> Option<Option<Value>> {
        let born = state.map(|value| value.born);
        let (possible, after) = match *operation {
            Operation::Read(seen) => (seen == *state, *state),
            Operation::Create(write) => (state.is_none(), Some(Value { born: write, write })),
            Operation::CreateRefused => (state.is_some(), *state),
            Operation::Update { from, write } => (Some(from) == *state, Some(Value { write, ..from })),
            Operation::UpdateRefused(from) => (born != Some(from.born), *state),
            Operation::Remove { born: removed } => (born == Some(removed), None),
            Operation::RemoveRefused { born: removed } => (born != Some(removed), *state),
        };
        possible.then_some(after)
    }
}
