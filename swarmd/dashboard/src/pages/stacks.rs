//! The list of stacks.

use maud::Markup;
use proto::stats::StackSummary;

use super::{Page, services};
use crate::api::Result;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{count, link, state};
use crate::visit::Visit;

pub async fn list(visit: &Visit) -> Result<Page> {
    let list = visit.api.summaries().list_stacks(visit.query(ROWS)).await?.into_inner();
    let table =
        table(["Stack", "State", "Healthy services", "Tasks", "CPUs", "Memory"], list.stacks.iter().map(row));
    let body = paged(
        visit,
        ROWS,
        list.total,
        &table,
        ("No stacks yet", "Deploy a Compose project with `swarmctl stack deploy`."),
    );
    Ok(Page { title: "Stacks".into(), tools: search(visit, "Search stacks"), body })
}

fn row(stack: &StackSummary) -> [Markup; 6] {
    let [cpus, memory] = services::usage(stack.usage);
    [
        link("stacks", &stack.name, &stack.name),
        state(stack.condition.as_ref()),
        count(stack.services),
        count(stack.tasks),
        cpus,
        memory,
    ]
}
