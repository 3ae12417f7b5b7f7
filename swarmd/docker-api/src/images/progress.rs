//! Answers with Docker's stream of JSON messages while a transfer runs.
//!
//! The answer begins with the first message, so an error before it has its own status code. The transfer ends when the client leaves.

use std::pin::pin;
use std::time::Duration;

use async_stream::stream;
use docker_json::answer::image::{Message, Progress};
use futures_util::{Stream, StreamExt};
use tokio::sync::watch;

use crate::error::Error;
use crate::response::{self, Answer};

/// The shortest time between two reports of the progress.
const INTERVAL: Duration = Duration::from_millis(100);

/// Runs `work`, which returns the last messages. `report` turns its progress into the messages before them.
pub async fn answer<P: Send + Sync + 'static>(
    mut progress: watch::Receiver<P>,
    mut report: impl FnMut(&P) -> Vec<Message> + Send + 'static,
    work: impl Future<Output = Result<Vec<Message>, Error>> + Send + 'static,
) -> Answer {
    let work = Box::pin(work);
    let messages = stream! {
        let (mut work, mut pause) = (work, pin!(tokio::time::sleep(Duration::ZERO)));
        let outcome = loop {
            let changed = async {
                pause.as_mut().await;
                progress.changed().await
            };
            tokio::select! {
                outcome = &mut work => break outcome,
                Ok(()) = changed => {}
            }
            pause.as_mut().reset(tokio::time::Instant::now() + INTERVAL);
            let messages = report(&progress.borrow_and_update());
            for message in messages {
                yield Ok(message);
            }
        };
        match outcome {
            Ok(last) => {
                let messages = report(&progress.borrow());
                for message in messages.into_iter().chain(last) {
                    yield Ok(message);
                }
            }
            Err(error) => yield Err(error),
        }
    };
    begin(messages).await
}

/// An error before the first message becomes the status of the answer.
pub async fn begin(messages: impl Stream<Item = Result<Message, Error>> + Send + 'static) -> Answer {
    let mut messages = Box::pin(messages);
    let first = messages.next().await.transpose()?;
    let messages = futures_util::stream::iter(first)
        .chain(messages.map(|message| message.unwrap_or_else(|error| Message::error(error.message))));
    Ok(lines(messages))
}

/// Each message is a chunk of its own, since docker-py decodes the chunks one by one.
pub fn lines(messages: impl Stream<Item = Message> + Send + 'static) -> response::Response {
    response::stream("application/json", messages.map(|message| response::line(&message, "\r\n")))
}

/// Remembers the last message about each layer, so that none is repeated.
#[derive(Default)]
pub struct LayerLines(Vec<Message>);

impl LayerLines {
    /// `bytes` are those that are done and those of the whole layer. Clients draw a bar for them.
    pub fn update(
        &mut self,
        index: usize,
        digest: &str,
        status: &str,
        bytes: Option<(u64, u64)>,
    ) -> Option<Message> {
        let digits = digest.split_once(':').map_or(digest, |(_, digits)| digits);
        let (current, total) = bytes.unzip();
        let message = Message {
            id: digits.get(..12).unwrap_or(digits).into(),
            progress_detail: Some(Progress { current, total }),
            ..Message::status(status.into())
        };
        if self.0.len() <= index {
            self.0.resize(index + 1, Message::default());
        }
        (std::mem::replace(&mut self.0[index], message.clone()) != message).then_some(message)
    }
}
