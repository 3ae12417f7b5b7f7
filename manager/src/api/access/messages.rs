//! Reads and rewrites the messages in the body of a gRPC call.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use http_body_util::BodyExt as _;
use prost::bytes::{BufMut as _, Bytes, BytesMut};
use tonic::Status;

/// A spec may have 1 MiB, and a report about many tasks more.
pub const MAX_BYTES: usize = 8 << 20;
/// gRPC puts a flag and the length before each message.
const PREFIX_BYTES: usize = 5;

/// Returns the request unchanged, and its message.
pub(super) async fn peek(request: Request) -> Result<(Request, Bytes), Status> {
    let (head, body) = request.into_parts();
    let too_large =
        |_| Status::out_of_range(format!("the request is cut off, or has more than {MAX_BYTES} bytes"));
    let bytes = to_bytes(body, PREFIX_BYTES + MAX_BYTES).await.map_err(too_large)?;
    if end_of_message(&bytes) != Some(bytes.len()) {
        return Err(Status::internal("the request must have exactly one uncompressed message"));
    }
    let message = bytes.slice(PREFIX_BYTES..);
    Ok((Request::from_parts(head, bytes.into()), message))
}

/// Rewrites each message of an answer. A message that cannot be rewritten is dropped.
pub(super) fn map(body: Body, rewrite: impl Fn(Bytes) -> Option<Bytes> + Send + 'static) -> Body {
    let mut unread = BytesMut::new();
    Body::new(body.map_frame(move |frame| {
        frame.map_data(|data| {
            unread.put(data);
            let mut rewritten = BytesMut::new();
            while let Some(end) = end_of_message(&unread) {
                let Some(message) = rewrite(unread.split_to(end).freeze().slice(PREFIX_BYTES..)) else {
                    continue;
                };
                put_message(&mut rewritten, message);
            }
            rewritten.freeze()
        })
    }))
}

/// Gives a request another message.
pub(super) fn replace(request: &mut Request, message: Bytes) {
    let mut body = BytesMut::new();
    put_message(&mut body, message);
    *request.body_mut() = body.freeze().into();
}

fn put_message(body: &mut BytesMut, message: Bytes) {
    body.put_u8(0);
    body.put_u32(message.len() as u32);
    body.put(message);
}

/// `None` if the first message is incomplete or compressed.
fn end_of_message(bytes: &[u8]) -> Option<usize> {
    let [0, length @ ..] = *bytes.first_chunk::<PREFIX_BYTES>()? else { return None };
    let end = PREFIX_BYTES + u32::from_be_bytes(length) as usize;
    (end <= bytes.len()).then_some(end)
}
