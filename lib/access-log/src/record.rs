//! One request, as a line of JSON and as a line for people.

use std::fmt;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

const SHORT_ID_DIGITS: usize = 12;

/// Users rely on the names of the fields, which `docs/guides/route-traffic.md` explains.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The arrival of the request, in RFC 3339.
    pub time: String,
    pub client: String,
    /// The user whom a login has named, even with a wrong password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    pub method: String,
    pub host: String,
    pub path: String,
    pub user_agent: Option<String>,
    /// The host name and the path of the route. A proxy of 0.3 writes neither this nor `service_id`.
    #[serde(default)]
    pub route: String,
    pub service: String,
    #[serde(default)]
    pub service_id: String,
    pub status: u16,
    /// The size of the response's body.
    pub bytes: u64,
    pub duration_ms: f64,
    /// The task that has answered.
    pub task: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_task: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Why the proxy has turned the client away.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

impl Record {
    pub fn from_line(line: &[u8]) -> Option<Self> {
        serde_json::from_slice(line).ok()
    }

    /// The result ends with a line break.
    pub fn to_line(&self) -> String {
        serde_json::to_string(self).expect("a record contains only texts and numbers") + "\n"
    }

    /// The end of the response. The log is in this order.
    pub fn ended_at(&self) -> Option<SystemTime> {
        let duration = Duration::try_from_secs_f64(self.duration_ms / 1000.0).ok()?;
        humantime::parse_rfc3339(&self.time).ok()?.checked_add(duration)
    }

    pub const fn is_error(&self) -> bool {
        self.status >= 500
    }
}

/// The text comes from strangers, and is not escaped yet.
impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { status, method, host, path, duration_ms, bytes, client, service, .. } = self;
        write!(f, "{status} {method} {host}{path} {duration_ms:.1}ms {bytes}B from {client} to {service}")?;

        if let Some(task) = self.failed_task.as_ref().or(self.task.as_ref()) {
            write!(f, " (task {task:.SHORT_ID_DIGITS$})")?;
        }
        if let Some(user) = &self.user {
            write!(f, " as {user}")?;
        }
        if let Some(refusal) = &self.refusal {
            write!(f, ": refused ({refusal})")?;
        }
        self.cause.iter().chain(&self.error).try_for_each(|detail| write!(f, ": {detail}"))
    }
}
