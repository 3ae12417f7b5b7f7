//! The owners of containers, of their files and sandboxes, and of networks.
//!
//! The owner follows from the id, so it is known also for what a crash has left half made.

use std::fmt;

/// The label with the name of a task's container.
pub(crate) const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";
pub(crate) const SERVICE_ID_LABEL: &str = "com.docker.swarm.service.id";
/// The length of the ids that Docker gives to containers and local networks.
const USER_ID_DIGITS: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// A task that the managers of a swarm have assigned to this node.
    SwarmTask,
    /// A user of this machine.
    User,
}

impl Owner {
    pub const ALL: [Self; 2] = [Self::SwarmTask, Self::User];

    pub fn of(id: &str) -> Self {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if id.len() == USER_ID_DIGITS && id.bytes().all(is_digit) { Self::User } else { Self::SwarmTask }
    }

    pub fn has(self, id: &str) -> bool {
        Self::of(id) == self
    }

    /// Fails if the id is one of another owner.
    pub(crate) fn check(self, id: &str) -> Result<(), NotOwned> {
        if self.has(id) { Ok(()) } else { Err(NotOwned { id: id.to_owned() }) }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SwarmTask => "a task of the swarm",
            Self::User => "a user of this machine",
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("container {id} belongs to {}", Owner::of(.id))]
pub struct NotOwned {
    id: String,
}

#[cfg(test)]
mod tests {
    use proto::model::TaskId;

    use super::*;

    #[test]
    fn no_id_of_a_manager_is_that_of_a_user() {
        for random in [0, 1, u128::MAX] {
            assert_eq!(Owner::of(TaskId::from_random(random).as_str()), Owner::SwarmTask);
        }
        assert_eq!(Owner::of(&"0f".repeat(32)), Owner::User);
        assert_eq!(Owner::of(&"0g".repeat(32)), Owner::SwarmTask);
    }
}
