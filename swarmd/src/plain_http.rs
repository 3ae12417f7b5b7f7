//! Serves read-only pages without TLS or a login. Anybody can connect, so connections are limited in number, size and time.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const MAX_CONNECTIONS: usize = 256;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Prometheus gives up after this time by default.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The smallest buffer that hyper accepts, and so the limit of a request.
const MAX_REQUEST_BYTES: usize = 8192;
/// The pause after a connection could not be accepted, for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Cheap to clone.
pub type Page = Response<Full<Bytes>>;
/// Returns the page for a path.
pub type Pages = Arc<dyn Fn(&str) -> BoxFuture<'static, Page> + Send + Sync>;

pub fn page(content_type: &'static str, body: String) -> Page {
    let mut page = Page::new(body.into());
    page.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    page
}

pub fn text(status: StatusCode, line: &str) -> Page {
    let mut page = page("text/plain; charset=utf-8", format!("{line}\n"));
    *page.status_mut() = status;
    page
}

/// Answers until `stop`.
pub async fn serve(listener: TcpListener, pages: Pages, stop: CancellationToken) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
        };
        let Ok((stream, _)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let pages = Arc::clone(&pages);
        let service = service_fn(move |request| answer(request, Arc::clone(&pages)).map(Ok::<_, Infallible>));
        let connection = http1::Builder::new()
            .keep_alive(false)
            .timer(TokioTimer::new())
            .header_read_timeout(REQUEST_TIMEOUT)
            .max_buf_size(MAX_REQUEST_BYTES)
            .serve_connection(TokioIo::new(stream), service);
        connections.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, connection));
    }
}

async fn answer(request: Request<Incoming>, pages: Pages) -> Page {
    // HAProxy asks with OPTIONS unless it is told otherwise.
    if ![Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method()) {
        return text(StatusCode::METHOD_NOT_ALLOWED, "use GET");
    }
    pages(request.uri().path()).await
}
