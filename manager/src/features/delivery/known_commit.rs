//! Asks a Git server over HTTP whether a reference still has a known commit, for a small part of the cost of `git`.
//!
//! It sends one `ls-refs` command of Git's protocol version 2. Only a clear yes counts: `git` judges all else.

use std::collections::HashMap;
use std::time::Duration;

use git::{Credential, Remote};
use http::header::CONTENT_TYPE;
use parking_lot::Mutex;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client};

const TIMEOUT: Duration = Duration::from_secs(15);
const MAX_ANSWER_BYTES: usize = 64 << 10;
const MAX_CLIENTS: usize = 64;
/// A packet begins with its length, in this many hexadecimal digits.
const LENGTH_DIGITS: usize = 4;

/// A client for each set of root certificates. They keep their connections.
#[derive(Default)]
pub struct Clients(Mutex<HashMap<String, Client>>);

impl Clients {
    pub fn get(&self, ca_pem: &str) -> reqwest::Result<Client> {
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

pub async fn is_newest(client: &Client, remote: &Remote, commit: &str) -> bool {
    let reference = remote.reference.full_name();
    let answer = ask(client, remote, &reference).await;
    answer.is_some_and(|answer| lists(&answer, &reference, commit))
}

async fn ask(client: &Client, remote: &Remote, reference: &str) -> Option<String> {
    let packet = |line: &str| format!("{:04x}{line}\n", LENGTH_DIGITS + line.len() + 1);
    let prefix = packet(&format!("ref-prefix {reference}"));
    let command = format!("{}0001{}{prefix}0000", packet("command=ls-refs"), packet("peel"));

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
    use super::*;

    #[test]
    fn only_the_exact_reference_counts() {
        let answer = "0018aa refs/heads/main\n001abb refs/heads/main2\n001fcc refs/tags/v1 peeled:dd\n0000";
        assert!(lists(answer, "refs/heads/main", "aa") && lists(answer, "refs/tags/v1", "dd"));
        assert!(!lists(answer, "refs/heads/main", "bb") && !lists(answer, "refs/tags/v1", "cc"));
        assert!(!lists("<html>Sign in</html>", "HEAD", "aa"));
    }
}
