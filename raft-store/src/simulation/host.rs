//! Replaces `host` in unit tests: uses the simulation if one runs, and the real host otherwise.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::{Request, Response};
use proto::Dial;
use rand::RngExt;
use rand::distr::{Distribution, StandardUniform};
use tonic::body::Body;
use tonic::transport::Channel;
use tower::{BoxError, Service};

use super::machine::Process;
use super::network;
pub(crate) use super::runtime::Runtime;
use super::world;
use crate::host::real;

pub(crate) fn random<T>() -> T
where
    StandardUniform: Distribution<T>,
{
    world().map_or_else(real::random, |world| world.draw(RngExt::random))
}

/// A simulated machine has no other threads, so the work is done at once, after the delay of the disk.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let Some(process) = Process::now() else { return real::blocking(work).await };
    process.disk_turns().await;
    Ok(work())
}

/// A task of a simulated machine ends with the machine, even if another task waits for it.
pub(crate) fn task(work: impl Future<Output = ()> + Send + 'static) -> BoxFuture<'static, ()> {
    match Process::now() {
        Some(process) => {
            let task = process.spawn(work);
            Box::pin(async move { drop(task.await) })
        }
        None => Box::pin(work),
    }
}

pub(crate) fn dial(dial: &dyn Dial, addr: &str) -> PeerChannel {
    match Process::now() {
        Some(process) => PeerChannel::Simulated(network::PeerChannel::new(process, addr)),
        None => PeerChannel::Real(real::dial(dial, addr)),
    }
}

#[derive(Clone)]
pub(crate) enum PeerChannel {
    Real(Channel),
    Simulated(network::PeerChannel),
}

impl Service<Request<Body>> for PeerChannel {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Response<Body>, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        match self {
            Self::Real(channel) => Pin::new(channel).poll_ready(context).map_err(Into::into),
            Self::Simulated(_) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self {
            Self::Real(channel) => {
                let answer = channel.call(request);
                Box::pin(async move { answer.await.map_err(Into::into) })
            }
            Self::Simulated(wire) => Box::pin(wire.clone().call(request)),
        }
    }
}
