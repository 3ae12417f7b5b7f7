//! Asks the manager of a session which volumes and images the services need, and reads the swarm's images.

use engine::services::{Bytes, Manager, Refusal, Usage};
use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::account::ReportExecRequest;
use proto::account::accounts_client::AccountsClient;
use proto::image::FindRequest;
use proto::image::images_client::ImagesClient;
use proto::requests::Blob;
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::{GetUsageRequest, ReportRemovedVolumesRequest};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::peer_blobs::PeerBlobs;
use crate::peers::Peers;

pub(super) struct Client {
    dispatcher: DispatcherClient<Channel>,
    accounts: AccountsClient<Channel>,
    images: ImagesClient<Channel>,
    peer_blobs: PeerBlobs,
    session_id: String,
}

impl Client {
    pub fn new(channel: Channel, transfers: Channel, peers: Peers, session_id: &str) -> Self {
        Self {
            dispatcher: DispatcherClient::new(channel.clone()),
            accounts: AccountsClient::new(channel),
            images: ImagesClient::new(transfers.clone()),
            peer_blobs: PeerBlobs::new(transfers, peers),
            session_id: session_id.to_owned(),
        }
    }
}

#[compile_once::async_trait]
impl Manager for Client {
    async fn usage(&self, volumes: Vec<String>, images: Vec<String>) -> Result<Usage, String> {
        let request = GetUsageRequest { session_id: self.session_id.clone(), volumes, images };
        let answer = self.dispatcher.clone().get_usage(request).await;
        answer.map(tonic::Response::into_inner).map_err(|status| reason(&status))
    }

    async fn report_removed(&self, volumes: Vec<String>) -> Result<(), String> {
        let request = ReportRemovedVolumesRequest { session_id: self.session_id.clone(), volumes };
        self.dispatcher
            .clone()
            .report_removed_volumes(request)
            .await
            .map(drop)
            .map_err(|status| reason(&status))
    }

    async fn report_action(&self, report: ReportExecRequest) -> Result<(), String> {
        let answer = self.accounts.clone().report_exec(report).await;
        answer.map(drop).map_err(|status| reason(&status))
    }

    async fn find_image(&self, name: String) -> Result<Option<String>, String> {
        let answer =
            self.images.clone().find(FindRequest { name }).await.map_err(|status| reason(&status))?;
        Ok(Some(answer.into_inner().digest).filter(|digest| !digest.is_empty()))
    }

    async fn read_blob(&self, blob: Blob) -> Result<Bytes, Refusal> {
        if let Some(bytes) = self.peer_blobs.read(&blob).await {
            return Ok(bytes);
        }

        let chunks = self.images.clone().read(blob).await.map_err(|status| Refusal {
            reason: identity::dial::explain(&status),
            may_pass: !matches!(status.code(), Code::PermissionDenied | Code::NotFound),
        })?;
        Ok(chunks
            .into_inner()
            .map_ok(|chunk| chunk.data)
            .map_err(|status| identity::dial::explain(&status))
            .boxed())
    }
}

fn reason(status: &Status) -> String {
    match status.code() {
        // A manager refuses calls that it does not know.
        Code::Unimplemented | Code::PermissionDenied => {
            format!("the manager may need an upgrade: {}", status.message())
        }
        _ => identity::dial::explain(status),
    }
}
