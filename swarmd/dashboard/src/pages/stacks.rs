//! The list of stacks.

use maud::{Markup, html};
use proto::model::DataKind;
use proto::stats::{Query, StackSummary};

use super::{Page, services};
use crate::actions::controls;
use crate::actions::new_stack::{Action, Subject};
use crate::api::Result;
use crate::data_objects;
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{commit, count, link, state};
use crate::visit::Visit;

const TITLES: [&str; 7] = ["Stack", "State", "Commit", "Healthy services", "Tasks", "CPUs", "Memory"];
const MAX_SECRETS: u32 = 1000;

pub async fn list(visit: &Visit) -> Result<Page> {
    let list = visit.api.summaries().list_stacks(visit.query(ROWS)).await?.into_inner();
    let new_stack = Subject { secrets: secret_names(visit).await? };

    let nothing =
        ("No stacks yet", "Create one here, or deploy a Compose project with `swarmctl stack deploy`.");
    Ok(Page {
        title: "Stacks".into(),
        tools: html! { div.tools { (search(visit, "Search stacks")) (controls::<Action>(visit, &new_stack)) } },
        body: paged(visit, ROWS, list.total, &table(TITLES, list.stacks.iter().map(row)), nothing),
    })
}

async fn secret_names(visit: &Visit) -> Result<Vec<String>> {
    if visit.address.get("action") != "repository" || !visit.is_operator() {
        return Ok(Vec::new());
    }

    let list =
        data_objects::list(&visit.api, DataKind::Secret, Query { limit: MAX_SECRETS, ..visit.scope() })
            .await?;
    Ok(list.objects.into_iter().map(|secret| secret.name).collect())
}

fn row(stack: &StackSummary) -> [Markup; 7] {
    let [cpus, memory] = services::usage(stack.usage);
    let name = html! {
        (link("stacks", &stack.name, &stack.name))
        @match stack.newer_images {
            0 => {}
            1 => small { "1 newer image" },
            count => small { (count) " newer images" },
        }
    };
    [
        name,
        state(stack.condition.as_ref()),
        commit(&stack.commit),
        count(stack.services),
        count(stack.tasks),
        cpus,
        memory,
    ]
}
