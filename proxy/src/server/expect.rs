//! Lets the task decide whether a client with `Expect: 100-continue` sends its body (RFC 9110, section 10.1.1).
//!
//! hyper tells the client to continue when the body is first read. So the body waits for the task's 100.

use std::pin::Pin;
use std::time::Duration;

use http::header::{CONNECTION, EXPECT};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Body;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const CONTINUE: &str = "100-continue";

/// Some tasks ignore the header, and just wait for the body. curl waits equally long for them.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Completes when the body may be read.
pub type Permission = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

pub struct Expectation {
    /// Cancelled when the body no longer has to wait.
    hold: CancellationToken,
}

impl Expectation {
    /// hyper has interim responses only in HTTP/1.1.
    pub fn of(head: &Parts, body: &impl Body) -> Option<Self> {
        if body.is_end_stream() || head.version != Version::HTTP_11 {
            return None;
        }

        let expected = head.headers.get(EXPECT)?.as_bytes();
        expected.eq_ignore_ascii_case(CONTINUE.as_bytes()).then(|| Self { hold: CancellationToken::new() })
    }

    /// Adds the expectation to the request for the task.
    pub fn forward(&self, head: &mut Parts) {
        let hold = self.hold.clone();
        let mut carrier = Request::new(());
        hyper::ext::on_informational(&mut carrier, move |response| {
            if response.status() == StatusCode::CONTINUE {
                hold.cancel();
            }
        });

        head.extensions.extend(std::mem::take(carrier.extensions_mut()));
        head.headers.insert(EXPECT, HeaderValue::from_static(CONTINUE));
    }

    /// Its timeout starts with the first poll, when the head has gone to a task.
    pub fn permission(&self) -> Permission {
        let hold = self.hold.clone();
        Box::pin(async move {
            let _ = timeout(CONTINUE_TIMEOUT, hold.cancelled()).await;
            hold.cancel();
        })
    }

    /// Handles a final response, which may have come instead of the 100.
    pub fn conclude<B>(&self, response: &mut Response<B>) {
        if self.hold.is_cancelled() {
            return;
        }

        // Nobody knows whether the client's next bytes are this body or another request.
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        if response.status().is_success() {
            self.hold.cancel();
        }
    }
}
