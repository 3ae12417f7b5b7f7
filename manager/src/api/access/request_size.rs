//! Counts the values of a request before it is decoded.
//!
//! An empty message takes two bytes on the wire and hundreds in memory, so a limit on bytes alone lets one request take
//! gigabytes. The count needs no schema: it takes each field with a length for a message, as far as it can be read as one. Text
//! seldom can, so it adds little.

use axum::extract::Request;
use tonic::Status;

use super::messages;
use crate::error::Error;

/// The most strings, messages and entries of maps in a request.
const MAX_VALUES: usize = 200_000;
/// The services that accept large requests.
const SERVICES: [&str; 2] = ["/docker.swarmkit.v1.Control/", "/docker.swarmkit.v1.Dispatcher/"];
/// The ends of the names of the calls that cannot be counted: a file's bytes may look like any number of values, and a stream
/// does not end. Their requests have no lists.
const UNCOUNTED: [&str; 3] = ["Secret", "Config", "StreamHeartbeats"];

/// Returns the request unchanged, unless it is too large.
pub async fn check(request: Request) -> Result<Request, Status> {
    let path = request.uri().path();
    if !SERVICES.iter().any(|name| path.starts_with(name))
        || UNCOUNTED.iter().any(|name| path.ends_with(name))
    {
        return Ok(request);
    }
    let (request, message) = messages::peek(request).await?;
    if count_values(&message) > MAX_VALUES {
        let reason = format!("it has more than {MAX_VALUES} values: shorten its lists");
        return Err(Error::Refused { field: "request".into(), reason }.into());
    }
    Ok(request)
}

/// Counts the fields with a length, at all depths. It stops above the limit.
pub(crate) fn count_values(message: &[u8]) -> usize {
    let (mut count, mut unread) = (0, vec![message]);
    while let Some(message) = unread.last_mut().filter(|_| count <= MAX_VALUES) {
        match next_value(message) {
            Some(value) => {
                count += 1;
                unread.push(value);
            }
            None => drop(unread.pop()),
        }
    }
    count
}

/// Skips to the next field with a length, and returns its contents. `None` at the end, and at bytes that are no field.
fn next_value<'a>(message: &mut &'a [u8]) -> Option<&'a [u8]> {
    let varint = |message: &mut &[u8]| prost::decode_length_delimiter(message).ok();
    loop {
        // The wire types: https://protobuf.dev/programming-guides/encoding/#structure
        let skipped = match varint(message)? & 7 {
            0 => varint(message).map(|_| 0)?,
            1 => 8,
            2 => return varint(message).and_then(|length| message.split_off(..length)),
            3 | 4 => 0,
            5 => 4,
            _ => return None,
        };
        message.split_off(..skipped)?;
    }
}
