//! Finds the task of the swarm that the name of a container stands for.

use proto::model::id::ID_DIGITS;
use proto::model::{Task, TaskState};
use proto::wire::list_tasks_request::Filters;
use swarm_client::Object as _;

use crate::daemon::Daemon;
use crate::error::Error;

/// Among the ids of a whole swarm, a shorter prefix would often match by chance, for example the name `db`.
const MIN_PREFIX_DIGITS: usize = 4;

#[derive(Debug, PartialEq, Eq)]
pub enum TaskName<'a> {
    Id(&'a str),
    IdPrefix(&'a str),
    /// `<service>.<slot>.<id>`
    Full {
        name: &'a str,
        id: &'a str,
    },
    /// `<service>.<slot>`, where the slot of a global service is the id of a node.
    Slot(&'a str),
}

impl<'a> TaskName<'a> {
    /// Returns none if no task can have this name.
    pub fn parse(name: &'a str) -> Option<Self> {
        let is_slot = |slot: &str| is_id(slot) || slot.parse::<u64>().is_ok();
        match Vec::from_iter(name.splitn(4, '.'))[..] {
            [id] if is_id(id) => Some(Self::Id(id)),
            [prefix] if (MIN_PREFIX_DIGITS..ID_DIGITS).contains(&prefix.len()) && has_id_digits(prefix) => {
                Some(Self::IdPrefix(prefix))
            }
            [_, slot] if is_slot(slot) => Some(Self::Slot(name)),
            [_, slot, id] if is_slot(slot) && is_id(id) => Some(Self::Full { name, id }),
            _ => None,
        }
    }

    /// Returns several tasks only for an ambiguous prefix. A slot stands for its running task, or else its newest one.
    pub async fn find(&self, daemon: &Daemon) -> Result<Vec<Task>, Error> {
        Ok(match *self {
            Self::Id(id) => Vec::from_iter(daemon.get::<Task>(id).await?),
            Self::IdPrefix(prefix) => {
                daemon.list::<Task>(Task::filters(Vec::new(), vec![prefix.into()])).await?
            }
            Self::Full { name, id } => {
                Vec::from_iter(daemon.get::<Task>(id).await?.filter(|task| task.annotations.name == name))
            }
            Self::Slot(slot) => {
                let filters = Filters { name_prefixes: vec![format!("{slot}.")], ..Filters::default() };
                let rank = |task: &Task| {
                    (
                        task.status.state == TaskState::Running,
                        task.desired == TaskState::Running,
                        task.meta.created_at,
                    )
                };
                Vec::from_iter(daemon.list::<Task>(filters).await?.into_iter().max_by_key(rank))
            }
        })
    }
}

pub fn is_id(text: &str) -> bool {
    text.len() == ID_DIGITS && has_id_digits(text)
}

fn has_id_digits(text: &str) -> bool {
    text.bytes().all(|digit| digit.is_ascii_digit() || digit.is_ascii_lowercase())
}

/// A name is taken whole, and the id in a full name is the name of a task by itself.
#[cfg(any(test, feature = "fuzzing"))]
pub const TASK_NAMES: fuzz_target::Target = fuzz_target::Target {
    name: "task-names",
    seeds: || {
        let id = proto::model::id::encode(7);
        fuzz_target::texts(&["web.1", "0a1b", &format!("web.{id}.{id}"), &id])
    },
    check: |input| {
        let text = str::from_utf8(input).ok()?;
        match TaskName::parse(text)? {
            TaskName::Id(name) | TaskName::IdPrefix(name) | TaskName::Slot(name) => assert_eq!(name, text),
            TaskName::Full { name, id } => {
                assert!(name == text && name.ends_with(id));
                assert_eq!(TaskName::parse(id), Some(TaskName::Id(id)));
            }
        }
        Some(())
    },
};

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proto::model::id;

    use super::*;

    #[test]
    fn the_managers_are_not_asked_for_other_names() {
        for name in ["", "db", "my-box", "Web1", "web.", "web.x", "web.1.abc", "example.com", &"a".repeat(64)]
        {
            assert_eq!(TaskName::parse(name), None, "{name}");
        }
    }

    proptest! {
        #[test]
        fn each_name_of_a_task_is_recognised(service in "[a-zA-Z0-9_-]{1,63}", slot: u64, task: u128, digits in MIN_PREFIX_DIGITS..ID_DIGITS) {
            let id = id::encode(task);
            prop_assert_eq!(TaskName::parse(&id), Some(TaskName::Id(&id)));
            prop_assert_eq!(TaskName::parse(&id[..digits]), Some(TaskName::IdPrefix(&id[..digits])));
            for slot in [format!("{service}.{slot}"), format!("{service}.{}", id::encode(slot.into()))] {
                let name = format!("{slot}.{id}");
                prop_assert_eq!(TaskName::parse(&slot), Some(TaskName::Slot(&slot)));
                prop_assert_eq!(TaskName::parse(&name), Some(TaskName::Full { name: &name, id: &id }));
            }
        }
    }
}
