//! A receiver of webhooks on a host of the lab.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use e2e::{Host, TIMEOUT, wait};

#[derive(Clone, Debug)]
pub struct Request {
    pub head: String,
    pub body: String,
}

/// It answers only while the story waits for a request.
pub struct Webhook(TcpListener);

impl Webhook {
    pub fn listen(host: &Host, port: u16) -> Self {
        let listener = host.in_netns(|| TcpListener::bind(("0.0.0.0", port))).unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
    }

    /// Answers all requests with `status`, until one contains `text`.
    pub fn answer(&self, text: &str, status: &str) -> Request {
        wait(&format!("a request with {text}"), TIMEOUT, || {
            let request = self.answer_next(status)?;
            if request.head.contains(text) || request.body.contains(text) {
                return Ok(request);
            }
            Err(io::Error::other(format!("{request:?}")))
        })
    }

    /// Fails if no request is waiting.
    pub fn answer_next(&self, status: &str) -> io::Result<Request> {
        serve(&self.0.accept()?.0, status)
    }
}

fn serve(mut stream: &TcpStream, status: &str) -> io::Result<Request> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut reader = BufReader::new(stream);
    if !reader.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
        return Err(io::Error::other("this is not plain HTTP"));
    }

    let mut head = String::new();
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let body = io::read_to_string(reader.take(length.unwrap_or(0)))?;

    stream.write_all(format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n").as_bytes())?;
    Ok(Request { head, body })
}
