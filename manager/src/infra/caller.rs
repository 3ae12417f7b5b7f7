//! Identifies the sender of a request.

use std::net::IpAddr;
use std::sync::Arc;

use identity::{Connection, Peer};
use proto::model::{Grant, Meta, NodeId, Role, Token, TokenKind};
use raft_store::Actor;
use tonic::{Extensions, Request, Status};

/// A process that this manager has started, and to which it has given rights. Only the manager can add it to a request.
#[derive(Clone)]
pub struct Delegate(pub Arc<Token>);

impl Delegate {
    /// `who` is its name in the audit log.
    pub fn new(who: String, grant: Grant) -> Self {
        Self(Arc::new(Token {
            id: who.as_str().into(),
            meta: Meta::default(),
            name: who,
            kind: TokenKind::Api,
            grant,
            expires_at: None,
            parent: None,
            person: None,
            is_suspended: false,
            last_used_at: None,
        }))
    }

    pub fn with_grant(&self, grant: Grant) -> Self {
        Self::new(self.0.name.clone(), grant)
    }
}

/// The one node that a delegate may reach, whatever its role.
#[derive(Clone)]
pub struct OnlyNode(pub NodeId);

/// The client on whose behalf a handler writes to the store.
pub fn actor<T>(request: &Request<T>) -> Actor {
    request.extensions().get().cloned().unwrap_or(Actor::Unknown)
}

/// The node that sent the request. The access table lets only nodes make the calls that need one.
pub fn node_id<T>(request: &Request<T>) -> Result<NodeId, Status> {
    sender(request.extensions()).ok_or_else(|| Status::permission_denied("only a node may call this"))
}

/// The node that sent a request with these extensions. None if it came from a local client or without a certificate.
pub fn sender(extensions: &Extensions) -> Option<NodeId> {
    match Peer::of(extensions) {
        Peer::Node { id, .. } => Some(id.clone()),
        Peer::Local | Peer::Anonymous => None,
    }
}

/// The rights of a client whom the guard has admitted.
pub fn grant<T>(request: &Request<T>) -> Grant {
    request.extensions().get::<Arc<Token>>().map_or(Grant::FULL, |token| token.grant.clone())
}

/// Refuses a token that is limited to another stack. This is for a stream of requests, whose target the guard cannot see.
pub fn check_stack(extensions: &Extensions, stack: &str) -> Result<(), Status> {
    match extensions.get::<Arc<Token>>() {
        Some(token) if !token.grant.covers(Some(stack)) => Err(Status::permission_denied(
            crate::rules::rights::outside_of_stack(&format!("{stack:?}"), &token.grant),
        )),
        _ => Ok(()),
    }
}

/// Refuses a delegate that is limited to another node.
pub fn check_node(extensions: &Extensions, node: &str) -> Result<(), Status> {
    match extensions.get() {
        Some(OnlyNode(only)) if only.as_str() != node => {
            Err(Status::permission_denied("a commit's deploy may reach only the node of --build-on"))
        }
        _ => Ok(()),
    }
}

/// Returns whether a manager has sent the request for a client of its own, and has said so with `mark` in the metadata.
pub fn is_relayed<T>(request: &Request<T>, mark: &str) -> bool {
    matches!(Peer::of(request.extensions()), Peer::Node { role: Role::Manager, .. })
        && request.metadata().contains_key(mark)
}

/// Returns whether a Docker engine has sent the request. No other node uses Go's gRPC library.
pub fn is_docker<T>(request: &Request<T>) -> bool {
    request.metadata().get("user-agent").is_some_and(|agent| agent.as_bytes().starts_with(b"grpc-go/"))
}

/// The address from which the request came. None on the unix socket.
pub fn remote_ip<T>(request: &Request<T>) -> Option<IpAddr> {
    address(Connection::of(request.extensions())?)
}

/// The address of the client. None on the unix socket.
pub fn address(connection: &Connection) -> Option<IpAddr> {
    let remote = connection.remote?;
    // A listener on [::] sees IPv4 clients as ::ffff:a.b.c.d.
    Some(remote.ip().to_canonical())
}
