//! Says whether all is well, and if not, what is wrong and what to do.

use maud::{Markup, html};
use proto::stats::history_request::Subject;
use proto::stats::{Count, Overview, Problem, Query, Severity};

use super::Page;
use crate::api::Result;
use crate::parts::list::paged;
use crate::parts::{
    charts, count, empty, icon, link, logs, meter, number, sentence, sites, state, text, tone, with_commands,
};
use crate::visit::Visit;

const PROBLEMS: u32 = 10;
const SITES: u32 = 8;

pub async fn page(visit: &Visit) -> Result<Page> {
    let overview = visit.api.summaries().get_overview(visit.query(PROBLEMS)).await?.into_inner();
    let sites = sites::list(visit, Query { limit: SITES, ..visit.scope() }).await?;
    let charts =
        charts::section(visit, Subject::Stack(String::new()), &[("capacity", overview.capacity)]).await?;
    let body = html! {
        (verdict(visit, &overview))
        div.tiles {
            (tile("Managers reachable", "/nodes", overview.managers))
            (tile("Nodes ready", "/nodes", overview.nodes))
            (tile("Services healthy", "/services", overview.services))
            (tile("Tasks running", "/services", overview.tasks))
        }
        @if overview.services.is_none_or(|services| services.total == 0) {
            (empty("Nothing runs here yet", "Create a stack on the page Stacks, or deploy a Compose project with `swarmctl stack deploy`."))
        }
        (sites)
        (charts)
    };
    Ok(Page { title: "Overview".into(), tools: html! {}, body })
}

fn verdict(visit: &Visit, overview: &Overview) -> Markup {
    let worst = overview
        .problems
        .first()
        .and_then(|it| it.condition.as_ref())
        .map_or(Severity::Warning, |it| it.severity());
    let list = html! { ul.problems { @for one in &overview.problems { (problem(one)) } } };
    html! {
        section.card {
            @match overview.total_problems {
                0 => h2.verdict.healthy { (icon("M5 10.5l3.5 3.5L15 6.5")) "All is well" },
                total => {
                    h2.verdict.(tone(worst)) {
                        (icon("M10 5v6M10 14.5v.5"))
                        @if total == 1 { "1 problem needs attention" } @else { (number(total.into())) " problems need attention" }
                    }
                    (paged(visit, PROBLEMS, total, &list, ("", "")))
                }
            }
        }
    }
}

fn problem(problem: &Problem) -> Markup {
    let Problem { kind, id, name, condition, .. } = problem;
    let object = match kind.as_str() {
        "swarm" | "notification" => html! { strong { (text(name)) } },
        "backup" => html! { a href="/backups" { (text(name)) } },
        "node" => link("nodes", id, name),
        _ => link(&format!("{kind}s"), name, name),
    };

    html! {
        li data-key={ (id) "/" (problem.code().name()) } {
            div { small { (kind) } (object) }
            div { (state(condition.as_ref())) }
            @if let Some(condition) = condition {
                div {
                    p { (sentence(&condition.reason)) }
                    p.muted { (with_commands(&condition.remedy)) }
                    (logs::incident_links(condition))
                }
            }
        }
    }
}

fn tile(title: &str, address: &str, counted: Option<Count>) -> Markup {
    html! {
        @if let Some(Count { healthy, total }) = counted {
            a.card.tile href=(address) {
                span.muted { (title) }
                strong { (count(counted)) }
                (meter(healthy as f32 / total as f32, if healthy < total { Severity::Warning } else { Severity::Healthy }))
            }
        }
    }
}
