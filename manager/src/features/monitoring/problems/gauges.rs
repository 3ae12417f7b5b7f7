//! Shows the list of problems as metrics.

use std::collections::HashSet;

use metrics::Scrape;
use proto::stats::{Problem, Severity};

/// Further problems are only counted.
const MAX_SERIES: usize = 1000;

pub(super) fn add(scrape: &Scrape, problems: &[Problem]) {
    let counts = scrape.gauge("swarm_problems", "Problems that swarmctl status lists.", ["severity"]);
    for severity in [Severity::Warning, Severity::Critical] {
        let count = problems.iter().filter(|problem| problem.severity() == severity).count();
        counts.add([severity.name()], count as f64);
    }

    let labels = ["code", "severity", "kind", "name", "stack"];
    let each = scrape.gauge("swarm_problem", "1 while an object has this problem.", labels);
    // A volume has a problem for each diverged copy, but a series must not repeat.
    let mut seen = HashSet::new();
    let distinct =
        problems.iter().filter(|&it| seen.insert((it.code(), it.severity(), &it.kind, &it.name, &it.stack)));
    for problem in distinct.take(MAX_SERIES) {
        let code = problem.code().name();
        each.add([&code, problem.severity().name(), &problem.kind, &problem.name, &problem.stack], 1.0);
    }
}
