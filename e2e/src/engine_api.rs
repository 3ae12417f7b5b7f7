//! Drives the Engine API of a `swarmd`, with Docker's clients or with plain requests.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::TIMEOUT;
use crate::host::Host;

/// All of Docker's clients on the `PATH`, such as Debian's and a newer one.
///
/// # Panics
///
/// Panics if there is none.
pub fn clients() -> Vec<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).filter_map(|folder| folder.join("docker").canonicalize().ok());
    let found = BTreeSet::from_iter(found.map(|client| client.display().to_string()));
    assert!(!found.is_empty(), "Docker's client is needed: install docker.io");
    found.into_iter().collect()
}

impl Host {
    /// Calls [`request`] on this host's socket.
    pub fn request(&self, line: &str, body: &str) -> (u16, Value) {
        request(&self.docker_socket(), line, body)
    }

    /// Opens a connection and sends the text.
    pub fn send_to_api(&self, text: &str) -> UnixStream {
        send(&self.docker_socket(), text)
    }

    pub fn docker_socket(&self) -> PathBuf {
        self.folder().join("docker.sock")
    }
}

/// Sends a request such as `GET /nodes`. Returns the status and the JSON of the answer, or `null` if it is something else.
pub fn request(socket: &Path, line: &str, body: &str) -> (u16, Value) {
    let answer = exchange(socket, line, body);
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    let json = answer.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str(body).ok());
    (status.unwrap_or_else(|| panic!("{line}: {answer}")), json.unwrap_or_default())
}

/// Sends a request, and returns the whole answer. Bytes that are not UTF-8 are replaced.
pub fn exchange(socket: &Path, line: &str, body: &str) -> String {
    let headers = "User-Agent: e2e\r\nContent-Type: application/json";
    let head = format!("{line} HTTP/1.0\r\n{headers}\r\nContent-Length: {}", body.len());

    let mut answer = Vec::new();
    match send(socket, &format!("{head}\r\n\r\n{body}")).read_to_end(&mut answer) {
        // A daemon that refuses a request may leave its body unread.
        Err(error) if error.kind() != io::ErrorKind::ConnectionReset || answer.is_empty() => {
            panic!("{line}: {error}")
        }
        _ => {
            String::from_utf8(answer).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into())
        }
    }
}

fn send(socket: &Path, text: &str) -> UnixStream {
    let send = || {
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(text.as_bytes())?;
        io::Result::Ok(stream)
    };
    send().unwrap_or_else(|error| panic!("cannot reach the API at {}: {error}", socket.display()))
}
