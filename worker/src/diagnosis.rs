//! Answers the questions that managers ask for `swarmctl network trace`. See `docs/operate/network-diagnosis.md`.
//!
//! A question is about a task of this node and one of its networks. The answer says what the managers have sent, what
//! the kernel has, or how far a probe came; the manager decides what that means. Nothing is changed, and without a
//! trace this module does nothing.
//!
//! Invariant: at most [`MAX_QUESTIONS`] questions are answered and [`MAX_CAPTURES`] probes captured at the same time,
//! each for a bounded time.

pub mod dns_query;
mod messages;
mod overlay;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::local_address::ANY_PORT;
use crate::task_network::sandbox_key;
use engine::network::{Networks, SandboxState};
use engine::network_config::network_key;
use netdriver::{Capture, CaptureFilter, Probe, TunnelFilter};
use nix::sys::socket::{getsockopt, sockopt};
use parking_lot::Mutex;
use proto::model::{NetworkId, TaskId};
use proto::network::question::Kind;
use proto::network::questions_client::QuestionsClient;
use proto::network::{self as wire, Answer, AnswerRequest, Question, answer};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::transport::Channel;

/// A trace asks about up to 16 tasks of a service at the same time. Further questions wait.
const MAX_QUESTIONS: usize = 16;
/// Enough for two traces to 16 tasks each. A capture keeps the network namespace of a task open.
const MAX_CAPTURES: usize = 32;
/// The time for which this node captures the packets of a probe if the manager does not ask for the result.
const CAPTURE_LIFETIME: Duration = Duration::from_secs(20);
/// Managers wait up to 15 s for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(14);

/// Captures of probes from other nodes, by the token of the probe, with the time when they are closed.
type Captures = Arc<Mutex<BTreeMap<u16, (Instant, Capture)>>>;

/// Answers the questions of a session until it ends.
pub(crate) async fn serve(
    networks: &Networks,
    mut questions: mpsc::Receiver<Question>,
    channel: Channel,
    session_id: &str,
) -> Infallible {
    let client = QuestionsClient::new(channel);
    let (mut answers, captures) = (JoinSet::new(), Captures::default());
    loop {
        tokio::select! {
            Some(question) = questions.recv(), if answers.len() < MAX_QUESTIONS => {
                let responder = Responder { networks: networks.clone(), captures: captures.clone() };
                answers.spawn(respond(responder, client.clone(), session_id.to_owned(), question));
            }
            Some(_) = answers.join_next() => {}
            () = close_expired(&captures) => {}
        }
    }
}

/// Waits for the first capture to expire and closes it, since it keeps the network namespace of a task open.
async fn close_expired(captures: &Captures) {
    let first = captures.lock().values().map(|(expiry, _)| *expiry).min();
    let Some(first) = first else { return pending().await };
    sleep_until(first).await;
    captures.lock().retain(|_, (expiry, _)| *expiry > first);
}

async fn respond(
    responder: Responder,
    mut client: QuestionsClient<Channel>,
    session_id: String,
    question: Question,
) {
    let question_id = question.id;
    let answer = timeout(ANSWER_TIMEOUT, responder.answer(question)).await;
    let answer = answer
        .unwrap_or_else(|_| refusal(format!("it could not find out within {} s", ANSWER_TIMEOUT.as_secs())));
    let request = AnswerRequest { session_id, question_id, answer: Some(answer) };
    if let Err(status) = client.answer(request).await {
        let error = identity::dial::explain(&status);
        tracing::debug!(error, "the manager did not accept an answer for a trace");
    }
}

/// An answer with the reason why the question cannot be answered. The manager puts "node ... does not answer for ...:"
/// before the reason, so "it" in a reason means this node.
fn refusal(reason: impl Into<String>) -> Answer {
    Answer { refusal: reason.into(), kind: None }
}

struct Responder {
    networks: Networks,
    captures: Captures,
}

impl Responder {
    async fn answer(&self, question: Question) -> Answer {
        let task = TaskId::from(question.task_id);
        let kind = match question.kind {
            Some(Kind::Resolve(resolve)) => self.resolve(&task, &resolve.name).await,
            Some(Kind::Look(look)) => self.observe(&task, look).await,
            Some(Kind::Listen(listen)) => self.start_capture(&task, listen.trail.unwrap_or_default()).await,
            Some(Kind::Heard(heard)) => self.finish_capture(heard.token),
            Some(Kind::Probe(probe)) => self.probe(&task, probe).await,
            Some(Kind::ListFlows(request)) => {
                self.networks.flows().list(&request.network_id).await.map(answer::Kind::Flows)
            }
            Some(Kind::ListSockets(_)) => self.list_sockets(&task).await,
            Some(Kind::ProbeOverlay(probe)) => overlay::probe(&self.networks, probe).await,
            None => Err("its version does not know this question".to_owned()),
        };
        match kind {
            Ok(kind) => Answer { refusal: String::new(), kind: Some(kind) },
            Err(reason) => refusal(reason),
        }
    }

    async fn state(&self, task: &TaskId, network: Option<&NetworkId>) -> Result<SandboxState, String> {
        let state = self.networks.sandbox_state(&sandbox_key(task), network).await;
        state.ok_or_else(|| "it has no such task, or none with a network".to_owned())
    }

