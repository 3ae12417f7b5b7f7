//! The user's choices for copies of a volume. See `docs/guides/volume-copies.md`.

use std::time::Duration;

/// The way in which a copy makes the tasks stand still.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyOptions {
    Freeze(FreezeOptions),
    /// The managers stop the tasks, so there is none in which a hook could run.
    Stop,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FreezeOptions {
    /// `None`: [`DEFAULT_MAX_PAUSE`](Self::DEFAULT_MAX_PAUSE).
    pub max_pause: Option<Duration>,
    pub before: Vec<Hook>,
    pub after: Vec<Hook>,
}

/// A command that runs in one task of a service that mounts the volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    /// The name of the service.
    pub service: String,
    /// The program and its arguments. It is never empty.
    pub command: Vec<String>,
    /// `None`: [`DEFAULT_TIMEOUT`](Self::DEFAULT_TIMEOUT).
    pub timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "one volume asks to stop the tasks for a copy, and another volume of its group has commands that run in \
     them: remove one of the two settings"
)]
pub struct HooksNeedTasks;

impl Default for CopyOptions {
    fn default() -> Self {
        Self::Freeze(FreezeOptions::default())
    }
}

impl CopyOptions {
    pub const fn as_freeze(&self) -> Option<&FreezeOptions> {
        match self {
            Self::Freeze(options) => Some(options),
            Self::Stop => None,
        }
    }

    pub fn hooks(&self) -> impl Iterator<Item = &Hook> {
        self.as_freeze().into_iter().flat_map(FreezeOptions::hooks)
    }

    /// Combines the options of volumes that are copied together. Stopping wins, and so does the shortest
    /// limit that was set. A hook that several volumes name runs once.
    pub fn of_group<'a>(members: impl IntoIterator<Item = &'a Self>) -> Result<Self, HooksNeedTasks> {
        let mut merged = FreezeOptions::default();
        let mut must_stop = false;
        for member in members {
            match member {
                Self::Freeze(options) => merged.add(options),
                Self::Stop => must_stop = true,
            }
        }

        match must_stop {
            true if merged.has_hooks() => Err(HooksNeedTasks),
            true => Ok(Self::Stop),
            false => Ok(Self::Freeze(merged)),
        }
    }
}

impl FreezeOptions {
    pub const DEFAULT_MAX_PAUSE: Duration = Duration::from_secs(10);

    pub fn pause_limit(&self) -> Duration {
        self.max_pause.unwrap_or(Self::DEFAULT_MAX_PAUSE)
    }

    pub fn hooks(&self) -> impl Iterator<Item = &Hook> {
        self.before.iter().chain(&self.after)
    }

    pub fn has_hooks(&self) -> bool {
        !self.before.is_empty() || !self.after.is_empty()
    }

    fn add(&mut self, other: &Self) {
        self.max_pause = self.max_pause.into_iter().chain(other.max_pause).min();
        add_missing(&mut self.before, &other.before);
        add_missing(&mut self.after, &other.after);
    }
}

impl Hook {
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_mins(10);
}

fn add_missing(hooks: &mut Vec<Hook>, others: &[Hook]) {
    for hook in others {
        if !hooks.contains(hook) {
            hooks.push(hook.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_dump(max_pause_secs: u64) -> CopyOptions {
        CopyOptions::Freeze(FreezeOptions {
            max_pause: Some(Duration::from_secs(max_pause_secs)),
            before: vec![Hook { service: "db".into(), command: vec!["dump".into()], timeout: None }],
            after: Vec::new(),
        })
    }

    #[test]
    fn a_group_has_the_shortest_limit_that_was_set_and_each_hook_once() {
        let members = [with_dump(60), CopyOptions::default(), with_dump(30)];
        assert_eq!(CopyOptions::of_group(&members), Ok(with_dump(30)));
    }

    #[test]
    fn stopping_wins_but_drops_no_hook() {
        let stop = CopyOptions::Stop;
        assert_eq!(CopyOptions::of_group([&stop, &CopyOptions::default()]), Ok(CopyOptions::Stop));
        assert_eq!(CopyOptions::of_group([&stop, &with_dump(1)]), Err(HooksNeedTasks));
    }
}
