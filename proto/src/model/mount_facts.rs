//! A node's observations about the mounts of a task.

/// Mounts are named by their targets. Most tasks have no such mounts, so this takes only a pointer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountFacts(Option<Box<Targets>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Targets {
    blank: Vec<String>,
    shared: Vec<String>,
}

impl MountFacts {
    pub fn new(blank: Vec<String>, shared: Vec<String>) -> Self {
        let has_any = !blank.is_empty() || !shared.is_empty();
        Self(has_any.then(|| Box::new(Targets { blank, shared })))
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The mounts to which nobody has written a file. All others count as data.
    pub fn blank(&self) -> &[String] {
        self.0.as_ref().map_or(&[], |targets| &targets.blank)
    }

    /// The mounts whose storage other nodes can reach.
    pub fn shared(&self) -> &[String] {
        self.0.as_ref().map_or(&[], |targets| &targets.shared)
    }
}
