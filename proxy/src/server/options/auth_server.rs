//! Sends a subrequest to an authentication server, and reads its whole answer.
//!
//! A server outside the swarm becomes a service with one task for each of its addresses. So both kinds get
//! the connections and retries of any other request.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Response, Version};
use http_body_util::{BodyExt as _, Either, Full, Limited};
use parking_lot::Mutex;
use proto::model::{AuthUrl, TaskRoots, TaskTls};
use proto::route::{RoutedService, Routing};

use crate::server::backend::{Answer, TaskFailure};
use crate::server::dedicated::authenticates_connection;
use crate::server::error::AuthError;
use crate::server::headers::remove_hop_by_hop;
use crate::server::resolver::resolve;
use crate::server::retry::{Attempts, Verdict};
use crate::server::service::Service;
use crate::server::task_tls::TlsClient;
use crate::server::transport::Transport;

const MAX_ANSWER_BYTES: usize = 1 << 20;

pub struct AuthServer {
    pub url: AuthUrl,
    tls: Option<Arc<TlsClient>>,
    external: Mutex<External>,
}

#[derive(Default)]
struct External {
    addresses: Vec<IpAddr>,
    service: Arc<Service>,
}

impl AuthServer {
    pub fn new(url: &AuthUrl) -> Self {
        let verified = TaskTls { roots: TaskRoots::System, name: None };
        let tls = url.has_tls.then(|| TlsClient::new(&verified, &Routing::default()));
        Self { url: url.clone(), tls, external: Mutex::default() }
    }

    /// `service` is the service of the swarm that the URL names, if the table has it.
    pub async fn ask(
        &self,
        service: Option<Arc<Service>>,
        head: &Parts,
    ) -> Result<Response<Bytes>, AuthError> {
        let service = match self.url.service() {
            Some(_) => service.ok_or(AuthError::NoTask)?,
            None => Box::pin(self.external_service()).await?,
        };

        let Answer { response, lease } = send(&service, head, &self.transport()?).await?;
        let (mut answer, body) = response.into_parts();
        if !(200..500).contains(&answer.status.as_u16()) {
            return Err(AuthError::Status(answer.status));
        }

        let body = Limited::new(body, MAX_ANSWER_BYTES).collect().await.map_err(AuthError::Body)?;
        // Otherwise the next client would inherit a login that is tied to the connection.
        if !authenticates_connection(&head.headers) {
            lease.release();
        }

        answer.version = Version::HTTP_11;
        remove_hop_by_hop(&mut answer.headers);
        Ok(Response::from_parts(answer, body.to_bytes()))
    }

    fn transport(&self) -> Result<Transport, AuthError> {
        let mut transport = Transport::plain(self.url.port);
        if let Some(tls) = &self.tls {
            transport.profile.tls = Some(tls.peer(&self.url.host).ok_or(AuthError::Name)?);
        }
        Ok(transport)
    }

    async fn external_service(&self) -> Result<Arc<Service>, AuthError> {
        let addresses = resolve(&self.url.host).await.map_err(AuthError::Resolve)?;

        let mut external = self.external.lock();
        if external.addresses != addresses {
            let backends =
                addresses.iter().map(|address| (address.to_string(), address.to_string())).collect();
            *external = External { addresses, service: Arc::default() };
            external.service.update(&RoutedService { backends, ..RoutedService::default() });
        }
        Ok(external.service.clone())
    }
}

async fn send(service: &Service, head: &Parts, transport: &Transport) -> Result<Answer, AuthError> {
    let failed =
        |failure: TaskFailure| AuthError::Task { task: failure.backend.task.clone(), source: failure.error };
    let mut body = Either::Left(Full::default());
    let mut attempts = Attempts::new(&head.method, &body, transport);

    while let Some(backend) = service.choose(None, &mut attempts.failed).await {
        let error = match backend.send(head, body, transport, attempts.reuse).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        body = match attempts.judge(error) {
            Verdict::Retry(body) => body,
            Verdict::GiveUp(failure) => return Err(failed(failure)),
        };
    }
    Err(attempts.failed.pop().map_or(AuthError::NoTask, failed))
}
