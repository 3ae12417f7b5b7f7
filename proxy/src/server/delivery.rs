//! Sends a request to one task after another, until one answers, `retry` gives up or the time is over.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http_body_util::{BodyExt, Either, Full};
use hyper::body::Body;
use tokio::time::{Instant, timeout_at};

use super::backend::{Answer, Backend, TaskFailure};
use super::error::Error;
use super::error_log::ErrorLog;
use super::expect::Expectation;
use super::received::Received;
use super::refusal::Refusal;
use super::retry::{Attempts, Verdict};
use super::service::Service;
use super::target::Target;
use super::transport::Transport;
use super::upload::{Progress, RequestBody, Upload};

/// A body up to this size is kept in memory, so that it can be sent again.
const MAX_BUFFERED_BYTES: u64 = 32 << 10;

pub struct Delivery<'a> {
    pub target: &'a Target,
    pub head: &'a Parts,
    pub transport: &'a Transport,
    pub timeout: Duration,
    /// The session of the task with which the client stays.
    pub session: Option<&'a [u8]>,
    pub expectation: Option<&'a Expectation>,
    pub progress: Arc<Progress>,
    pub errors: &'a ErrorLog,
}

/// The reason why the client gets no response from a task.
pub enum Unanswered {
    Refused(Refusal),
    /// If several tasks have failed, this is the last one.
    Failed(TaskFailure),
}

impl Unanswered {
    /// The answer for the client.
    pub const fn refusal(&self) -> Refusal {
        match self {
            Self::Refused(refusal) => *refusal,
            Self::Failed(TaskFailure { error: Error::Timeout, .. }) => Refusal::SlowTask,
            Self::Failed(_) => Refusal::TaskFailed,
        }
    }
}

impl From<Refusal> for Unanswered {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

pub fn fits_buffer(body: &impl Body) -> bool {
    body.size_hint().upper().is_some_and(|bytes| bytes <= MAX_BUFFERED_BYTES)
}

pub fn report(errors: &ErrorLog, service: &Service, port: u16, failure: &TaskFailure) {
    let task = &failure.backend.task;
    let address = SocketAddr::new(failure.backend.address, port);
    errors.record(format_args!("task {task} of {} at {address}", service.name), &failure.error);
}

impl Delivery<'_> {
    /// All attempts share the timeout, which starts again with each part of the body.
    pub async fn run(&self, body: Received) -> Result<Answer, Unanswered> {
        let deadline = || self.progress.last() + self.timeout;
        let mut awaited = None;

        {
            let mut sending = pin!(self.send_with_retries(body, &mut awaited));
            loop {
                match timeout_at(deadline(), &mut sending).await {
                    Ok(result) => return result,
                    // More of the body has arrived in the meantime.
                    Err(_) if deadline() > Instant::now() => {}
                    Err(_) => break,
                }
            }
        }
        Err(self.timed_out(awaited))
    }

    pub fn report(&self, failure: &TaskFailure) {
        report(self.errors, &self.target.service, self.transport.profile.port, failure);
    }

    fn timed_out(&self, awaited: Option<Arc<Backend>>) -> Unanswered {
        if !self.progress.is_complete() {
            return Refusal::SlowBody.into();
        }
        let Some(backend) = awaited else { return Refusal::SlowTask.into() };

        let failure = TaskFailure { backend, error: Error::Timeout };
        self.report(&failure);
        Unanswered::Failed(failure)
    }

    /// `awaited` receives the task of each attempt.
    async fn send_with_retries(
        &self,
        body: Received,
        awaited: &mut Option<Arc<Backend>>,
    ) -> Result<Answer, Unanswered> {
        let service = &self.target.service;
        let mut body = self.buffer_if_small(body).await?;
        let mut attempts = Attempts::new(&self.head.method, &body, self.transport);

        while let Some(backend) = service.choose(self.session, &mut attempts.failed).await {
            *awaited = Some(backend.clone());
            let error = match backend.send(self.head, body, self.transport, attempts.reuse).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            // The client's body has ended the attempt, so the task is not to blame.
            if let Some(refusal) = self.progress.refusal() {
                return Err(refusal.into());
            }
            self.report(&error.failure);

            body = match attempts.judge(error) {
                Verdict::Retry(body) => body,
                Verdict::GiveUp(failure) => return Err(Unanswered::Failed(failure)),
            };
            service.count_retry();
        }

        match attempts.failed.pop() {
            Some(failure) => Err(Unanswered::Failed(failure)),
            None => Err(Refusal::NoTask.into()),
        }
    }

    async fn buffer_if_small(&self, body: Received) -> Result<RequestBody, Refusal> {
        if body.is_end_stream() {
            return Ok(Either::Left(Full::default()));
        }

        let mut upload = Upload::new(body, self.progress.clone());
        upload.permission = self.expectation.map(Expectation::permission);
        if upload.permission.is_some() || !fits_buffer(&upload) {
            return Ok(Either::Right(upload));
        }

        // The length was declared, so an error means that the client has not sent that much.
        let buffered = upload.collect().await.map_err(|_| Refusal::Framing)?;
        Ok(Either::Left(buffered.to_bytes().into()))
    }
}
