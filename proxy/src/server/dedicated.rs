//! The connections to tasks that carry one client's identity. They close with the client's connection.
//!
//! Invariant: after a client has sent a login that tasks tie to a connection, it shares no connection with others.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use http::HeaderMap;
use http::header::AUTHORIZATION;
use parking_lot::Mutex;

use super::pool::Pool;

const MAX_IDLE_CONNECTIONS: usize = 16;

/// These schemes authenticate a connection rather than a request (RFC 4559, section 6).
const CONNECTION_SCHEMES: [&str; 3] = ["NTLM", "Negotiate", "Kerberos"];

pub struct Dedicated {
    pub idle: Pool,
    has_login: AtomicBool,
    /// The session of the task that has answered last, by the name of its service.
    sessions: Mutex<HashMap<String, String>>,
}

impl Default for Dedicated {
    fn default() -> Self {
        Self { idle: Pool::new(MAX_IDLE_CONNECTIONS), has_login: false.into(), sessions: Mutex::default() }
    }
}

impl Dedicated {
    pub fn note_login(&self) {
        self.has_login.store(true, Relaxed);
    }

    pub fn has_login(&self) -> bool {
        self.has_login.load(Relaxed)
    }

    pub fn session(&self, service: &str) -> Option<String> {
        self.sessions.lock().get(service).cloned()
    }

    pub fn set_session(&self, service: &str, session: &str) {
        self.sessions.lock().insert(service.into(), session.into());
    }
}

/// Any value that begins with such a scheme counts, since tasks differ in what may follow it.
pub fn authenticates_connection(headers: &HeaderMap) -> bool {
    headers.get_all(AUTHORIZATION).iter().any(|value| {
        let value = value.as_bytes().trim_ascii_start();
        CONNECTION_SCHEMES.iter().any(|scheme| {
            value.get(..scheme.len()).is_some_and(|start| start.eq_ignore_ascii_case(scheme.as_bytes()))
        })
    })
}
