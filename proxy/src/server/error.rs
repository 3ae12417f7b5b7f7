//! What can go wrong while the proxy serves. These errors are for the operator: a client gets a `refusal`.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot connect")]
    Connect(#[source] io::Error),
    #[error("the request got no valid response")]
    Send(#[source] hyper::Error),
    #[error("the response switches protocols, but the request was not for a WebSocket")]
    UnexpectedUpgrade,
}
