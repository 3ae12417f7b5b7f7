//! Sends requests that create or remove something, and repeats them safely if no answer comes.
//!
//! Each request has a random id, so that the managers execute it once however often it is sent. It is
//! repeated only if its outcome is unknown: the connection to the daemon broke, or the managers did not
//! answer in time, for example because they were electing a leader. An error that says that the request was
//! refused is final.

use std::time::{Duration, Instant};

use anyhow::Result;
use proto::consistency::REQUEST_ID;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Request, Response, Status};

use super::Answer as _;

/// Time after which a request is not repeated any more. Restarts of the daemon and elections normally take
/// less.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Sends `message` with `call` until its outcome is known.
pub async fn send<M: Clone, A>(
    message: M,
    mut call: impl AsyncFnMut(Request<M>) -> Result<Response<A>, Status>,
) -> Result<A> {
    let id = format!("{:032x}", rand::random::<u128>());
    let id = MetadataValue::<Ascii>::try_from(id)?;
    let start = Instant::now();
    loop {
        let mut request = Request::new(message.clone());
        request.metadata_mut().insert(REQUEST_ID, id.clone());
        match Box::pin(call(request)).await {
            Err(status) if has_unknown_outcome(&status) && start.elapsed() < RETRY_TIMEOUT => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            answer => return answer.answer(),
        }
    }
}

/// Sends the removal of an object, which `message` names by its id, until its outcome is known.
pub async fn remove<M: Clone, A>(
    message: M,
    call: impl AsyncFnMut(Request<M>) -> Result<Response<A>, Status>,
) -> Result<()> {
    remove_with_answer(message, call).await.map(drop)
}

/// Like [`remove`]. Returns `None` if the answer was lost.
pub async fn remove_with_answer<M: Clone, A>(
    message: M,
    mut call: impl AsyncFnMut(Request<M>) -> Result<Response<A>, Status>,
) -> Result<Option<A>> {
    let mut is_repeated = false;
    let attempt = async |request: Request<M>| {
        let may_be_gone = std::mem::replace(&mut is_repeated, true);
        match call(request).await {
            Err(status) if may_be_gone && status.code() == Code::NotFound => Ok(Response::new(None)),
            answer => answer.map(|response| response.map(Some)),
        }
    };
    send(message, attempt).await
}

/// Returns whether the request may have been executed although it failed. The status has a source if the
/// connection broke. A manager answers `DeadlineExceeded` if it does not know the outcome itself.
fn has_unknown_outcome(status: &Status) -> bool {
    std::error::Error::source(status).is_some() || status.code() == Code::DeadlineExceeded
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_repeated_removal_succeeds_if_the_first_one_was_made() {
        for (codes, succeeds) in
            [(&[Code::DeadlineExceeded, Code::NotFound][..], true), (&[Code::NotFound], false)]
        {
            let mut codes = codes.iter();
            let call =
                async |_: Request<()>| Err::<Response<()>, _>(Status::new(*codes.next().unwrap(), "refused"));
            assert_eq!(remove((), call).await.is_ok(), succeeds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_with_unknown_outcome_is_repeated_with_the_same_id() {
        let (mut ids, mut sent) = (BTreeSet::new(), 0);
        let answer = send((), async |request: Request<()>| {
            ids.insert(request.metadata().get(REQUEST_ID).unwrap().to_str().unwrap().to_owned());
            sent += 1;
            match sent {
                1 => Err(Status::from_error(Box::new(std::io::Error::other("broken pipe")))),
                2 => Err(Status::deadline_exceeded("no answer within 10 s")),
                _ => Ok(Response::new(7)),
            }
        });
        assert_eq!(answer.await.unwrap(), 7);
        assert!(sent == 3 && ids.len() == 1 && ids.first().unwrap().len() == 32, "{sent}: {ids:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_final() {
        let mut sent = 0;
        let refused = send((), async |_: Request<()>| {
            sent += 1;
            Err::<Response<()>, _>(Status::unavailable("no leader within 10 s"))
        });
        assert_eq!(refused.await.unwrap_err().to_string(), "no leader within 10 s");
        assert_eq!(sent, 1);
    }
}