    /// Resolves a name as the task would.
    async fn resolve(&self, task: &TaskId, name: &str) -> Result<answer::Kind, String> {
        let state = self.state(task, None).await?;
        let reply = dns_query::resolve(&**self.networks.kernel(), &sandbox_key(task), name).await;
        let resolver = self.networks.resolver();
        let upstream = resolver.upstream_servers(&state.network);
        Ok(answer::Kind::Resolved(wire::Resolved {
            code: reply.code,
            addresses: reply.addresses.iter().map(ToString::to_string).collect(),
            known: resolver.is_known(&sandbox_key(task), &state.network, name).unwrap_or_default(),
            forwarded_to: upstream.iter().map(|server| server.ip().to_string()).collect(),
        }))
    }

    /// Reads the state of the kernel, and adds what the managers have sent.
    async fn observe(&self, task: &TaskId, look: wire::Look) -> Result<answer::Kind, String> {
        let network = NetworkId::from(look.network_id.as_str());
        let state = self.state(task, Some(&network)).await?;
        let query = messages::path_query(task, &network, &state, &look)?;
        let path = self.networks.kernel().read_path(&query).await?;
        Ok(answer::Kind::Facts(messages::facts(&state, &look, &query, &path)))
    }

    async fn list_sockets(&self, task: &TaskId) -> Result<answer::Kind, String> {
        self.state(task, None).await?;
        let listeners = self.networks.kernel().tcp_listeners(&sandbox_key(task)).await?;
        let listening = listeners.iter().map(ToString::to_string).collect();
        Ok(answer::Kind::Sockets(wire::Sockets { listening }))
    }

    /// Starts to capture the packets of a probe from another node.
    async fn start_capture(&self, task: &TaskId, trail: wire::Trail) -> Result<answer::Kind, String> {
        let filter = self.capture_filter(task, trail).await?;
        if self.captures.lock().len() >= MAX_CAPTURES {
            return Err("it listens for too many probes at once: try again".to_owned());
        }
        let capture = self.networks.kernel().capture(&filter).await?;
        self.captures.lock().insert(filter.token, (Instant::now() + CAPTURE_LIFETIME, capture));
        Ok(answer::Kind::Listening(wire::Listening {}))
    }

    /// Stops the capture, and returns the packets of the probe that have passed.
    fn finish_capture(&self, token: u32) -> Result<answer::Kind, String> {
        let capture = u16::try_from(token).ok().and_then(|token| self.captures.lock().remove(&token));
        let (_, capture) = capture.ok_or("it does not listen for this probe any more")?;
        Ok(answer::Kind::Heard(messages::captured(capture.finish())))
    }

    /// Sends a probe from the task's network namespace.
    async fn probe(&self, task: &TaskId, probe: wire::Probe) -> Result<answer::Kind, String> {
        let (address, mut trail) =
            (messages::parse_address(&probe.address)?, probe.trail.unwrap_or_default());
        if trail.full_bytes == 0 {
            trail.full_bytes = self.path_mtu(task, address).await.unwrap_or_default();
        }
        let filter = self.capture_filter(task, trail).await?;
        let virtual_ip = Some(&probe.virtual_ip).filter(|text| !text.is_empty());
        let sent = Probe {
            sandbox: filter.sandbox.clone(),
            address,
            token: filter.token,
            full_bytes: filter.full_bytes,
            port: u16::try_from(probe.port).ok().filter(|port| *port > 0),
            virtual_ip: virtual_ip.map(|text| messages::parse_address(text)).transpose()?,
        };
        let kernel = self.networks.kernel();
        let capture = kernel.capture(&filter).await?;
        let result = kernel.probe(&sent).await?;
        let path_mtu = self.path_mtu(task, address).await.unwrap_or_default();
        Ok(answer::Kind::Probed(messages::probe_result(&result, capture.finish(), path_mtu)))
    }

    /// Bytes of the largest packet that the task's kernel sends to the address. None without a route.
    async fn path_mtu(&self, task: &TaskId, to: IpAddr) -> Option<u32> {
        let socket =
            self.networks.kernel().udp_towards(&sandbox_key(task), (to, ANY_PORT).into()).await.ok()?;
        getsockopt(&socket, sockopt::IpMtu).ok().and_then(|mtu| u32::try_from(mtu).ok())
    }

    /// The filter for the packets of a probe on this node.
    async fn capture_filter(&self, task: &TaskId, trail: wire::Trail) -> Result<CaptureFilter, String> {
        let network = NetworkId::from(trail.network_id.as_str());
        let state = self.state(task, Some(&network)).await?;
        let attachment = messages::attachment(&state, &network)?.1;
        let underlay = state.underlay.ok_or(messages::NO_TUNNEL_ADDRESS)?;
        let encrypted = attachment.network.encrypted;
        Ok(CaptureFilter {
            sandbox: sandbox_key(task),
            network: network_key(&network),
            token: u16::try_from(trail.token).map_err(|_| "a token has 16 bits")?,
            ipv6: trail.ipv6,
            full_bytes: usize::try_from(trail.full_bytes).unwrap_or_default().clamp(84, 65_535),
            tunnel: attachment.network.vni().filter(|_| !trail.local).map(|vni| TunnelFilter {
                ipv6: underlay.local.is_ipv6(),
                port: underlay.port,
                vni,
                spis: encrypted.then_some((trail.request_spis, trail.reply_spis)),
            }),
        })
    }
}
