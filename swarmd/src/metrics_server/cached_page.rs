//! Builds a page on demand and shares it for a while, which bounds its cost for any number of clients.
//!
//! A client that disconnects does not cancel the build, so it cannot make the work start again.

use std::time::Duration;

use futures_util::future::BoxFuture;
use http::StatusCode;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::plain_http::{Page, text};

const MIN_KEEP: Duration = Duration::from_secs(1);
/// Below the usual scrape intervals, so that a single scraper always gets a new page.
const USUAL_MAX_KEEP: Duration = Duration::from_secs(4);
const MAX_KEEP: Duration = Duration::from_secs(30);

pub(super) struct CachedPage(mpsc::Sender<oneshot::Sender<Page>>);

impl CachedPage {
    /// The future builds the pages, and ends when the handle and its requests are gone.
    pub(super) fn new<F: Future<Output = Page>>(build: impl Fn() -> F) -> (Self, impl Future<Output = ()>) {
        let (sender, mut requests) = mpsc::channel::<oneshot::Sender<Page>>(1);
        let building = async move {
            while let Some(first) = requests.recv().await {
                let start = Instant::now();
                let page = build().await;
                let expiry = Instant::now() + lifetime(start.elapsed());
                // An error means that the client has gone.
                let _ = first.send(page.clone());
                while Instant::now() < expiry
                    && let Ok(Some(request)) = timeout_at(expiry, requests.recv()).await
                {
                    let _ = request.send(page.clone());
                }
            }
        };
        (Self(sender), building)
    }

    pub(super) fn get(&self) -> BoxFuture<'static, Page> {
        let requests = self.0.clone();
        Box::pin(async move {
            let (request, page) = oneshot::channel();
            // An error drops the request, which ends the wait below.
            let _ = requests.send(request).await;
            page.await.unwrap_or_else(|_| text(StatusCode::SERVICE_UNAVAILABLE, "swarmd is stopping"))
        })
    }
}

/// Building pages takes 0.5 % of the time, or up to 5 % if they would otherwise get too old.
fn lifetime(build_time: Duration) -> Duration {
    (200 * build_time).min(USUAL_MAX_KEEP).max(20 * build_time).clamp(MIN_KEEP, MAX_KEEP)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn clients_share_a_page_even_if_the_first_one_leaves() {
        const BUILD_TIME: Duration = Duration::from_millis(200);
        let builds = &Cell::new(0);
        let (page, building) = CachedPage::new(|| async {
            builds.set(builds.get() + 1);
            sleep(BUILD_TIME).await;
            text(StatusCode::OK, "page")
        });
        let clients = async move {
            timeout(BUILD_TIME / 2, page.get()).await.unwrap_err();
            assert!(join_all((0..100).map(|_| page.get())).await.iter().all(|page| page.status() == 200));
            sleep(2 * MIN_KEEP).await;
            page.get().await;
            sleep(MAX_KEEP).await;
            assert_eq!(builds.get(), 1, "a slow page is kept longer, and none is built without a request");
            page.get().await;
            assert_eq!(builds.get(), 2);
        };
        tokio::join!(building, clients);
    }
}
