//! Finds the moves that spread the tasks of a service evenly: over the branches of each placement preference first,
//! then over the nodes of each branch.
//!
//! Invariant: a task moves only to a branch that has at least two tasks fewer than its own. So each move makes the
//! spread more even, and the moves come to an end.

use std::collections::{BTreeSet, HashMap};

use proto::model::{Node, Preference, Task};

use super::rank::label;

/// A node with its part of the service.
pub struct Share<'a> {
    pub node: &'a Node,
    pub tasks: u64,
    /// The tasks that may move; the last one goes first.
    pub movable: Vec<&'a Task>,
}

/// The nodes as a tree, in which each preference is a level.
pub struct Spread<'a> {
    shares: Vec<Share<'a>>,
    /// Each branch comes before those below it.
    branches: Vec<Branch>,
    /// The branch among whose children tasks move next. Those before it are even.
    current: usize,
}

#[derive(Default)]
struct Branch {
    parent: Option<usize>,
    tasks: u64,
    /// Set for a leaf.
    share: Option<usize>,
    /// The children that may still give a task, and those that may still take one, each by its number of tasks.
    children: [BTreeSet<(u64, usize)>; 2],
}

#[derive(Clone, Copy)]
enum Side {
    Gives,
    Takes,
}

impl<'a> Spread<'a> {
    /// Among equal nodes, the first of `shares` takes a task and the last gives one.
    pub fn new(preferences: &[Preference], shares: Vec<Share<'a>>) -> Self {
        let mut branches = vec![Branch::default()];
        let mut by_label: HashMap<(usize, String), usize> = HashMap::new();
        for (index, share) in shares.iter().enumerate() {
            let mut parent = 0;
            for preference in preferences {
                parent = *by_label.entry((parent, label(preference, share.node))).or_insert_with(|| {
                    branches.push(Branch { parent: Some(parent), ..Branch::default() });
                    branches.len() - 1
                });
            }
            let (parent, tasks) = (Some(parent), share.tasks);
            branches.push(Branch { parent, tasks, share: Some(index), ..Branch::default() });
        }
        for child in (0..branches.len()).rev() {
            let Branch { parent: Some(parent), tasks, .. } = branches[child] else { continue };
            branches[parent].tasks += tasks;
            for side in &mut branches[parent].children {
                side.insert((tasks, child));
            }
        }
        Self { shares, branches, current: 0 }
    }

    /// Returns the next task that moves, and its new node. A node for which `fits` is false is not asked again.
    pub fn next_move(&mut self, fits: impl Fn(&Node) -> bool) -> Option<(&'a Task, &'a Node)> {
        while self.current < self.branches.len() {
            let from = self.best(self.current, Side::Gives, &|share| !share.movable.is_empty());
            let to = self.best(self.current, Side::Takes, &|share| fits(share.node));
            match from.zip(to) {
                Some(((most, from), (fewest, to))) if most >= fewest + 2 => {
                    self.count(from, -1);
                    self.count(to, 1);
                    let task = self.shares[self.branches[from].share?].movable.pop()?;
                    return Some((task, self.shares[self.branches[to].share?].node));
                }
                _ => self.current += 1,
            }
        }
        None
    }

    /// Returns the number of tasks of the branch's best child, and the best leaf of that child.
    fn best(
        &mut self,
        branch: usize,
        side: Side,
        is_able: &impl Fn(&Share<'a>) -> bool,
    ) -> Option<(u64, usize)> {
        loop {
            let children = &self.branches[branch].children[side as usize];
            let (tasks, child) = match side {
                Side::Gives => *children.last()?,
                Side::Takes => *children.first()?,
            };
            let leaf = match self.branches[child].share {
                Some(share) => is_able(&self.shares[share]).then_some(child),
                None => self.best(child, side, is_able).map(|(_, leaf)| leaf),
            };
            if let Some(leaf) = leaf {
                return Some((tasks, leaf));
            }
            self.branches[branch].children[side as usize].remove(&(tasks, child));
        }
    }

    /// Adds to the tasks of the leaf and of the branches above it.
    fn count(&mut self, leaf: usize, added: i64) {
        let mut child = leaf;
        while let Some(parent) = self.branches[child].parent {
            let before = self.branches[child].tasks;
            let after = before.saturating_add_signed(added);
            self.branches[child].tasks = after;
            for side in &mut self.branches[parent].children {
                if side.remove(&(before, child)) {
                    side.insert((after, child));
                }
            }
            child = parent;
        }
    }
}
