//! Turns a seed into steps, and shrinks the steps of a failure.
//!
//! A step names no node, copy or backup. The operator picks one when the step is due, and skips a step that makes no sense
//! then. So any part of a history is a history too.

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde::{Deserialize, Serialize};

use crate::workload::Workload;

/// Not counting the writes.
const STEPS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    Deploy,
    /// Deploys and edits of one stack overlap.
    Release,
    Write,
    Wait,
    WaitLong,
    WaitADay,
    ScaleToZero,
    ScaleToOne,
    Restart,
    Rename,
    Remove,
    RemoveWithData,
    Drain,
    DrainWithVolumes,
    Activate,
    Move,
    /// A move during which a node fails.
    BrokenMove,
    AddStandby,
    DropStandby,
    Promote,
    Revert,
    /// A revert to a time.
    Rewind,
    RemoveCopy,
    BackUp,
    Restore,
    RemoveBackup,
    SaveState,
    RestoreState,
    FollowRemedy,
    Wipe,
    WipeHalf,
    DeleteRepository,
    WrongClock,
    PowerOff,
    Isolate,
    /// The quorum is lost for the next step.
    LoseQuorum,
    /// All nodes return.
    Repair,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub action: Action,
    pub workload: Workload,
    /// Picks among nodes, copies, backups or remedies.
    pub choice: usize,
}

/// Actions that need each other, with their weights. A history has only some themes, so that their steps meet often.
struct Theme {
    probability: f64,
    /// The history begins with this, after the deploys.
    opening: Option<Action>,
    actions: &'static [(Action, u32)],
}

const fn theme(probability: f64, opening: Option<Action>, actions: &'static [(Action, u32)]) -> Theme {
    Theme { probability, opening, actions }
}

const THEMES: &[Theme] = {
    use Action::*;
    &[
        theme(1.0, None, &[(Wait, 2), (FollowRemedy, 2)]),
        theme(0.15, None, &[(WaitLong, 1), (WaitADay, 1)]),
        theme(0.3, None, &[(ScaleToZero, 2), (ScaleToOne, 2), (Restart, 1)]),
        theme(0.25, None, &[(Rename, 1), (Remove, 1), (RemoveWithData, 1), (Deploy, 3)]),
        theme(0.3, None, &[(Drain, 1), (DrainWithVolumes, 3), (Activate, 3)]),
        theme(0.4, None, &[(Move, 3), (BrokenMove, 1), (Repair, 1)]),
        theme(0.6, Some(AddStandby), &[(AddStandby, 1), (DropStandby, 1), (Promote, 4)]),
        theme(0.3, None, &[(Revert, 3), (Rewind, 2), (RemoveCopy, 1)]),
        theme(0.3, Some(BackUp), &[(BackUp, 3), (Restore, 2), (RemoveBackup, 1), (DeleteRepository, 1)]),
        theme(0.4, Some(SaveState), &[(SaveState, 1), (RestoreState, 3)]),
        theme(0.4, None, &[(Wipe, 4), (WipeHalf, 1)]),
        theme(0.05, None, &[(WrongClock, 1)]),
        theme(0.5, None, &[(PowerOff, 3), (Isolate, 2), (Repair, 2)]),
        theme(0.15, None, &[(LoseQuorum, 1)]),
        theme(0.2, Some(Release), &[(Release, 10)]),
    ]
};

pub fn generate(seed: u64) -> Vec<Step> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let themes = Vec::from_iter(THEMES.iter().filter(|theme| random.random_bool(theme.probability)));
    let actions = Vec::from_iter(themes.iter().flat_map(|theme| theme.actions));

    // Most steps concern one workload. The others stand by, and must not come to harm.
    let lasting = [Workload::Shop, Workload::Shop, Workload::Wiki, Workload::Solo];
    let main = *lasting.choose(&mut random).expect("the list is not empty");
    let others =
        Vec::from_iter(Workload::ALL.into_iter().filter(|it| *it != main && random.random_bool(0.25)));

    let first = |action, workload| Step { action, workload, choice: 0 };
    let mut steps = Vec::from_iter([main].iter().chain(&others).map(|it| first(Action::Deploy, *it)));
    steps.extend(themes.iter().filter_map(|theme| Some(first(theme.opening?, main))));

    for _ in steps.len()..STEPS {
        let (action, _) = actions.choose_weighted(&mut random, |it| it.1).expect("one theme is certain");
        let other = others.choose(&mut random).filter(|_| random.random_bool(0.2));
        let workload = other.copied().unwrap_or(main);
        steps.push(Step { action: *action, workload, choice: random.random_range(0..60) });
        steps.extend(random.random_bool(0.6).then(|| first(Action::Write, main)));
    }
    steps
}

/// Removes steps for as long as the history still `fails`. In the result, each step is needed.
pub fn shrink(mut steps: Vec<Step>, mut fails: impl FnMut(&[Step]) -> bool) -> Vec<Step> {
    let mut length = steps.len().div_ceil(2);
    loop {
        let before = steps.len();
        // The last steps go first, since those after the failure cost nothing to try.
        let mut end = steps.len();
        while end > 0 {
            let start = end.saturating_sub(length);
            let shorter = [&steps[..start], &steps[end..]].concat();
            if fails(&shorter) {
                steps = shorter;
            }
            end = start;
        }

        if length <= 1 && steps.len() == before {
            return steps;
        }
        length = (length / 2).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_shrinks_to_the_steps_that_cause_it() {
        let has_both = |steps: &[Step]| {
            let mut after_wipe = steps.iter().skip_while(|step| step.action != Action::Wipe);
            after_wipe.any(|step| step.action == Action::Promote)
        };
        let failing = (0..).map(generate).find(|steps| has_both(steps)).unwrap();

        let actions = Vec::from_iter(shrink(failing, has_both).iter().map(|step| step.action));
        assert_eq!(actions, [Action::Wipe, Action::Promote]);
    }
}
