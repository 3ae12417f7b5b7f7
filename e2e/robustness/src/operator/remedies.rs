//! Follows the remedies of problems and errors to the letter.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Checked, Operator, REFRESH_TIME, SETTLING_TIME, pick, text};
use crate::report::{Invariant, Violation};
use crate::swarm::Output;

/// The verbs of the commands that change nothing.
const READING: [&str; 8] = ["ls", "ps", "logs", "inspect", "history", "status", "diff", "watch"];
/// No history has more problems than this.
const MAX_REMEDIES: usize = 16;

impl Operator<'_> {
    pub(super) fn follow_some_remedy(&mut self, choice: usize) -> Checked {
        let problems = self.problems().unwrap_or_default();
        let offers = problems.iter().flat_map(|it| remedies(it).into_iter().map(move |line| (it, line)));
        let Some((problem, line)) = pick(offers.collect(), choice) else { return Ok(()) };

        self.quote(problem);
        self.follow(&line)
    }

    /// One remedy of each problem must end it. It gets a second try, since it may work only after another problem is solved.
    pub(super) fn solve_problems(&mut self) -> Checked {
        if self.try_remedies()?.is_none() {
            return Ok(());
        }
        let lasting = self.try_remedies()?.inspect(|problem| self.quote(problem));
        Invariant::RemediesHelp
            .require(lasting.is_none(), || "The problem has outlasted its remedies.".into())
    }

    /// Tries the remedies of each problem in their order. Returns a problem that has outlasted them.
    fn try_remedies(&mut self) -> Result<Option<Value>, Violation> {
        let mut tried = BTreeSet::new();
        for _ in 0..MAX_REMEDIES {
            let problems = self.problems().unwrap_or_default();
            let mut offers =
                problems.iter().flat_map(|it| remedies(it).into_iter().map(move |line| (it, line)));
            let Some((problem, line)) = offers.find(|(it, line)| !tried.contains(&attempt(it, line))) else {
                break;
            };

            self.quote(problem);
            self.follow(&line)?;
            tried.insert(attempt(problem, &line));
            self.swarm.wait(REFRESH_TIME);
            self.check()?;
        }

        // A remedy that leaves a choice to the reader, or that names no command, cannot be judged.
        let problems = self.problems().unwrap_or_default();
        let is_exhausted = |problem: &&Value| {
            let offered = commands(text(problem, "Remedy"));
            !offered.is_empty() && offered.iter().all(|line| tried.contains(&attempt(problem, line)))
        };
        Ok(problems.iter().find(is_exhausted).cloned())
    }

    fn quote(&mut self, problem: &Value) {
        let [code, name, cause, remedy] = ["Code", "Name", "Cause", "Remedy"].map(|it| text(problem, it));
        self.transcript.push(format!("$ swarmctl status\n      {code} {name}: {cause}\n      {remedy}"));
    }

    /// If the command fails with a remedy of its own, the operator follows that, and tries again.
    pub(super) fn insist(&mut self, line: &str) -> Output {
        let output = self.enter(line);
        let error = output.stderr.lines().skip_while(|line| !line.starts_with("Error")).collect::<String>();
        let Some(advice) = commands(&error).into_iter().find(|it| is_usable(it) && it != line) else {
            return output;
        };

        self.enter(&advice);
        self.swarm.wait(SETTLING_TIME);
        self.enter(line)
    }

    fn follow(&mut self, line: &str) -> Checked {
        self.insist(line);
        self.swarm.wait(SETTLING_TIME);
        self.check_promises().map_err(|lost| Violation { invariant: Invariant::RemediesHelp, ..lost })
    }
}

/// A command that was of no use for one problem may still end another.
fn attempt(problem: &Value, line: &str) -> [String; 3] {
    [text(problem, "Code"), text(problem, "Name"), line].map(String::from)
}

fn remedies(problem: &Value) -> Vec<String> {
    commands(text(problem, "Remedy")).into_iter().filter(|line| is_usable(line)).collect()
}

/// The quoted commands in a message that change something, without `swarmctl`.
fn commands(message: &str) -> Vec<String> {
    let quoted = message.split(['`', '"']).filter_map(|part| part.strip_prefix("swarmctl "));
    let changes = |line: &&str| !line.split(' ').take(3).any(|word| READING.contains(&word));
    quoted.filter(changes).map(String::from).collect()
}

/// Returns false if the reader must fill something in, or if the command is only for a node that is gone for good.
fn is_usable(line: &str) -> bool {
    let is_placeholder = |word: &str| word.starts_with('<') || word.chars().all(|it| it.is_ascii_uppercase());
    let lacks_settings = line.starts_with("volume update") && !line.contains("--");
    !line.split_whitespace().any(is_placeholder) && !lacks_settings && !line.starts_with("node rm")
}
