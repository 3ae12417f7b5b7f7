//! The applications that the operator runs. Each has one task, and keeps its data in another way.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Workload {
    /// A stack with a named volume, which it keeps when the stack is renamed.
    Shop,
    /// A stack with a group of two volumes, a named and an unnamed one.
    Wiki,
    /// A service outside of stacks with a named volume.
    Solo,
    /// A service outside of stacks with an unnamed volume.
    Queue,
}

impl Workload {
    pub const ALL: [Self; 4] = [Self::Shop, Self::Wiki, Self::Solo, Self::Queue];

    /// The names of its stacks, services and volumes begin with this.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Shop => "shop",
            Self::Wiki => "wiki",
            Self::Solo => "solo",
            Self::Queue => "queue",
        }
    }

    pub(crate) fn owning(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|workload| name.starts_with(workload.name()))
    }

    pub(crate) const fn is_stack(self) -> bool {
        matches!(self, Self::Shop | Self::Wiki)
    }

    pub(crate) fn volume(self) -> String {
        format!("{}_db", self.name())
    }

    pub(crate) fn stack_file(self, image: &str) -> String {
        let unnamed = if self == Self::Wiki { ", /uploads" } else { "" };
        let volume = self.volume();
        format!(
            "services:\n  app:\n    image: {image}\n    stop_grace_period: 1s\n    volumes: [\"db:/db\"{unnamed}]\n\
             volumes:\n  db:\n    name: {volume}\n"
        )
    }

    /// The value of `--mount` outside of stacks.
    pub(crate) fn mount(self) -> String {
        match self {
            Self::Queue => "type=volume,target=/db".into(),
            _ => format!("type=volume,source={},target=/db", self.volume()),
        }
    }
}
