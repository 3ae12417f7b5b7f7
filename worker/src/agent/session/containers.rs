//! Asks the manager of a session for the attachments of users' containers to overlay networks.

use engine::network::attachable::{Claim, Error, Managers, Outcome};
use proto::model::Network;
use proto::network::directory_client::DirectoryClient;
use proto::network::{AttachContainersRequest, ClaimOutcome, ContainerClaim, FindAttachableRequest};
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(super) struct SessionManager {
    directory: DirectoryClient<Channel>,
    session_id: String,
}

impl SessionManager {
    pub fn new(channel: Channel, session_id: &str) -> Self {
        Self { directory: DirectoryClient::new(channel), session_id: session_id.to_owned() }
    }
}

#[compile_once::async_trait]
impl Managers for SessionManager {
    async fn find(&self, network: &str) -> Result<Network, Error> {
        let request =
            FindAttachableRequest { session_id: self.session_id.clone(), network: network.to_owned() };
        let found = self.directory.clone().find_attachable(request).await.map_err(|status| error(&status))?;
        Network::try_from(found.into_inner().network.unwrap_or_default()).map_err(malformed)
    }

    async fn attach(&self, claims: &[Claim]) -> Result<Vec<Outcome>, Error> {
        let request = AttachContainersRequest {
            session_id: self.session_id.clone(),
            claims: claims.iter().map(to_wire).collect(),
        };
        let answer =
            self.directory.clone().attach_containers(request).await.map_err(|status| error(&status))?;
        answer.into_inner().outcomes.into_iter().map(outcome).collect()
    }
}

fn to_wire(claim: &Claim) -> ContainerClaim {
    ContainerClaim {
        container_id: claim.container.clone(),
        network_id: claim.network.to_string(),
        name: claim.name.clone(),
        hostname: claim.hostname.clone(),
        aliases: claim.aliases.clone(),
        addresses: claim.addresses.iter().map(ToString::to_string).collect(),
    }
}

fn outcome(ClaimOutcome { addresses, refusal }: ClaimOutcome) -> Result<Outcome, Error> {
    if addresses.is_empty() {
        return Ok(Err(refusal));
    }
    addresses.iter().map(|text| text.parse().map_err(malformed)).collect::<Result<_, _>>().map(Ok)
}

fn malformed(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("the answer of the manager is invalid: {error}"))
}

fn error(status: &Status) -> Error {
    match status.code() {
        Code::NotFound => Error::NotFound,
        Code::FailedPrecondition => Error::Refused(status.message().to_owned()),
        // A manager of the first release refuses calls that it does not know.
        Code::Unimplemented | Code::PermissionDenied => Error::Refused(format!(
            "the manager may run a version without attachable networks: {}",
            status.message()
        )),
        _ => Error::Unavailable(identity::dial::explain(status)),
    }
}
