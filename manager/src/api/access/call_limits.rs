//! Limits the number of concurrent calls of workers, of tokens, and of clients without a certificate.
//!
//! Calls are counted before their request is read, which bounds the memory that a caller can use. Streams to
//! nodes are bounded by their services: each service has one stream for a node, and a limited number of
//! tunnels.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use identity::Peer;
use identity::listener::address_group;
use parking_lot::Mutex;
use proto::model::{NodeId, Role, Token, TokenId};
use tonic::Status;

/// A worker has a handful of calls, and one more for each client that follows the output of its tasks.
const MAX_OF_WORKER: usize = 256;
/// For a token and its sessions, including their open streams.
const MAX_OF_TOKEN: usize = 128;
/// For all clients without a certificate.
const MAX_ANONYMOUS: usize = 512;
/// For the clients without a certificate at one address.
const MAX_OF_ADDRESS: usize = 64;
/// The time that a call of a client without a certificate may take, with the transfer of the request.
pub const ANONYMOUS_CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The callers whose calls are counted together.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Account {
    Worker(NodeId),
    Token(TokenId),
    /// The sessions of the person with this subject.
    Person(String),
    /// All clients without a certificate.
    Anonymous,
    /// The clients without a certificate at this address.
    AnonymousAt(IpAddr),
}

#[derive(Clone, Default)]
pub struct CallLimits(Arc<Mutex<HashMap<Account, usize>>>);

/// Counts as one call until it is dropped.
pub struct Permit {
    limits: CallLimits,
    accounts: Vec<Account>,
}

impl CallLimits {
    /// Counts a call until the result is dropped. Returns none for clients on this machine and for managers,
    /// which call on behalf of many others: they have no limit.
    pub fn begin(&self, peer: &Peer, from: Option<IpAddr>) -> Result<Option<Permit>, Status> {
        let accounts = match peer {
            Peer::Local | Peer::Node { role: Role::Manager, .. } => return Ok(None),
            Peer::Node { id, role: Role::Worker, .. } => vec![(Account::Worker(id.clone()), MAX_OF_WORKER)],
            Peer::Anonymous => {
                let at = from.map(|from| (Account::AnonymousAt(address_group(from)), MAX_OF_ADDRESS));
                at.into_iter().chain([(Account::Anonymous, MAX_ANONYMOUS)]).collect()
            }
        };
        self.count(accounts).map(Some)
    }

    pub fn begin_with_token(&self, token: &Token) -> Result<Permit, Status> {
        let account = match &token.person {
            Some(person) => Account::Person(person.subject.clone()),
            None => Account::Token(token.parent.as_ref().unwrap_or(&token.id).clone()),
        };
        self.count(vec![(account, MAX_OF_TOKEN)])
    }

    fn count(&self, accounts: Vec<(Account, usize)>) -> Result<Permit, Status> {
        let mut calls = self.0.lock();
        if accounts
            .iter()
            .any(|(account, most)| calls.get(account).is_some_and(|under_way| under_way >= most))
        {
            return Err(Status::resource_exhausted("too many calls at a time: try again later"));
        }
        let accounts: Vec<Account> = accounts.into_iter().map(|(account, _)| account).collect();
        accounts.iter().for_each(|account| *calls.entry(account.clone()).or_default() += 1);
        Ok(Permit { limits: self.clone(), accounts })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut calls = self.limits.0.lock();
        for account in &self.accounts {
            if let Some(under_way) = calls.get_mut(account) {
                *under_way -= 1;
                if *under_way == 0 {
                    calls.remove(account);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: &str, role: Role) -> Peer {
        Peer::Node { id: id.into(), role, cluster: "c".into() }
    }

    #[test]
    fn each_worker_has_its_own_limit_and_anonymous_clients_share_one() {
        let limits = CallLimits::default();
        for (peer, other, most) in [
            (node("w1", Role::Worker), node("w2", Role::Worker), MAX_OF_WORKER),
            (Peer::Anonymous, node("w3", Role::Worker), MAX_ANONYMOUS),
        ] {
            let mut calls: Vec<_> = (0..most).map(|_| limits.begin(&peer, None).unwrap()).collect();
            assert_eq!(limits.begin(&peer, None).err().unwrap().code(), tonic::Code::ResourceExhausted);
            assert!(limits.begin(&other, None).is_ok());
            calls.pop();
            assert!(limits.begin(&peer, None).is_ok());
        }
        assert!(limits.begin(&node("m1", Role::Manager), None).unwrap().is_none());
        assert!(limits.0.lock().is_empty(), "nothing is kept of calls that are over");
    }

    #[test]
    fn anonymous_clients_of_one_address_leave_room_for_others() {
        let (limits, at) = (CallLimits::default(), |address: &str| Some(address.parse().unwrap()));
        for (one, same, other) in
            [("192.0.2.1", "::ffff:192.0.2.1", "192.0.2.2"), ("fd00::1", "fd00::2:3", "fd00:0:0:1::1")]
        {
            let calls = (0..MAX_OF_ADDRESS).map(|_| limits.begin(&Peer::Anonymous, at(one)).unwrap());
            let _calls: Vec<_> = calls.collect();
            assert!(limits.begin(&Peer::Anonymous, at(same)).is_err());
            assert!(limits.begin(&Peer::Anonymous, at(other)).is_ok());
        }
        assert!(limits.0.lock().is_empty());
    }
}
