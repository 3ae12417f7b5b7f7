//! Asks a Git server whether a reference still has a known commit, for a small part of the cost of `git`.
//!
//! It sends one `ls-refs` command of Git's protocol version 2, over HTTP or `git://`. Only a clear yes counts: `git` judges all else.

use std::collections::HashMap;
use std::time::Duration;

use git::{Address, Credential, Remote, Scheme};
use http::header::CONTENT_TYPE;
use parking_lot::Mutex;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(15);
const MAX_ANSWER_BYTES: usize = 64 << 10;
const MAX_CLIENTS: usize = 64;
/// A packet begins with its length, in this many hexadecimal digits.
const LENGTH_DIGITS: usize = 4;
/// The packet that ends a message.
const FLUSH: &str = "0000";
const DAEMON_PORT: u16 = 9418;

/// A client for each set of root certificates. They keep their connections.
#[derive(Default)]
pub struct Clients(Mutex<HashMap<String, Client>>);

impl Clients {
    fn get(&self, ca_pem: &str) -> reqwest::Result<Client> {
        if let Some(client) = self.0.lock().get(ca_pem) {
            return Ok(client.clone());
        }
        let client = client(ca_pem)?;

        let mut clients = self.0.lock();
        if clients.len() >= MAX_CLIENTS {
            clients.clear();
        }
        clients.insert(ca_pem.into(), client.clone());
        Ok(client)
    }
}

/// It follows no redirect, which could take a login to another host.
pub fn client(ca_pem: &str) -> reqwest::Result<Client> {
    let roots = Certificate::from_pem_bundle(ca_pem.as_bytes())?;
    let builder = || {
        // Some servers speak Git's protocol only to a client of this name.
        let name = concat!("git/2 swarmd/", env!("CARGO_PKG_VERSION"));
        proxy_env::configure(Client::builder().redirect(Policy::none()).timeout(TIMEOUT).user_agent(name))
    };

    // Plain HTTP must also work on a machine without root certificates.
    builder()?.tls_certs_merge(roots.clone()).build().or_else(|_| builder()?.tls_certs_only(roots).build())
}

pub async fn is_newest(clients: &Clients, ca_pem: &str, remote: &Remote, commit: &str) -> bool {
    let reference = remote.reference.full_name();
    let prefix = packet(&format!("ref-prefix {reference}\n"));
    let command = format!("{}0001{}{prefix}{FLUSH}", packet("command=ls-refs\n"), packet("peel\n"));

    let answer = match remote.address.scheme {
        Scheme::Https | Scheme::Http => ask_web_server(clients, ca_pem, remote, command).await,
        Scheme::Git => timeout(TIMEOUT, ask_daemon(&remote.address, &command)).await.ok().flatten(),
        Scheme::Ssh => None,
    };
    answer.is_some_and(|answer| lists(&answer, &reference, commit))
}

fn packet(content: &str) -> String {
    format!("{:04x}{content}", LENGTH_DIGITS + content.len())
}

async fn ask_daemon(address: &Address, command: &str) -> Option<String> {
    let server = format!("{}:{}", address.host, address.port.unwrap_or(DAEMON_PORT));
    let request = packet(&format!("git-upload-pack /{}\0host={server}\0\0version=2\0", address.path));

    let mut stream = TcpStream::connect(&server).await.ok()?;
    stream.write_all(format!("{request}{command}{FLUSH}").as_bytes()).await.ok()?;
    let mut answer = String::new();
    stream.take(MAX_ANSWER_BYTES as u64).read_to_string(&mut answer).await.ok()?;

    // The daemon first lists its capabilities.
    Some(answer.split_once(&format!("\n{FLUSH}"))?.1.into())
}

async fn ask_web_server(clients: &Clients, ca_pem: &str, remote: &Remote, command: String) -> Option<String> {
    let client = clients.get(ca_pem).ok()?;
    let url = format!("{}/{}/git-upload-pack", remote.address.origin(), remote.address.path);
    let mut request = client.post(url).header("git-protocol", "version=2").body(command);
    request = request.header(CONTENT_TYPE, "application/x-git-upload-pack-request");
    if let Some(Credential::Login { user, token }) = &remote.credential {
        request = request.basic_auth(user, Some(token.expose()));
    }

    let mut response = request.send().await.ok().filter(|response| response.status().is_success())?;
    let mut answer = Vec::new();
    while let Some(chunk) = response.chunk().await.ok().filter(|_| answer.len() <= MAX_ANSWER_BYTES)? {
        answer.extend_from_slice(&chunk);
    }
    String::from_utf8(answer).ok()
}

/// Each packet is `<object> <reference>`, followed by `peeled:<commit>` for an annotated tag.
fn lists(answer: &str, reference: &str, commit: &str) -> bool {
    answer.lines().filter_map(|packet| packet.get(LENGTH_DIGITS..)).any(|line| {
        match Vec::from_iter(line.split(' '))[..] {
            [object, name] => name == reference && object == commit,
            [_, name, peeled] => name == reference && peeled.strip_prefix("peeled:") == Some(commit),
            _ => false,
        }
    })
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use tokio::net::TcpListener;
    use tokio::process::Command;

    use super::*;

    #[tokio::test]
    async fn the_real_daemon_confirms_a_commit() {
        let folder = tempfile::tempdir().unwrap();
        let shell = |script: &str| {
            let mut command = Command::new("sh");
            command.args(["-ec", script]).current_dir(folder.path()).env("GIT_CONFIG_GLOBAL", "/dev/null");
            command
        };
        let commit =
            "git -c user.name=Tester -c user.email=test@example.com commit -q --allow-empty -m First";
        let output = shell(&format!("git init -q shop; cd shop; {commit}; git rev-parse HEAD"))
            .output()
            .await
            .unwrap();
        let commit = String::from_utf8(output.stdout).unwrap();

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("git://{}/shop", listener.local_addr().unwrap());
        let spec = proto::source::SourceSpec { url, ..Default::default() };
        let remote = Remote::new(&spec.try_into().unwrap(), None).unwrap();

        let serve = async {
            let socket = listener.accept().await.unwrap().0.into_std().unwrap();
            socket.set_nonblocking(false).unwrap();
            let mut daemon = shell("exec git daemon --inetd --export-all --base-path=.");
            daemon.stdin(OwnedFd::from(socket.try_clone().unwrap())).stdout(OwnedFd::from(socket));
            daemon.status().await.unwrap()
        };
        let clients = Clients::default();
        assert!(tokio::join!(is_newest(&clients, "", &remote, commit.trim()), serve).0);
    }

    #[test]
    fn only_the_exact_reference_counts() {
        let answer = "0018aa refs/heads/main\n001abb refs/heads/main2\n001fcc refs/tags/v1 peeled:dd\n0000";
        assert!(lists(answer, "refs/heads/main", "aa") && lists(answer, "refs/tags/v1", "dd"));
        assert!(!lists(answer, "refs/heads/main", "bb") && !lists(answer, "refs/tags/v1", "cc"));
        assert!(!lists("<html>Sign in</html>", "HEAD", "aa"));
    }
}
