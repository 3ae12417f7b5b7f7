//! Checks the user and the password of a request (RFC 7617).
//!
//! A remembered password is recognised at once, so a client that is over its limit must not be told even that.
//!
//! Invariant: guessing takes at most half of the CPUs, and never delays a known user at another address.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use htpasswd::{Hash, Users};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use lock_map::KeyedLocks;
use parking_lot::Mutex;
use proto::model::RateLimit;
use ring::hmac;
use ring::rand::SystemRandom;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::rate::{RateLimiter, whole_seconds};
use crate::server::admission::client;
use crate::server::refusal::Refusal;
use crate::server::threads::CPUS;

/// This includes the wait for a thread.
const HASHING_TIMEOUT: Duration = Duration::from_secs(15);

/// The wrong passwords that one client may try.
const GUESSES: RateLimit = RateLimit { requests: 10, period: Duration::from_mins(1), burst: 10 };

/// Names are limited in groups, so one user's typos lock few others out of an office, and the memory stays bounded.
const NAME_GROUPS: usize = 16;

/// A browser sends one password with many requests at once, and a script repeats an outdated one. Each counts once.
const REMEMBERED_GUESSES: usize = 64;

static HASHING_THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new((*CPUS / 2).max(1)));

/// Each client has one place in the queue for the threads, however many requests it sends.
static HASHING_CLIENTS: LazyLock<KeyedLocks> = LazyLock::new(KeyedLocks::default);

static DIGEST_KEY: LazyLock<hmac::Key> = LazyLock::new(|| {
    hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).expect("the kernel has random numbers")
});

pub struct BasicAuth {
    accounts: BTreeMap<Vec<u8>, Arc<Account>>,
    guesses: [RateLimiter; NAME_GROUPS],
    /// Keyed hashes of the latest clients with their credentials.
    counted: Mutex<VecDeque<u64>>,
    hasher: RandomState,
}

struct Credentials {
    name: Vec<u8>,
    password: Vec<u8>,
}

struct Account {
    hash: Hash,
    /// A digest of the password, once that has been verified.
    known: OnceLock<hmac::Tag>,
}

impl BasicAuth {
    pub fn new(users: &Users) -> Self {
        let account = |hash: &Hash| Arc::new(Account { hash: hash.clone(), known: OnceLock::new() });
        Self {
            accounts: users.iter().map(|(name, hash)| (name.into(), account(hash))).collect(),
            guesses: std::array::from_fn(|_| RateLimiter::new(&GUESSES, Instant::now())),
            counted: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    pub async fn check(&self, origin: IpAddr, headers: &HeaderMap) -> Result<(), Refusal> {
        let credentials = credentials(headers).ok_or(Refusal::Password)?;
        let limiter = &self.guesses[self.hasher.hash_one(&credentials.name) as usize % NAME_GROUPS];
        let too_many = |wait| Refusal::FailedLogins { wait_secs: whole_seconds(wait) };

        limiter.check(origin, Instant::now()).map_err(too_many)?;
        if self.knows(&credentials) {
            return Ok(());
        }

        // It counts before the hashing, or a client could send all its guesses at once.
        let is_counted = self.is_new_guess(origin, &credentials);
        if is_counted {
            limiter.admit(origin, Instant::now()).map_err(too_many)?;
        }
        Box::pin(self.verify_in_time(origin, &credentials)).await?;
        if is_counted {
            limiter.refund(origin, Instant::now());
        }
        Ok(())
    }

    /// Checks credentials that were right when their stream began.
    pub async fn recheck(&self, origin: IpAddr, headers: &HeaderMap) -> Result<(), Refusal> {
        self.verify_in_time(origin, &credentials(headers).ok_or(Refusal::Password)?).await
    }

    /// Returns only a name that the list has. Any other may be a password in the wrong field.
    pub fn user(&self, headers: &HeaderMap) -> Option<String> {
        let Credentials { name, .. } = credentials(headers)?;
        self.accounts.contains_key(&name).then(|| String::from_utf8_lossy(&name).into())
    }

    fn knows(&self, credentials: &Credentials) -> bool {
        self.accounts.get(&credentials.name).is_some_and(|account| account.knows(&credentials.password))
    }

    fn is_new_guess(&self, origin: IpAddr, credentials: &Credentials) -> bool {
        let guess = self.hasher.hash_one((client(origin), &credentials.name, &credentials.password));
        let mut counted = self.counted.lock();
        if counted.contains(&guess) {
            return false;
        }

        counted.truncate(REMEMBERED_GUESSES - 1);
        counted.push_front(guess);
        true
    }

    async fn verify_in_time(&self, origin: IpAddr, credentials: &Credentials) -> Result<(), Refusal> {
        let account = self.accounts.get(&credentials.name);
        match timeout(HASHING_TIMEOUT, self.verify(origin, account, &credentials.password)).await {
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

/// With a second header, the task might read another user's name.
fn credentials(headers: &HeaderMap) -> Option<Credentials> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let (scheme, encoded) = values.next()?.to_str().ok()?.split_once(' ')?;
    if values.next().is_some() || !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }

    let decoded = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    Some(Credentials { name: decoded[..colon].into(), password: decoded[colon + 1..].into() })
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
