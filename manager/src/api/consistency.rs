//! Read consistency: brings the store up to date before a call that requests a linearizable read, and marks answers
//! that may be stale.
//!
//! This step runs after the access table, so only permitted calls cause a round of messages between the managers.
//!
//! Invariant: if an answer has no mark, its manager was in contact with a leader, or led a majority.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http::HeaderValue;
use proto::consistency::{ASKED, LINEARIZABLE, LOCAL, NO_QUORUM, STALE};
use raft_store::Store;
use tonic::Status;

use crate::error::Error;

pub async fn serve(store: &Store, request: Request, next: Next) -> Result<Response, Status> {
    prepare(store, request.headers().get(ASKED)).await?;
    let mut response = next.run(request).await;
    if store.leadership().borrow().leader.is_none() {
        response.headers_mut().insert(STALE, HeaderValue::from_static(NO_QUORUM));
    }
    Ok(response)
}

/// Waits until the store may answer with the requested consistency.
async fn prepare(store: &Store, consistency: Option<&HeaderValue>) -> Result<(), Status> {
    let consistency = consistency.map_or(LOCAL.as_bytes(), HeaderValue::as_bytes);
    if consistency == LOCAL.as_bytes() {
        return Ok(());
    }
    if consistency != LINEARIZABLE.as_bytes() {
        let value = String::from_utf8_lossy(consistency).into_owned();
        return Err(Error::invalid(ASKED, value, format!("{LOCAL} or {LINEARIZABLE} is needed")).into());
    }
    store.linearize().await.map_err(|error| Status::unavailable(error.to_string()))
}
