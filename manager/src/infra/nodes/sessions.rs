//! The sessions that nodes have open at this manager.
//!
//! A node has one session, the newest. It lives as long as its stream, and everything that belongs to it ends with it.
//! The number of sessions that a node may open is bounded, since each registration is an entry of the log.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::model::{NodeId, id};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::infra::nodes::streams::{NodeStreams, StreamHandle};

/// The number of sessions that a node may open within `RATE_WINDOW`. A node that works needs one.
const MAX_OPENED: u32 = 20;
const RATE_WINDOW: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Sessions {
    open: Mutex<OpenSessions>,
}

#[derive(Default)]
struct OpenSessions {
    streams: NodeStreams<SessionState>,
    /// The time at which the node's window began, and the number of sessions that it has opened since.
    rates: HashMap<NodeId, (Instant, u32)>,
    /// The reason why no session is opened. None while sessions are opened.
    refusal: Option<&'static str>,
}

struct SessionState {
    id: String,
    /// The last question of another machine that a heartbeat has found; empty if there was none.
    question: String,
    has_heartbeat_stream: bool,
}

/// A session, held by its stream.
pub struct Session {
    stream: StreamHandle,
    id: String,
    sessions: Arc<Sessions>,
}

impl Sessions {
    /// Opens a session and ends the one that the node had.
    pub fn open(self: &Arc<Self>, node: NodeId, now: Instant) -> Result<Session, Status> {
        let id = id::encode(rand::random());
        let mut open = self.open.lock();
        if let Some(reason) = open.refusal {
            return Err(Status::unavailable(format!("{reason}: register with another manager")));
        }
        if !open.may_open(&node, now) {
            let most = format!("at most {MAX_OPENED} times in {} s", RATE_WINDOW.as_secs());
            return Err(Status::resource_exhausted(format!("node {node} registers too often: {most}")));
        }
        let state = SessionState { id: id.clone(), question: String::new(), has_heartbeat_stream: false };
        let stream = open.streams.open(node, state);
        Ok(Session { stream, id, sessions: Arc::clone(self) })
    }

    /// Returns a token that is cancelled when this session of the node ends.
    pub fn find(&self, node: &NodeId, id: &str) -> Result<CancellationToken, Status> {
        match self.open.lock().streams.get(node) {
            Some(session) if session.state.id == id => Ok(session.ended.clone()),
            _ => Err(not_found(node, id)),
        }
    }

    /// Like [`Self::find`], but succeeds only once for each session, which bounds the streams that a node can keep open.
    pub fn open_heartbeat_stream(&self, node: &NodeId, id: &str) -> Result<CancellationToken, Status> {
        let mut open = self.open.lock();
        let session = open.streams.get_mut(node).filter(|session| session.state.id == id);
        let session = session.ok_or_else(|| not_found(node, id))?;
        if std::mem::replace(&mut session.state.has_heartbeat_stream, true) {
            return Err(Status::resource_exhausted(
                "a session may open only one heartbeat stream: register again",
            ));
        }
        Ok(session.ended.clone())
    }

    /// Returns whether an earlier heartbeat of this session has found the same question of another machine, and
    /// remembers it for the next one.
    pub fn has_seen(&self, node: &NodeId, id: &str, question: &str) -> bool {
        let mut open = self.open.lock();
        let Some(session) = open.streams.get_mut(node).filter(|session| session.state.id == id) else {
            return false;
        };
        std::mem::replace(&mut session.state.question, question.to_owned()) == question
    }

    /// Ends all sessions and opens no more until `reopen`.
    pub fn close(&self, reason: &'static str) {
        let mut open = self.open.lock();
        open.refusal = Some(reason);
        open.streams.end_all();
    }

    pub fn reopen(&self) {
        self.open.lock().refusal = None;
    }
}

fn not_found(node: &NodeId, id: &str) -> Status {
    Status::not_found(format!("node {node} has no session {id:?} here: register again"))
}

impl OpenSessions {
    fn may_open(&mut self, node: &NodeId, now: Instant) -> bool {
        let is_over = |began: &Instant| now.duration_since(*began) >= RATE_WINDOW;
        // Nodes that have left are forgotten now and then, not at each call.
        if self.rates.len() > 2 * self.streams.len() + 16 {
            self.rates.retain(|_, (began, _)| !is_over(began));
        }
        let (began, opened) = self.rates.entry(node.clone()).or_insert((now, 0));
        if is_over(began) {
            (*began, *opened) = (now, 0);
        }
        *opened += 1;
        *opened <= MAX_OPENED
    }
}

impl Session {
    pub fn node(&self) -> &NodeId {
        &self.stream.node
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns once a newer session has replaced this one or the manager has closed it.
    pub async fn ended(&self) {
        self.stream.ended.cancelled().await;
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.sessions.open.lock().streams.close(&self.stream);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_session_ends_the_older() {
        let sessions = Arc::new(Sessions::default());
        let node = NodeId::from("n1");
        let first = sessions.open(node.clone(), Instant::now()).unwrap();
        let first_end = sessions.find(&node, first.id()).unwrap();
        let second = sessions.open(node.clone(), Instant::now()).unwrap();
        assert!(first_end.is_cancelled());
        assert!(sessions.find(&node, first.id()).is_err());
        // The end of the older session leaves the newer one alone.
        drop(first);
        assert!(!sessions.find(&node, second.id()).unwrap().is_cancelled());
        let second_end = sessions.find(&node, second.id()).unwrap();
        drop(second);
        assert!(second_end.is_cancelled());
    }

    #[test]
    fn a_node_that_registers_too_often_is_refused() {
        let (sessions, start) = (Arc::new(Sessions::default()), Instant::now());
        let open = |node: &str, at| sessions.open(node.into(), at);
        for _ in 0..MAX_OPENED {
            open("n1", start).unwrap();
        }
        let last = open("n2", start).unwrap();
        let refused = open("n1", start + RATE_WINDOW / 2).err().unwrap();
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
        open("n1", start + RATE_WINDOW).unwrap();
        assert!(sessions.find(&"n2".into(), last.id()).is_ok(), "other nodes are not affected");
        for n in 0..100 {
            open(&format!("gone{n}"), start + 2 * RATE_WINDOW * n).unwrap();
        }
        assert!(sessions.open.lock().rates.len() < 30, "the entries of removed nodes are dropped");
    }

    #[test]
    fn a_session_id_is_valid_only_for_its_node() {
        let sessions = Arc::new(Sessions::default());
        let session = sessions.open("n1".into(), Instant::now()).unwrap();
        let refused = sessions.find(&"n2".into(), session.id()).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::NotFound);
    }

    #[test]
    fn no_session_is_opened_while_sessions_are_closed() {
        let sessions = Arc::new(Sessions::default());
        let session = sessions.open("n1".into(), Instant::now()).unwrap();
        let end = sessions.find(&"n1".into(), session.id()).unwrap();
        sessions.close("the manager is stopping");
        assert!(end.is_cancelled());
        let refused = sessions.open("n1".into(), Instant::now()).map(drop).unwrap_err();
        assert_eq!(refused.message(), "the manager is stopping: register with another manager");
        sessions.reopen();
        assert!(sessions.open("n1".into(), Instant::now()).is_ok());
    }
}
