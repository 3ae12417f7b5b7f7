//! Checks the user and the password of a request (RFC 7617).
//!
//! Invariant: guessing takes at most half of the CPUs, and never delays a user whose password is known.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use htpasswd::{Hash, Users};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use lock_map::KeyedLocks;
use ring::hmac;
use ring::rand::SystemRandom;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::server::admission::client;
use crate::server::refusal::Refusal;
use crate::server::threads::CPUS;

/// This includes the wait for a thread.
const HASHING_TIMEOUT: Duration = Duration::from_secs(15);

static HASHING_THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new((*CPUS / 2).max(1)));

/// Each client has one place in the queue for the threads, however many requests it sends.
static HASHING_CLIENTS: LazyLock<KeyedLocks> = LazyLock::new(KeyedLocks::default);

static DIGEST_KEY: LazyLock<hmac::Key> = LazyLock::new(|| {
    hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).expect("the kernel has random numbers")
});

pub struct BasicAuth {
    accounts: BTreeMap<Vec<u8>, Arc<Account>>,
}

struct Account {
    hash: Hash,
    /// A digest of the password, once that has been verified.
    known: OnceLock<hmac::Tag>,
}

impl BasicAuth {
    pub fn new(users: &Users) -> Self {
        let account = |hash: &Hash| Arc::new(Account { hash: hash.clone(), known: OnceLock::new() });
        Self { accounts: users.iter().map(|(name, hash)| (name.into(), account(hash))).collect() }
    }

    pub async fn check(&self, origin: IpAddr, headers: &HeaderMap) -> Result<(), Refusal> {
        let credentials = credentials(headers).ok_or(Refusal::Password)?;
        let colon = credentials.iter().position(|byte| *byte == b':').ok_or(Refusal::Password)?;
        let account = self.accounts.get(&credentials[..colon]);
        let password = &credentials[colon + 1..];

        if account.is_some_and(|account| account.knows(password)) {
            return Ok(());
        }

        match Box::pin(timeout(HASHING_TIMEOUT, self.verify(origin, account, password))).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Refusal::Password),
            Err(_) => Err(Refusal::TooManyLogins),
        }
    }

    async fn verify(&self, origin: IpAddr, account: Option<&Arc<Account>>, password: &[u8]) -> bool {
        let _place = HASHING_CLIENTS.lock(&client(origin).to_string()).await;
        // A browser sends many requests at once, and the first one has done the work.
        if account.is_some_and(|account| account.knows(password)) {
            return true;
        }

        // An unknown name is checked against another user's hash, so that the time does not reveal who exists.
        let Some(checked) = account.or_else(|| self.accounts.values().next()).cloned() else { return false };
        let password = password.to_vec();

        let thread = HASHING_THREADS.acquire().await;
        let hashing = spawn_blocking(move || {
            // The thread stays busy even if the client leaves.
            let _thread = thread;
            checked.verify(&password)
        });
        hashing.await.unwrap_or(false) && account.is_some()
    }
}

impl Account {
    fn knows(&self, password: &[u8]) -> bool {
        self.known.get().is_some_and(|digest| hmac::verify(&DIGEST_KEY, password, digest.as_ref()).is_ok())
    }

    fn verify(&self, password: &[u8]) -> bool {
        let is_correct = self.hash.verify(password);
        if is_correct {
            self.known.get_or_init(|| hmac::sign(&DIGEST_KEY, password));
        }
        is_correct
    }
}

/// Returns `user:password`. With a second header, the task might read another user's name.
fn credentials(headers: &HeaderMap) -> Option<Vec<u8>> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let (scheme, encoded) = values.next()?.to_str().ok()?.split_once(' ')?;
    if values.next().is_some() || !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    BASE64_STANDARD.decode(encoded.trim()).ok()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn only_an_unknown_password_waits_for_the_queue() {
        let auth = BasicAuth::new(&Users::parse(b"bob:$apr1$7CguCxva$jZpeiXz0IvEQnExPKJTXU0").unwrap());
        let origin = IpAddr::from([203, 0, 113, 77]);
        let login = |credentials: &str| -> HeaderMap {
            let value = format!("Basic {}", BASE64_STANDARD.encode(credentials));
            HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())])
        };
        auth.check(origin, &login("bob:hunter2")).await.unwrap();

        let _place = HASHING_CLIENTS.lock(&origin.to_string()).await;
        tokio::time::pause();

        assert_eq!(auth.check(origin, &login("bob:hunter2")).now_or_never(), Some(Ok(())));
        assert_eq!(auth.check(origin, &login("bob:guess")).await, Err(Refusal::TooManyLogins));
    }
}
