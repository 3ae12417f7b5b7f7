//! Starts a job, and serves its calls with the rights that it was given. `cli::job` is the other side.
//!
//! Invariant: a job has no token and no address. Its rights end with its process, which ends when it is dropped.

use std::io;
use std::os::fd::OwnedFd;
use std::process::Stdio;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use proto::job::{PROGRAM_NAME, receive, send};
use proto::model::{Grant, NodeId, Sensitive, SourceSpec};
use proto::source::{self as wire, Fetched, Finished};
use raft_store::Tables;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;
use tower::util::BoxCloneService;

use super::ticket::Ticket;
use super::transcript::Transcript;
use crate::error::Error;
use crate::infra::caller::{Delegate, OnlyNode};
use crate::rules::source_secrets;

/// git has shorter limits for each of its steps.
const FETCH_TIMEOUT: Duration = Duration::from_mins(10);
const DEPLOY_TIMEOUT: Duration = Duration::from_mins(10);
const BUILD_TIMEOUT: Duration = Duration::from_hours(1);
/// The calls with which a build reaches its node, and lets the swarm hold the image.
const BUILD_CALLS: [&str; 2] = ["/swarm.requests.v1.NodeRequests/Open", "/swarm.image.v1.Images/Push"];

#[derive(Clone, Default)]
pub struct Jobs {
    /// The manager's services, some of which start jobs.
    api: Arc<OnceLock<Weak<Routes>>>,
}

#[derive(Default)]
pub struct Order {
    pub job: wire::Job,
    /// The content of Docker's `config.json`.
    registry_logins: Option<Sensitive<String>>,
}

/// A job that has its project, and waits for its rights.
pub struct Job {
    pub commit: String,
    pub transcript: Transcript,
    process: Child,
    channel: UnixStream,
    connection: UnixStream,
    api: Routes,
    build_node: Option<NodeId>,
}

pub struct Unfetched {
    pub reason: String,
    /// Another attempt with the same commit would fail too.
    pub is_lasting: bool,
}

pub struct Outcome {
    pub output: String,
    pub error: Option<String>,
}

impl Order {
    pub fn of_source(view: &Tables, stack: &str, spec: &SourceSpec) -> Result<Self, Error> {
        let secret = |name: &Option<String>| source_secrets::content(view, name.as_deref());
        let logins = secret(&spec.secrets.registry)?.map(text_encoding::decode).transpose();
        let logins = logins.map_err(|reason| Error::Precondition(format!("--registry-secret: {reason}")))?;

        let node = |name: &String| super::settings::build_node(view, name).map(|node| node.id.to_string());
        let job = wire::Job {
            stack: stack.into(),
            source: Some(spec.into()),
            build_node_id: spec.build_node.as_ref().map(node).transpose()?.unwrap_or_default(),
            credential: secret(&spec.secrets.credential)?.unwrap_or_default().into(),
            sops_key: secret(&spec.secrets.sops_key)?.unwrap_or_default().into(),
            ..wire::Job::default()
        };
        Ok(Self { job, registry_logins: logins.map(Sensitive::new) })
    }

    pub fn of_files(job: wire::Job) -> Self {
        Self { job, ..Self::default() }
    }
}

impl Jobs {
    pub fn connect(&self, api: &Arc<Routes>) {
        self.api.get_or_init(|| Arc::downgrade(api));
    }

    pub async fn start(&self, order: &Order) -> Result<Job, Unfetched> {
        let transient = |reason| Unfetched { reason, is_lasting: false };
        let api =
            self.api.get().and_then(Weak::upgrade).ok_or_else(|| transient("the manager stops".into()))?;

        let fetching = async {
            let (process, mut channel, connection) = spawn(order)?;
            send(&mut channel, &order.job).await?;
            let fetched: Fetched = timeout(FETCH_TIMEOUT, receive(&mut channel)).await??;
            io::Result::Ok((process, channel, connection, fetched))
        };
        let (process, channel, connection, Fetched { commit, error, is_lasting }) =
            fetching.await.map_err(|error| {
                transient(format!("cannot run the swarmctl that is installed beside swarmd: {error}"))
            })?;

        if !error.is_empty() {
            return Err(Unfetched { reason: error, is_lasting });
        }
        let build_node = Some(order.job.build_node_id.as_str()).filter(|id| !id.is_empty()).map(Into::into);
        Ok(Job {
            commit,
            transcript: Transcript::default(),
            process,
            channel,
            connection,
            api: Routes::clone(&api),
            build_node,
        })
    }
}

impl Job {
    /// `ticket` is set if the project comes from Git.
    pub async fn deploy(self, delegate: Delegate, ticket: Option<Ticket>) -> Outcome {
        let Self { transcript, mut process, mut channel, connection, api, build_node, commit: _ } = self;
        let limit = if build_node.is_some() { BUILD_TIMEOUT } else { DEPLOY_TIMEOUT };

        let service = api.map_request(move |mut request: http::Request<Body>| {
            let is_for_build = BUILD_CALLS.contains(&request.uri().path());
            let extensions = request.extensions_mut();

            if let Some(node) = build_node.as_ref().filter(|_| is_for_build) {
                extensions.insert(delegate.with_grant(Grant::FULL));
                extensions.insert(OnlyNode(node.clone()));
            } else {
                extensions.insert(delegate.clone());
            }
            if let Some(ticket) = &ticket {
                extensions.insert(ticket.clone());
            }
            request
        });
        let serving = identity::server::serve_connection(connection, BoxCloneService::new(service));

        let pipe = process.stderr.take().expect("its output is piped");
        let finishing = async {
            transcript.record(pipe).await?;
            receive::<Finished>(&mut channel).await
        };

        let error = tokio::select! {
            finished = timeout(limit, finishing) => match finished {
                Ok(Ok(Finished { error })) => Some(error).filter(|error| !error.is_empty()),
                Ok(Err(_)) => Some("the deploy has crashed, or has run out of memory".into()),
                Err(_) => Some(format!("the deploy has not begun within {}", proto::units::duration(limit))),
            },
            _ = serving => Some("the manager cannot serve the deploy".into()),
        };
        Outcome { output: transcript.text(), error }
    }
}

/// Returns the process, the channel for its messages, and its connection to the API.
fn spawn(order: &Order) -> io::Result<(Child, UnixStream, UnixStream)> {
    let (channel, their_channel) = UnixStream::pair()?;
    let (connection, their_connection) = UnixStream::pair()?;

    let mut command = Command::new(std::env::current_exe()?.with_file_name("swarmctl"));
    command.arg0(PROGRAM_NAME).arg(&order.job.stack).current_dir("/").kill_on_drop(true);
    command.env_clear().envs(git::inherited_environment()).env("HOME", "/nonexistent");
    command.envs(order.registry_logins.as_ref().map(|logins| ("DOCKER_AUTH_CONFIG", logins.expose())));

    command.stdin(OwnedFd::from(their_connection.into_std()?));
    command.stdout(OwnedFd::from(their_channel.into_std()?));
    Ok((command.stderr(Stdio::piped()).spawn()?, channel, connection))
}
