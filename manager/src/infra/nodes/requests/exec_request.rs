//! Reads the HTTP request that an operator sends through a tunnel, and accepts only the steps of an exec or a
//! port forward.
//!
//! Invariant: the node gets a request that this module has written, so the two cannot read it differently.

/// The audit log reads a little more, so it always has the command.
const MAX_BYTES: usize = 48 << 10;
const MAX_HEAD_BYTES: usize = 8 << 10;
const MAX_HEADERS: usize = 32;
const EXEC_ID_DIGITS: usize = 64;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ExecRequest {
    /// The task in which it creates an exec, or whose port it reaches. The later steps of an exec name its random id
    /// instead, which only its creator has learned.
    pub task: Option<String>,
    /// The request for the node.
    pub rewritten: Vec<u8>,
    /// The number of bytes that it has taken of the input.
    pub length: usize,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("the request is not valid HTTP: {0}")]
    Malformed(httparse::Error),
    #[error("the request must state its length, and have at most {MAX_BYTES} bytes")]
    Length,
    #[error(
        "this token may only use \"task exec\" and \"port-forward\": other access to a task or node needs the role admin"
    )]
    NoExec,
}

/// Returns `None` while the request is incomplete.
pub(crate) fn parse(input: &[u8]) -> Result<Option<ExecRequest>, Error> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let httparse::Status::Complete(head) = request.parse(input).map_err(Error::Malformed)? else {
        return if input.len() > MAX_HEAD_BYTES { Err(Error::Length) } else { Ok(None) };
    };
    if head > MAX_HEAD_BYTES {
        return Err(Error::Length);
    }

    let method = request.method.unwrap_or_default();
    let uri = request.path.unwrap_or_default();
    let task = task_of(method, uri)?;

    let header = |name| request.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
    let size = match header("content-length") {
        _ if header("transfer-encoding").is_some() => None,
        Some(size) => str::from_utf8(size.value).ok().and_then(|size| size.parse().ok()),
        None => Some(0),
    };
    let size = size.filter(|size| *size <= MAX_BYTES).ok_or(Error::Length)?;
    let Some(body) = input.get(head..head + size) else { return Ok(None) };

    let connection = if header("upgrade").is_some() { "Upgrade\r\nUpgrade: tcp" } else { "close" };
    let own_head = format!(
        "{method} {uri} HTTP/1.1\r\nHost: node\r\nConnection: {connection}\r\n\
         Content-Type: application/json\r\nContent-Length: {size}\r\n\r\n"
    );
    Ok(Some(ExecRequest { task, rewritten: [own_head.as_bytes(), body].concat(), length: head + size }))
}

fn task_of(method: &str, uri: &str) -> Result<Option<String>, Error> {
    let path = uri.split('?').next().unwrap_or_default();
    let is_word = |id: &str| id.bytes().all(|byte| byte.is_ascii_alphanumeric());

    match (method, &Vec::from_iter(path.split('/'))[..]) {
        ("POST", ["", "containers", task, "exec" | "forward"]) if is_word(task) => Ok(Some((*task).into())),
        ("POST", ["", "exec", id, "start" | "resize" | "kill"]) | ("GET", ["", "exec", id, "json"])
            if is_word(id) && id.len() == EXEC_ID_DIGITS =>
        {
            Ok(None)
        }
        _ => Err(Error::NoExec),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_of_an_exec_pass() {
        let task =
            |line: &str| parse(format!("{line} HTTP/1.1\r\n\r\n").as_bytes()).map(|it| it.unwrap().task);
        assert_eq!(task("POST /containers/t1/exec"), Ok(Some("t1".into())));
        assert_eq!(task("POST /containers/t1/forward?port=80"), Ok(Some("t1".into())));
        assert_eq!(task(&format!("POST /exec/{:064}/resize?h=1&w=2", 7)), Ok(None));

        for other in [
            "GET /containers/t1/archive",
            "POST /containers/t%31/exec",
            "POST /exec/7/start",
            "POST /volumes/prune",
        ] {
            assert_eq!(task(other), Err(Error::NoExec), "{other}");
        }
    }

    #[test]
    fn a_body_needs_a_length_within_the_limit() {
        let with = |header: &str| {
            parse(format!("POST /containers/t1/exec HTTP/1.1\r\n{header}\r\n\r\n{{}}").as_bytes())
        };
        assert_eq!(with("Content-Length: 3"), Ok(None));
        for header in ["Transfer-Encoding: chunked", "Content-Length: -1", "Content-Length: 9999999"] {
            assert_eq!(with(header), Err(Error::Length), "{header}");
        }
    }
}
