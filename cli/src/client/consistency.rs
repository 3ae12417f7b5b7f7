//! The option `--consistency` of commands that read, and the warning that their output may be stale.
//!
//! Commands that change something need neither: they fail if no majority of the managers can be reached.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use clap::{Args, ValueEnum};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use proto::consistency::{ASKED, LINEARIZABLE, LOCAL, STALE};
use swarm_client::Transport;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::service::interceptor::ResponseBody;
use tonic::transport::Error;
use tower::Service;

use crate::output::warning::warn;

// Options of every command that reads the state of the swarm.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct ReadOptions {
    /// Consistency of the output
    #[arg(long, value_enum, ignore_case = true, default_value_t, value_name = "CONSISTENCY")]
    consistency: Consistency,
}

impl ReadOptions {
    pub fn is_linearizable(self) -> bool {
        self.consistency == Consistency::Linearizable
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Consistency {
    /// The state of the manager that answers; the newest changes may be missing
    #[default]
    Local,
    /// Everything that was committed before the request; fails if no majority of the managers can be reached
    Linearizable,
}

/// The connection for the managers' APIs.
///
/// For a command that reads, it adds the wanted consistency to each request and warns if an answer may be
/// stale.
#[derive(Clone)]
pub struct ControlChannel {
    channel: Transport,
    reads: Option<ReadPolicy>,
    warned: Arc<AtomicBool>,
}

#[derive(Clone)]
struct ReadPolicy {
    consistency: Consistency,
    /// True if the warning was printed: a command prints it once, however many requests it sends.
    warned: Arc<AtomicBool>,
}

impl ControlChannel {
    pub fn new(channel: Transport) -> Self {
        Self { channel, reads: None, warned: Arc::default() }
    }

    pub fn for_reads(&self, options: ReadOptions) -> Self {
        let policy = ReadPolicy { consistency: options.consistency, warned: self.warned.clone() };
        Self { reads: Some(policy), ..self.clone() }
    }
}

impl ReadPolicy {
    fn set_header(&self, request: &mut Request<Body>) {
        let consistency = match self.consistency {
            Consistency::Local => LOCAL,
            Consistency::Linearizable => LINEARIZABLE,
        };
        request.headers_mut().insert(ASKED, HeaderValue::from_static(consistency));
    }

    fn warn_if_stale(&self, response: &Response<ResponseBody<Body>>) {
        let stale = self.consistency == Consistency::Local && response.headers().contains_key(STALE);
        if stale && !self.warned.swap(true, Ordering::Relaxed) {
            warn("this manager reaches no quorum; what is shown may be stale");
        }
    }
}

impl Service<Request<Body>> for ControlChannel {
    type Response = Response<ResponseBody<Body>>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<ResponseBody<Body>>, Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Some(policy) = self.reads.clone() else { return self.channel.call(request) };
        policy.set_header(&mut request);
        let response = self.channel.call(request);
        async move { response.await.inspect(|response| policy.warn_if_stale(response)) }.boxed()
    }
}
