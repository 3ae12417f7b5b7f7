//! `status`: shows the managers' list of problems with those that the node sees by itself, and fails unless it is empty.

use anyhow::{Result, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use proto::local::GetStatusRequest;
use proto::stats::{Count, Overview, Problem, ProblemCode, Query};
use serde_json::{Value, json};

use crate::client::{Answer as _, Client};
use crate::exit;
use crate::output::format::TextFormat;

#[derive(Debug, Args)]
pub struct Status {
    /// Show only the problems of this stack
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    stack: Option<String>,
    #[command(flatten)]
    format: TextFormat,
}

impl Status {
    pub async fn run(self, client: &Client) -> Result<()> {
        let query = Query { stack: self.stack.clone().unwrap_or_default(), ..Query::default() };
        let of_managers = client.summaries().get_overview(query).await.answer();
        // A daemon of an earlier release, or one on another machine, has no status of its own.
        let own = client.node().get_status(GetStatusRequest {}).await.answer().unwrap_or_default();

        let overview = match of_managers {
            Ok(mut overview) => {
                // The managers' list has the lost quorum already.
                let has_no_leader = overview.problems.iter().any(|it| it.code() == ProblemCode::NoLeader);
                let is_new = |problem: &Problem| !(has_no_leader && problem.code() == ProblemCode::NoManager);
                overview
                    .problems
                    .extend(own.problems.into_iter().filter(|it| self.stack.is_none() && is_new(it)));
                overview
            }
            // One node cannot say that all is well.
            Err(error) if own.problems.is_empty() => return Err(error),
            Err(_) => Overview { tasks: own.tasks, problems: own.problems, ..Overview::default() },
        };

        // A mistyped name must not look like a healthy stack.
        if let Some(stack) = &self.stack {
            let exists = overview.services.unwrap_or_default().total > 0 || !overview.problems.is_empty();
            ensure!(exists, "stack {stack} has no services; see \"swarmctl stack ls\"");
        }

        self.format.print(&lines(&overview), &object(&overview))?;
        exit::with_code(i64::from(!overview.problems.is_empty()))
    }
}

/// Each count that the answer has, with its title and the word for the healthy ones.
fn counts(overview: &Overview) -> impl Iterator<Item = (&'static str, &'static str, Count)> {
    let all = [
        ("Managers", "reachable", overview.managers),
        ("Nodes", "ready", overview.nodes),
        ("Services", "healthy", overview.services),
        ("Tasks", "running", overview.tasks),
    ];
    all.into_iter().filter_map(|(title, word, count)| Some((title, word, count?)))
}

fn lines(overview: &Overview) -> Vec<String> {
    let mut lines = Vec::new();
    for (title, word, Count { healthy, total }) in counts(overview) {
        lines.push(format!("{title:<9} {healthy}/{total} {word}"));
    }
    lines.push(String::new());

    for problem in &overview.problems {
        lines.push(format!("{:<9} {}", problem.severity().name().to_uppercase(), problem.headline()));
        lines.push(format!("  Cause:  {}", problem.cause()));
        lines.push(format!("  Remedy: {}", problem.remedy()));
        lines.push(String::new());
    }

    lines.extend(notes(overview).map(|note| format!("Note: {note}")));
    lines.push(match overview.problems.len() {
        0 => "All is well.".into(),
        1 => "1 problem needs attention.".into(),
        count => format!("{count} problems need attention."),
    });
    lines
}

fn notes(overview: &Overview) -> impl Iterator<Item = String> {
    overview.notes.iter().map(|note| note.replace('`', "\""))
}

fn object(overview: &Overview) -> Value {
    let problems =
        Value::from_iter(overview.problems.iter().map(|problem| Value::from_iter(problem.fields())));
    let mut object = json!({ "Healthy": overview.problems.is_empty(), "Problems": problems });
    object["Notes"] = notes(overview).collect();
    for (title, _, Count { healthy, total }) in counts(overview) {
        object[title] = json!({ "Healthy": healthy, "Total": total });
    }
    object
}
