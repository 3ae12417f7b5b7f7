//! Calls the manager on behalf of a browser: with its token, from its address, and with no other rights.

use std::net::SocketAddr;

use http::header::{AUTHORIZATION, ORIGIN};
use http::{HeaderMap, HeaderValue, Request};
use identity::{Connection, Peer};
use proto::account::WhoAmIRequest;
use proto::account::accounts_client::AccountsClient;
use proto::backup::backups_client::BackupsClient;
use proto::capabilities;
use proto::image::images_client::ImagesClient;
use proto::local::node_client::NodeClient;
use proto::model::Grant;
use proto::operation::operations_client::OperationsClient;
use proto::recovery::verifications_client::VerificationsClient;
use proto::route::certificates_client::CertificatesClient;
use proto::source::image_updates_client::ImageUpdatesClient;
use proto::source::sources_client::SourcesClient;
use proto::standby::standbys_client::StandbysClient;
use proto::stats::summaries_client::SummariesClient;
use proto::volume::volumes_client::VolumesClient;
use proto::wire::control_client::ControlClient;
use swarm_client::{MAX_ANSWER_BYTES, Object, Transport};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;

pub type Result<T> = std::result::Result<T, Status>;

#[derive(Clone)]
pub struct Api(Transport);

pub struct User {
    pub name: String,
    pub grant: Grant,
}

impl Api {
    /// With a `foreign_origin`, the manager refuses and records every call.
    pub fn new(
        routes: Routes,
        remote: SocketAddr,
        token: Option<HeaderValue>,
        foreign_origin: Option<HeaderValue>,
    ) -> Self {
        let token = token.unwrap_or(HeaderValue::from_static(""));
        let mut headers = HeaderMap::from_iter([(AUTHORIZATION, token)]);
        headers.extend(foreign_origin.map(|origin| (ORIGIN, origin)));
        Self::with_headers(routes, remote, headers)
    }

    /// For the calls of a sign-in, which take no token.
    pub fn of_visitor(routes: Routes, remote: SocketAddr) -> Self {
        Self::with_headers(routes, remote, HeaderMap::new())
    }

    fn with_headers(routes: Routes, remote: SocketAddr, headers: HeaderMap) -> Self {
        let as_browser = routes.map_request(move |mut request: Request<Body>| {
            request.extensions_mut().insert(Connection::new(Peer::Anonymous, Some(remote)));
            request.headers_mut().extend(headers.clone());
            request
        });
        Self(Transport::new(capabilities::reporting(as_browser.map_err(|never| match never {}))))
    }

    pub fn transport(&self) -> Transport {
        self.0.clone()
    }

    pub fn accounts(&self) -> AccountsClient<Transport> {
        AccountsClient::new(self.transport())
    }

    pub fn control(&self) -> ControlClient<Transport> {
        ControlClient::new(self.transport()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn node(&self) -> NodeClient<Transport> {
        NodeClient::new(self.transport()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn summaries(&self) -> SummariesClient<Transport> {
        SummariesClient::new(self.transport())
    }

    pub fn images(&self) -> ImagesClient<Transport> {
        ImagesClient::new(self.transport()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn volumes(&self) -> VolumesClient<Transport> {
        VolumesClient::new(self.transport())
    }

    pub fn backups(&self) -> BackupsClient<Transport> {
        BackupsClient::new(self.transport()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn operations(&self) -> OperationsClient<Transport> {
        OperationsClient::new(self.transport())
    }

    pub fn standbys(&self) -> StandbysClient<Transport> {
        StandbysClient::new(self.transport())
    }

    pub fn verifications(&self) -> VerificationsClient<Transport> {
        VerificationsClient::new(self.transport())
    }

    pub fn certificates(&self) -> CertificatesClient<Transport> {
        CertificatesClient::new(self.transport())
    }

    pub fn sources(&self) -> SourcesClient<Transport> {
        SourcesClient::new(self.transport())
    }

    pub fn image_updates(&self) -> ImageUpdatesClient<Transport> {
        ImageUpdatesClient::new(self.transport())
    }

    pub async fn user(&self) -> Result<User> {
        let answer = self.accounts().who_am_i(WhoAmIRequest {}).await?.into_inner();
        Ok(User { name: answer.name, grant: model(answer.grant.unwrap_or_default())? })
    }

    pub async fn get<T: Object>(&self, id: &str) -> Result<T> {
        model(T::request_one(self.control(), id.into()).await?.ok_or_else(|| missing(T::KIND, id))?)
    }
}

pub fn model<W, M: TryFrom<W, Error = proto::convert::Error>>(message: W) -> Result<M> {
    M::try_from(message).map_err(|error| Status::internal(error.to_string()))
}

pub fn missing(kind: &str, name: &str) -> Status {
    Status::not_found(format!("there is no {kind} {name}; it may have been removed"))
}
