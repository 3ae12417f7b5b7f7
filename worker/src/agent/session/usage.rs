//! Asks the manager of a session which volumes and images the services need.

use engine::services::{Manager, Usage};
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::{GetUsageRequest, ReportRemovedVolumesRequest};
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(super) struct Client {
    dispatcher: DispatcherClient<Channel>,
    session_id: String,
}

impl Client {
    pub fn new(channel: Channel, session_id: &str) -> Self {
        Self { dispatcher: DispatcherClient::new(channel), session_id: session_id.to_owned() }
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
