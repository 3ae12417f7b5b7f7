//! Asks the running daemon, of whichever release, whether it takes part in its swarm, and unlocks it.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use identity::UnlockKey;
use prost::Message as _;
use proto::local::info_response::State;
use proto::local::node_client::NodeClient;
use proto::local::{InfoRequest, UnlockRequest};
use proto::upgrade::command::Kind;
use proto::upgrade::{Command, Empty, Reply};
use proto::wire::GetUnlockKeyRequest;
use proto::wire::ca_client::CaClient;
use swarm_client::socket;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::probation::Health;
use crate::config::Settings;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Probe {
    upgrade_socket: PathBuf,
    client_socket: PathBuf,
    /// It is never written to disk, so after a power cut the operator must unlock the manager.
    unlock_key: Option<UnlockKey>,
}

impl Probe {
    pub fn new(settings: &Settings) -> Self {
        Self {
            upgrade_socket: settings.upgrade_socket(),
            client_socket: settings.socket.clone(),
            unlock_key: None,
        }
    }

    pub async fn fetch_unlock_key(&mut self) -> Result<()> {
        let channel = socket::connect_lazily(self.client_socket.clone());
        let fetch = async {
            if !NodeClient::new(channel.clone()).info(InfoRequest::QUICK).await?.get_ref().control_available {
                return Ok(Vec::new());
            }
            let answer = CaClient::new(channel.clone()).get_unlock_key(GetUnlockKeyRequest {}).await?;
            anyhow::Ok(answer.into_inner().unlock_key)
        };

        let key =
            timeout(3 * ANSWER_TIMEOUT, Box::pin(fetch)).await.context("the daemon does not answer")??;
        self.unlock_key = UnlockKey::from_bytes(&key).ok();
        Ok(())
    }

    pub async fn health(&self) -> Health {
        let Ok(Ok(Reply { error, .. })) = timeout(ANSWER_TIMEOUT, self.ask()).await else {
            return Health::Unhealthy("it does not answer".into());
        };
        if error.is_empty() {
            return Health::Healthy;
        }

        let mut daemon = NodeClient::new(socket::connect_lazily(self.client_socket.clone()));
        let info = timeout(ANSWER_TIMEOUT, daemon.info(InfoRequest::QUICK)).await;
        if matches!(info, Ok(Ok(info)) if info.get_ref().state() == State::Locked) {
            let Some(key) = &self.unlock_key else { return Health::AwaitsOperator };
            // The next probe shows whether this has worked.
            let _ =
                timeout(ANSWER_TIMEOUT, daemon.unlock(UnlockRequest { unlock_key: key.to_string() })).await;
        }
        Health::Unhealthy(error)
    }

    async fn ask(&self) -> Result<Reply> {
        let mut stream = UnixStream::connect(&self.upgrade_socket).await?;
        stream.write_all(&Command { kind: Some(Kind::CheckHealth(Empty {})) }.encode_to_vec()).await?;
        stream.shutdown().await?;

        let mut reply = Vec::new();
        stream.read_to_end(&mut reply).await?;
        Ok(Reply::decode_length_delimited(&reply[..])?)
    }
}
