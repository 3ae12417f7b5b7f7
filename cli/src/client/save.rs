//! Saves changes of objects that something else may change at the same time.
//!
//! A change is based on the version of the object that was read, and managers refuse it if there is a newer one. The
//! managers write some objects themselves, for example when an update of a service goes on, so this is no reason to
//! bother the user: the object is read again and changed again.

use std::time::Duration;

use anyhow::Result;
use tonic::{Code, Response, Status};

use super::Answer as _;

const MAX_ATTEMPTS: u32 = 10;
/// Time before the next attempt, for each that has failed. The manager on this machine may not have the newer version
/// yet.
const PAUSE: Duration = Duration::from_millis(20);

/// Runs `attempt`, which reads an object, changes it and saves it, until the managers accept the change. Its inner
/// result is the answer of the managers; an error before that is final.
pub async fn save<A>(mut attempt: impl AsyncFnMut() -> Result<Result<Response<A>, Status>>) -> Result<A> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match Box::pin(attempt()).await? {
            Err(status) if status.code() == Code::Aborted && attempts < MAX_ATTEMPTS => {
                tokio::time::sleep(PAUSE * attempts).await;
            }
            answer => return answer.answer(),
        }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    /// A service that the managers change `others` times while it is read and saved. Returns the number of attempts.
    async fn change_beside(others: u32) -> Result<u32> {
        let mut version = 0;
        let attempts = save(async || {
            let read = version;
            version += u32::from(version < others);
            Ok(if read == version {
                Ok(Response::new(read + 1))
            } else {
                Err(Status::aborted("out of sequence"))
            })
        });
        attempts.await
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_is_repeated_on_the_newest_version() {
        assert_eq!(change_beside(0).await.unwrap(), 1);
        assert_eq!(change_beside(3).await.unwrap(), 4);
        assert_eq!(change_beside(1000).await.unwrap_err().to_string(), "out of sequence");
    }

    #[tokio::test]
    async fn other_errors_are_final() {
        let mut attempts = 0;
        let refused = save(async || {
            attempts += 1;
            Ok(Err::<Response<()>, _>(Status::invalid_argument("no")))
        });
        assert_eq!(refused.await.unwrap_err().to_string(), "no");
        let missing = save::<()>(async || {
            attempts += 1;
            bail!("no such service")
        });
        assert_eq!(missing.await.unwrap_err().to_string(), "no such service");
        assert_eq!(attempts, 2);
    }
}
