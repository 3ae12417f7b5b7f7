//! Records the request at the beginning of a tunnel, if it runs a command in a task, reaches its port, copies files, or deletes something.

use std::iter;
use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use proto::account::audit_entry::Outcome;
use serde_json::Value;
use shell_word::join_without_passwords;

use crate::infra::audit::{Attempt, Audit};
use crate::infra::chunks::Chunks;

/// An exec with a longer request is recorded without its command.
const MAX_REQUEST_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 100;
const PORT_FORWARD: &str = "port-forward";

/// It writes its entry when it is dropped: at the beginning of the answer, or when the tunnel breaks.
pub struct Recording {
    audit: Audit,
    attempt: Attempt,
    request: Vec<u8>,
    status: Option<u16>,
}

impl Recording {
    pub const fn new(audit: Audit, attempt: Attempt) -> Self {
        Self { audit, attempt, request: Vec::new(), status: None }
    }

    /// Returns both directions of the tunnel unchanged.
    pub fn observe(mut self, node: &str, to_node: Chunks, from_node: Chunks) -> (Chunks, Chunks) {
        self.attempt.target = node.into();
        let recording = Arc::new(Mutex::new(Some(self)));
        let answered = Arc::clone(&recording);
        let to_node = to_node.inspect_ok(move |chunk| {
            if let Some(recording) =
                recording.lock().as_mut().filter(|it| it.request.len() < MAX_REQUEST_BYTES)
            {
                recording.request.extend_from_slice(&chunk.data);
            }
        });
        let from_node = from_node.inspect_ok(move |chunk| {
            if let Some(mut recording) = answered.lock().take() {
                let mut answer = httparse::Response::new(&mut []);
                // The status comes before the headers, for which there is no room.
                let _ = answer.parse(&chunk.data);
                recording.status = answer.code;
            }
        });
        (to_node.boxed(), from_node.boxed())
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        let Some(Summary { action, task, detail }) = summarize(&self.request) else { return };
        self.attempt.action = action;
        if let Some(id) = task {
            let view = self.audit.store.view();
            self.attempt.target = view.task(&id.into()).map_or(id, |task| &task.annotations.name).into();
        }
        match self.status {
            Some(..400) if action == PORT_FORWARD => self.audit.record_connection(&self.attempt, &detail),
            Some(..400) => self.audit.record(&self.attempt, Outcome::Done, &detail),
            Some(status) => {
                self.audit.record(&self.attempt, Outcome::Failed, &format!("{detail} (status {status})"));
            }
            None => self.audit.record(&self.attempt, Outcome::Failed, &format!("{detail} (no answer)")),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Summary<'a> {
    pub action: &'static str,
    task: Option<&'a str>,
    detail: String,
}

pub(crate) fn summarize(bytes: &[u8]) -> Option<Summary<'_>> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let body =
        if let Ok(httparse::Status::Complete(head)) = request.parse(bytes) { &bytes[head..] } else { &[] };
    let uri = request.path?;
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let parameter =
        |name| form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name).unwrap_or_default().1;
    let (action, task, detail) = match (request.method?, &Vec::from_iter(path.split('/'))[..]) {
        ("POST", [.., "containers", task, "exec"]) => {
            ("task exec", Some(*task), command(body).unwrap_or_default())
        }
        ("POST", [.., "containers", task, "forward"]) => {
            (PORT_FORWARD, Some(*task), format!("port {}", parameter("port")))
        }
        ("POST", [.., "containers", task, "attach"]) => ("task attach", Some(*task), String::new()),
        ("POST", [.., "containers", task, "kill"]) => ("task kill", Some(*task), parameter("signal").into()),
        ("GET", [.., "containers", task, "archive"]) => {
            ("task cp", Some(*task), format!("from {}", parameter("path")))
        }
        ("PUT", [.., "containers", task, "archive"]) => {
            ("task cp", Some(*task), format!("to {}", parameter("path")))
        }
        ("DELETE", [.., "volumes", name]) => ("volume rm", None, (*name).into()),
        ("POST", [.., "volumes", "prune"]) => ("volume prune", None, String::new()),
        ("POST", [.., "images", "prune"]) => ("image prune", None, String::new()),
        ("GET" | "HEAD", _) | ("POST", [.., "exec", _, "start" | "kill"] | [.., "wait" | "resize"]) => {
            return None;
        }
        (method, _) => ("node request", None, format!("{method} {path}")),
    };
    Some(Summary { action, task, detail })
}

/// A chunked body has its size in front of the JSON.
fn command(body: &[u8]) -> Option<String> {
    let json = &body[body.iter().position(|byte| *byte == b'{')?..];
    let exec: Value = serde_json::Deserializer::from_slice(json).into_iter().next()?.ok()?;
    match exec.as_object()?.iter().find(|(field, _)| field.eq_ignore_ascii_case("Cmd"))?.1 {
        Value::Array(words) => Some(join_without_passwords(words.iter().filter_map(Value::as_str))),
        word => Some(join_without_passwords(iter::once(word.as_str()?))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_keep_their_bounds() {
        assert_eq!(command(br#"{"Cmd":["rm","a b","","it's"]}"#).unwrap(), r"rm 'a b' '' 'it'\''s'");
    }

    #[test]
    fn a_password_is_hidden_in_both_forms_of_a_command() {
        assert_eq!(command(br#"{"Cmd":["redis-cli","-a","x"]}"#).unwrap(), "redis-cli -a [hidden]");
        assert_eq!(command(br#"{"Cmd":"redis-cli -a x"}"#).unwrap(), "'redis-cli -a [hidden]");
    }

    #[test]
    fn an_exec_is_recorded_with_its_command_but_not_its_environment() {
        let json = r#"{"Env":["PASSWORD=x"],"cmd":["ls","-l"]}"#;
        for rest in
            [format!("\r\n{json}"), format!("Transfer-Encoding: chunked\r\n\r\n28\r\n{json}\r\n0\r\n\r\n")]
        {
            let request = format!("POST /v1.44/containers/t1/exec? HTTP/1.1\r\n{rest}");
            let expected = Summary { action: "task exec", task: Some("t1"), detail: "ls -l".into() };
            assert_eq!(summarize(request.as_bytes()), Some(expected));
        }
    }

    #[test]
    fn only_reads_and_the_later_steps_of_an_exec_are_left_out() {
        let action =
            |line: &str| summarize(format!("{line} HTTP/1.1\r\n\r\n").as_bytes()).map(|it| it.action);
        assert_eq!(action("GET /containers/t1/stats"), None);
        assert_eq!(action("POST /exec/e1/start"), None);
        assert_eq!(action("GET /containers/t1/archive?path=%2Fetc"), Some("task cp"));
        assert_eq!(action("POST /containers/t1/%65xec"), Some("node request"));
    }
}
