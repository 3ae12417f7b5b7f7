//! Follows one request of a route, counts its response, and decides whether it is logged.
//!
//! Invariant: each server error gets a cause. Without the option `log`, no other response allocates.

use std::net::IpAddr;
use std::time::SystemTime;

use access_log::Record;
use http::header::USER_AGENT;
use http::uri::{Authority, PathAndQuery};
use http::{Method, Request, StatusCode};
use proto::printable::abridged_to;
use proto::with_causes;
use tokio::time::Instant;

use super::access_log::{AccessLog, Entry};
use super::delivery::Unanswered;
use super::error::{Cause, Error};
use super::meter::Failure;
use super::refusal::Refusal;
use super::target::Target;

const MAX_FIELD_BYTES: usize = 500;

/// nginx's status for a client that has not waited for the response.
const CLIENT_CLOSED: u16 = 499;

pub struct Observation<'a> {
    log: &'a AccessLog,
    target: &'a Target,
    client: IpAddr,
    method: Method,
    authority: Authority,
    path: Option<PathAndQuery>,
    start: Instant,
    /// The request is counted with this status when the observation is dropped.
    status: u16,
    /// With the option `log`, the entry exists from the start, so that an abandoned request is logged too.
    entry: Option<Box<Entry>>,
    explanation: Option<Box<Explanation>>,
}

/// Says why the proxy answers instead of a task.
struct Explanation {
    failure: Failure,
    error: Option<String>,
}

impl<'a> Observation<'a> {
    pub fn begin<B>(
        log: &'a AccessLog,
        target: &'a Target,
        client: IpAddr,
        authority: &Authority,
        request: &Request<B>,
    ) -> Self {
        let mut observation = Self {
            log,
            target,
            client,
            method: request.method().clone(),
            authority: authority.clone(),
            path: request.uri().path_and_query().cloned(),
            start: Instant::now(),
            status: CLIENT_CLOSED,
            entry: None,
            explanation: None,
        };

        if target.route.is_logged {
            let user_agent = request.headers().get(USER_AGENT).and_then(|value| value.to_str().ok());
            observation.entry = Some(observation.new_entry(user_agent));
        }
        observation
    }

    /// Only the requests that are meant for a task count for autoscaling.
    pub fn forwarding(&self) {
        self.target.meter.count_forwarded();
    }

    pub fn unanswered(&mut self, unanswered: &Unanswered) {
        match unanswered {
            Unanswered::Failed(failure) => self.failed(&failure.error, Some(&failure.backend.task)),
            Unanswered::Refused(refusal) => self.refused(*refusal),
        }
    }

    pub fn failed(&mut self, error: &Error, task: Option<&str>) {
        let failure = Failure::new(error.cause(), task);
        self.explanation = Some(Box::new(Explanation { failure, error: Some(with_causes(error)) }));
    }

    pub fn in_maintenance(&mut self) {
        self.explanation = Some(Explanation::new(Cause::Maintenance, None));
    }

    /// `task` has sent the response. The caller keeps the entry until the body has ended.
    pub fn finish(mut self, status: StatusCode, task: Option<&str>) -> Option<Box<Entry>> {
        self.status = status.as_u16();
        if status >= StatusCode::INTERNAL_SERVER_ERROR {
            self.record_error(task);
        }

        let mut entry = self.entry.take()?;
        entry.record.status = self.status;
        entry.record.task = task.map(String::from);
        Some(entry)
    }

    pub fn refused(&mut self, refusal: Refusal) {
        let cause = match refusal {
            Refusal::NoTask => Cause::NoTask,
            Refusal::SlowTask => Cause::Timeout,
            Refusal::NoCertificate => Cause::Certificate,
            _ => return self.name_refusal(refusal.label()),
        };
        self.explanation = Some(Explanation::new(cause, None));
    }

    pub fn name_refusal(&mut self, label: &str) {
        if let Some(entry) = &mut self.entry {
            entry.record.refusal = Some(label.into());
        }
    }

    /// `user` is called only if the request is logged.
    pub fn name_user(&mut self, user: impl FnOnce() -> Option<String>) {
        if let Some(entry) = &mut self.entry
            && let Some(user) = user()
        {
            entry.record.user = Some(short(&user));
        }
    }

    fn record_error(&mut self, task: Option<&str>) {
        let explanation =
            self.explanation.take().unwrap_or_else(|| Explanation::new(Cause::Application, task));
        let Explanation { failure, error } = *explanation;

        if failure.cause != Cause::Maintenance {
            self.target.meter.count_error(failure.clone());
            if self.entry.is_none() && self.target.meter.claim_line() {
                self.entry = Some(self.new_entry(None));
            }
        }

        if let Some(entry) = &mut self.entry {
            entry.record.cause = Some(failure.cause.label().into());
            entry.record.failed_task = failure.task;
            entry.record.error = error.as_deref().map(short);
        }
    }

    /// The query is left out, because it often contains tokens.
    fn new_entry(&self, user_agent: Option<&str>) -> Box<Entry> {
        let arrival = SystemTime::now() - self.start.elapsed();
        let record = Record {
            time: humantime::format_rfc3339_millis(arrival).to_string(),
            client: self.client.to_string(),
            method: short(self.method.as_str()),
            host: short(self.authority.host()),
            path: short(self.path.as_ref().map_or("", PathAndQuery::path)),
            user_agent: user_agent.map(short),
            route: self.target.meter.location.clone(),
            service: self.target.service.name.clone(),
            service_id: self.target.meter.service_id.clone(),
            status: CLIENT_CLOSED,
            ..Record::default()
        };
        self.log.entry(record, self.start)
    }
}

/// Abandoned requests count too. Otherwise a route whose tasks hang would look idle.
impl Drop for Observation<'_> {
    fn drop(&mut self) {
        self.target.meter.count_response(self.status, self.start.elapsed());
    }
}

impl Explanation {
    fn new(cause: Cause, task: Option<&str>) -> Box<Self> {
        Box::new(Self { failure: Failure::new(cause, task), error: None })
    }
}

fn short(text: &str) -> String {
    abridged_to(text, MAX_FIELD_BYTES).into_owned()
}
