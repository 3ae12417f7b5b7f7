//! Sends the heartbeats of a session: on one stream if the manager offers that, and otherwise as separate calls.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::wire::dispatcher_client::DispatcherClient;
use crate::wire::{HeartbeatRequest, HeartbeatResponse, SessionMessage};

pub struct Heartbeats {
    dispatcher: DispatcherClient<Channel>,
    request: HeartbeatRequest,
    can_stream: bool,
    /// The first heartbeat opens it.
    stream: Option<(mpsc::Sender<HeartbeatRequest>, Streaming<HeartbeatResponse>)>,
}

impl Heartbeats {
    pub fn new(channel: Channel, session: &SessionMessage) -> Self {
        Self {
            dispatcher: DispatcherClient::new(channel),
            request: HeartbeatRequest { session_id: session.session_id.clone(), leaving: false },
            can_stream: session.can_stream_heartbeats,
            stream: None,
        }
    }

    /// Sends one heartbeat and waits for its answer. If this fails or is cancelled, the caller must end the session.
    pub async fn send(&mut self) -> Result<HeartbeatResponse, Status> {
        let request = self.request.clone();
        if !self.can_stream {
            return Ok(self.dispatcher.heartbeat(request).await?.into_inner());
        }
        let answers = if let Some((requests, answers)) = &mut self.stream {
            // If the call has ended, `answers` has the reason.
            let _ = requests.send(request).await;
            answers
        } else {
            let (requests, queued) = mpsc::channel(1);
            requests.try_send(request).expect("the queue is open and empty");
            let answers = self.dispatcher.stream_heartbeats(ReceiverStream::new(queued)).await?.into_inner();
            &mut self.stream.insert((requests, answers)).1
        };
        answers.message().await?.ok_or_else(|| Status::unavailable("the manager has ended the stream"))
    }
}
