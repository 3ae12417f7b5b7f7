//! Streams the output of a service as HTML, with one element on each line.

use std::collections::HashMap;
use std::convert::Infallible;
use std::time::Duration;

use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame};
use maud::{Markup, html};
use proto::printable;
use proto::stats::Query;
use proto::wire::{LogMessage, LogSelector, LogStream, LogSubscriptionOptions, SubscribeLogsRequest};

use crate::address::Address;
use crate::api::{Api, Result};
use crate::parts::sentence;
use crate::response::{self, Response, TEXT};
use crate::visit::Visit;

/// Of a larger service only so many tasks are followed.
const MAX_TASKS: u32 = 100;
/// The past lines that are shown, and those that are searched, of all tasks together.
const SHOWN_LINES: usize = 500;
const SEARCHED_LINES: usize = 20_000;
/// Limits a stream to 20,000 lines a second, so that a search in a flood of output cannot keep the manager busy.
const TIME_PER_LINE: Duration = Duration::from_micros(50);
const SHORT_ID_DIGITS: usize = 8;

pub async fn open(api: Api, address: Address) -> Result<Response> {
    let visit = Visit::new(api, address).await?;
    let service = visit.service(visit.address.get("service")).await?.id;
    let (task, search) = (visit.address.get("task"), visit.address.get("q").to_lowercase());
    let (mut names, total) = task_names(&visit, &service).await?;
    let is_partial = task.is_empty() && total > MAX_TASKS;
    let (selector, tasks) = match task {
        "" if is_partial => {
            (LogSelector { task_ids: names.keys().cloned().collect(), ..Default::default() }, names.len())
        }
        "" => (LogSelector { service_ids: vec![service.clone()], ..Default::default() }, names.len()),
        task => (LogSelector { task_ids: vec![task.into()], ..Default::default() }, 1),
    };
    let lines = if search.is_empty() { SHOWN_LINES } else { SEARCHED_LINES } / tasks.max(1);
    let options = LogSubscriptionOptions {
        follow: true,
        tail: -1 - lines as i64,
        can_resubscribe: true,
        ..Default::default()
    };
    let request = SubscribeLogsRequest { selector: Some(selector), options: Some(options) };
    let mut batches = swarm_client::logs::subscribe(visit.api.transport(), request).await?;

    let frame = |lines: Markup| Ok::<_, Infallible>(Frame::data(Bytes::from(lines.into_string())));
    let frames = async_stream::stream! {
        if is_partial {
            yield frame(remark(&format!("these are {MAX_TASKS} of its {total} tasks. The page of the service links to each one.")));
        }
        while let Some(batch) = batches.message().await.transpose() {
            let messages = match batch {
                Ok(batch) => batch.messages,
                Err(error) => {
                    yield frame(remark(error.message()));
                    break;
                }
            };
            if let Some(new) = messages.iter().map(task_of).find(|task| !names.contains_key(*task)) {
                names.insert(new.into(), new.chars().take(SHORT_ID_DIGITS).collect());
                names.extend(task_names(&visit, &service).await.unwrap_or_default().0);
            }
            yield frame(html! { @for message in &messages { (line(message, &names, &search)) } });
            tokio::time::sleep(TIME_PER_LINE * messages.len() as u32).await;
        }
    };
    Ok(response::with_body(TEXT, StreamBody::new(frames).boxed_unsync()))
}

/// By id, and the number of all tasks.
async fn task_names(visit: &Visit, service: &str) -> Result<(HashMap<String, String>, u32)> {
    let list = visit
        .api
        .summaries()
        .list_tasks(Query { limit: MAX_TASKS, ..visit.only(service) })
        .await?
        .into_inner();
    Ok((list.tasks.into_iter().map(|task| (task.id, task.name)).collect(), list.total))
}

fn task_of(message: &LogMessage) -> &str {
    message.context.as_ref().map_or("", |context| &context.task_id)
}

/// It is empty unless the line contains `search`, which is in lower case.
fn line(message: &LogMessage, names: &HashMap<String, String>, search: &str) -> Markup {
    let (text, task) = (String::from_utf8_lossy(&message.data), task_of(message));
    html! {
        @if text.to_lowercase().contains(search) {
            p.stderr[message.stream() == LogStream::Stderr] {
                time datetime=(message.timestamp.unwrap_or_default()) {}
                b { (printable::line(names.get(task).map_or(task, String::as_str))) }
                span { (printable::line(text.trim_end_matches(['\n', '\r']))) }
            }
            "\n"
        }
    }
}

fn remark(message: &str) -> Markup {
    html! { p.muted { (sentence(message)) } "\n" }
}
