//! Sends logs to the browser: as HTML with one element on each line, or as a text file.

pub mod colours;
mod line;
mod subscription;

use std::collections::VecDeque;
use std::convert::Infallible;

use futures_util::{Stream, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame};
use maud::html;

use self::line::Line;
use self::subscription::{Extent, Subscription};
use crate::address::Address;
use crate::api::{Api, Result};
use crate::log_view::LogView;
use crate::parts::{number, sentence};
use crate::response::{self, Response, TEXT};
use crate::visit::Visit;

/// The past lines that a live view shows, and the lines that it searches.
const SHOWN_LINES: usize = 500;
const SEARCHED_LINES: usize = 20_000;
/// The same for a time range.
const SHOWN_LINES_OF_RANGE: usize = 1500;
const SEARCHED_LINES_OF_RANGE: u64 = 200_000;
/// The lines of a range wait in the manager's memory, and a download waits in the browser's.
const MAX_RANGE_BYTES: usize = 2 << 20;
const MAX_DOWNLOAD_BYTES: usize = 64 << 20;

pub async fn open(api: Api, address: Address) -> Result<Response> {
    let visit = Visit::new(api, address.clone()).await?;
    let view = LogView::parse(&address)?;
    if !view.is_live() {
        let subscription = Subscription::open(visit, view, Extent::Range).await?;
        return Ok(response::ok(TEXT, range(subscription).await));
    }

    let past_lines = if view.search.is_empty() { SHOWN_LINES } else { SEARCHED_LINES };
    let mut subscription = Subscription::open(visit, view, Extent::Live { past_lines }).await?;
    Ok(streamed(async_stream::stream! {
        if subscription.omits_tasks {
            yield remark("these are only some of the tasks. The page of a service links to each one.");
        }
        while let Some(batch) = subscription.next().await {
            yield match batch {
                Ok(lines) => lines.iter().map(Line::html).collect(),
                Err(error) => remark(error.message()),
            };
        }
    }))
}

/// If lines are missing, the file's last line says so.
pub async fn download(api: Api, address: Address) -> Result<Response> {
    let visit = Visit::new(api, address.clone()).await?;
    let mut subscription = Subscription::open(visit, LogView::parse(&address)?, Extent::Range).await?;

    Ok(streamed(async_stream::stream! {
        let mut bytes = 0;
        while let Some(batch) = subscription.next().await {
            if bytes >= MAX_DOWNLOAD_BYTES {
                let limit = MAX_DOWNLOAD_BYTES >> 20;
                yield format!("A download ends after {limit} MiB. Choose a later range, or use swarmctl.\n");
                break;
            }

            let text: String = match batch {
                Ok(lines) => lines.iter().map(Line::text).collect(),
                Err(error) => sentence(error.message()) + "\n",
            };
            bytes += text.len();
            yield text;
        }
    }))
}

/// Returns the last lines, which lead up to an incident. Nodes cannot select them, because `tail` counts from the end
/// of the whole log.
async fn range(mut subscription: Subscription) -> String {
    let mut last = LastLines::default();
    let end = loop {
        match subscription.next().await {
            Some(Ok(_)) if subscription.read_lines > SEARCHED_LINES_OF_RANGE => {
                break "This range has too many lines, so the view stops here. Choose a later start.".into();
            }
            Some(Ok(lines)) => lines.iter().for_each(|line| last.push(line.html())),
            Some(Err(error)) => break sentence(error.message()),
            None if last.lines.is_empty() => break "No line matches in this time range".into(),
            None => break "End of the time range".into(),
        }
    };

    if last.dropped > 0 {
        last.lines.push_front(remark(&format!("the download has {} earlier lines", number(last.dropped))));
    }
    last.lines.push_back(html! { p.muted data-end { (end) } "\n" }.into_string());
    last.lines.into_iter().collect()
}

#[derive(Default)]
struct LastLines {
    lines: VecDeque<String>,
    bytes: usize,
    dropped: u64,
}

impl LastLines {
    fn push(&mut self, line: String) {
        while (self.lines.len() >= SHOWN_LINES_OF_RANGE || self.bytes > MAX_RANGE_BYTES)
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len();
            self.dropped += 1;
        }
        self.bytes += line.len();
        self.lines.push_back(line);
    }
}

fn streamed(texts: impl Stream<Item = String> + Send + 'static) -> Response {
    let frames = texts.map(|text| Ok::<_, Infallible>(Frame::data(Bytes::from(text))));
    response::with_body(TEXT, StreamBody::new(frames).boxed_unsync())
}

fn remark(message: &str) -> String {
    html! { p.muted { (sentence(message)) } "\n" }.into_string()
}
