//! The rule that files do not import each other in a circle, and the search for circles.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::modules::Import;

/// The swarm's objects refer to each other, such as a task and the data that it keeps in volumes.
const EXEMPT_DIRECTORY: &str = "proto/src/model";

const REMEDY: &str = "Move what these files share into a file that imports none of them.";

/// An import, seen as a dependency between its own modules or between modules around them.
#[derive(Clone, Copy)]
pub struct Arrow<'a> {
    pub from: &'a [String],
    pub to: &'a [String],
    pub import: &'a Import<'a>,
}

type ArrowsByModule<'a> = BTreeMap<&'a [String], Vec<Arrow<'a>>>;

pub fn check(imports: &[Import<'_>]) -> Vec<String> {
    let checked = imports.iter().filter(|import| !is_exempt(import));
    let circles = find(checked.map(|import| Arrow { from: &import.from.name, to: &import.to.name, import }));
    circles.iter().map(|steps| format!("Files import each other in a circle:\n  {steps}\n{REMEDY}")).collect()
}

fn is_exempt(import: &Import<'_>) -> bool {
    import.from.file.starts_with(EXEMPT_DIRECTORY) && import.to.file.starts_with(EXEMPT_DIRECTORY)
}

/// Returns the imports of each circle, one a line.
pub fn find<'a>(arrows: impl Iterator<Item = Arrow<'a>>) -> Vec<String> {
    let mut by_module = ArrowsByModule::new();
    for arrow in arrows {
        by_module.entry(arrow.from).or_default().push(arrow);
    }

    let mut circles = Vec::from_iter(by_module.keys().filter_map(|start| shortest_circle(&by_module, start)));
    circles.sort_by_key(Vec::len);

    // One wrong import may close many circles, and the shortest one shows it best.
    let mut reported = BTreeSet::new();
    let mut found = Vec::new();
    for circle in circles {
        let members = BTreeSet::from_iter(circle.iter().map(|arrow| arrow.from));
        if reported.is_disjoint(&members) {
            reported.extend(members);
            found.push(Vec::from_iter(circle.iter().map(|arrow| arrow.import.to_string())).join("\n  "));
        }
    }
    found
}

/// Searches breadth first for a chain of arrows that leads back to `start`.
fn shortest_circle<'a>(by_module: &ArrowsByModule<'a>, start: &'a [String]) -> Option<Vec<Arrow<'a>>> {
    let mut reached = BTreeSet::new();
    let mut queue = VecDeque::from([(start, Vec::new())]);

    while let Some((module, chain)) = queue.pop_front() {
        for &arrow in by_module.get(module).into_iter().flatten() {
            if !reached.insert(arrow.to) {
                continue;
            }

            let chain = [chain.as_slice(), &[arrow]].concat();
            if arrow.to == start {
                return Some(chain);
            }
            queue.push_back((arrow.to, chain));
        }
    }
    None
}
