//! The connection to a daemon: on this machine, through SSH, or to any manager with a token.

pub(crate) mod body;
pub(crate) mod chunks;
pub(crate) mod consistency;
pub(crate) mod contexts;
pub(crate) mod engine_api;
pub(crate) mod host;
pub(crate) mod idempotent;
mod managers;
pub(crate) mod refusal;
pub(crate) mod resolve;
pub(crate) mod save;
pub(crate) mod ssh;

use std::error::Error;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, anyhow};
use nix::unistd::{Gid, Group};
use proto::account::accounts_client::AccountsClient;
use proto::backup::backups_client::BackupsClient;
use proto::field::FieldError;
use proto::image::images_client::ImagesClient;
use proto::local::InfoRequest;
use proto::local::node_client::NodeClient;
use proto::model::NodeId;
use proto::network::diagnosis_client::DiagnosisClient;
use proto::network::keys_client::KeysClient;
use proto::network::policies_client::PoliciesClient;
use proto::notify::notifications_client::NotificationsClient;
use proto::oidc::providers_client::ProvidersClient;
use proto::operation::operations_client::OperationsClient;
use proto::recovery::recoveries_client::RecoveriesClient;
use proto::recovery::verifications_client::VerificationsClient;
use proto::route::certificates_client::CertificatesClient;
use proto::source::image_updates_client::ImageUpdatesClient;
use proto::source::sources_client::SourcesClient;
use proto::standby::standbys_client::StandbysClient;
use proto::stats::summaries_client::SummariesClient;
use proto::upgrade::upgrades_client::UpgradesClient;
use proto::volume::volumes_client::VolumesClient;
use proto::wire::ca_client::CaClient;
use proto::wire::control_client::ControlClient;
use proto::wire::{SubscribeLogsMessage, SubscribeLogsRequest};
use proto::{ByteStream, Connector, account};
use swarm_client::{MAX_ANSWER_BYTES, Transport, logs, socket, transport};
use tonic::{Code, Response, Status, Streaming};

use consistency::{ControlChannel, ReadOptions};
use engine_api::EngineApi;
use host::{Host, HostOptions, SshHost};
use refusal::Refusal;

pub const BROKEN_CONNECTION: &str = "the connection to the daemon broke: check that swarmd runs, and whether the \
                                     command took effect before you repeat it";

#[derive(Clone)]
pub struct Client {
    channel: Transport,
    control: ControlChannel,
    engine: EngineApi,
    /// With https://, the `host:port` that has answered.
    manager: Option<String>,
    host: Arc<Host>,
    /// For a job: the node on which it may build, and whose API `engine` is.
    builder: Option<NodeId>,
}

impl Client {
    pub async fn connect(options: &HostOptions) -> Result<Self> {
        let (host, token_file) = options.resolve()?;
        Box::pin(Self::connect_to(host, token_file.as_deref())).await
    }

    pub async fn connect_to(host: Host, token_file: Option<&Path>) -> Result<Self> {
        let engine = EngineApi::of(host.clone());
        let (channel, manager) = match host.clone() {
            Host::Socket(path) => {
                let channel = socket::connect(path.clone()).await;
                (
                    transport(channel.map_err(|error| connection_error(&path, proto::root_cause(&error)))?),
                    None,
                )
            }
            Host::Ssh(host) => {
                let channel =
                    socket::connect_with(Connector::new(move || ssh::open(host.clone(), ssh::Api::Swarm)))
                        .await;
                (transport(channel.map_err(|error| anyhow!("{}", proto::root_cause(&error)))?), None)
            }
            Host::Managers(addrs) => {
                let (channel, manager) = managers::connect(addrs, host::read_token(token_file)?).await?;
                (channel, Some(manager))
            }
        };
        Ok(Self {
            control: ControlChannel::new(channel.clone()),
            channel,
            engine,
            manager,
            host: host.into(),
            builder: None,
        })
    }

    /// Uses an open connection to the daemon on `host`, and does not reconnect.
    pub async fn over(stream: impl ByteStream + 'static, host: SshHost) -> Result<Self> {
        Self::over_stream(stream, Host::Ssh(host)).await
    }

    /// Uses the connection that a manager has given its job, on which it has the rights of a token.
    #[cfg(target_os = "linux")]
    pub async fn of_job(stream: impl ByteStream + 'static, builder: Option<NodeId>) -> Result<Self> {
        let mut client = Self::over_stream(stream, Host::Managers(Vec::new())).await?;
        if let Some(node) = &builder {
            client.engine = client.engine_of(node);
        }
        Ok(Self { builder, manager: Some(String::new()), ..client })
    }

    async fn over_stream(stream: impl ByteStream + 'static, host: Host) -> Result<Self> {
        let mut stream = Some(stream);
        let connector = Connector::new(move || std::future::ready(stream.take().ok_or(BROKEN_CONNECTION)));
        let channel = transport(socket::connect_with(connector).await?);

        let control = ControlChannel::new(channel.clone());
        let engine = EngineApi::of(host.clone());
        Ok(Self { control, channel, engine, manager: None, host: host.into(), builder: None })
    }

    pub const fn builder(&self) -> Option<&NodeId> {
        self.builder.as_ref()
    }

    pub fn sources(&self) -> SourcesClient<Transport> {
        SourcesClient::new(Transport::new(self.control.clone())).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn image_updates(&self) -> ImageUpdatesClient<Transport> {
        ImageUpdatesClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Returns whether the daemon runs on this machine, and so sees the same files.
    pub fn is_local(&self) -> bool {
        matches!(self.host(), Host::Socket(_))
    }

    pub fn volumes(&self) -> VolumesClient<Transport> {
        VolumesClient::new(Transport::new(self.control.clone())).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn standbys(&self) -> StandbysClient<Transport> {
        StandbysClient::new(Transport::new(self.control.clone())).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn operations(&self) -> OperationsClient<Transport> {
        OperationsClient::new(Transport::new(self.control.clone()))
            .max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    /// With https://, the name or address by which this client reaches its manager.
    pub fn manager_host(&self) -> Option<&str> {
        Some(self.manager.as_ref()?.rsplit_once(':')?.0)
    }

    /// Only a token can have fewer rights.
    pub async fn is_admin(&self) -> Result<bool> {
        if self.manager.is_none() {
            return Ok(true);
        }
        let grant = self.accounts().who_am_i(account::WhoAmIRequest {}).await.answer()?.grant;
        Ok(grant.is_some_and(|grant| grant.role() == account::Role::Admin))
    }

    /// Returns the reason if the managers no longer accept the token. One that cannot be reached gives none.
    pub async fn token_refusal(&self) -> Option<String> {
        let status =
            AccountsClient::new(self.channel.clone()).who_am_i(account::WhoAmIRequest {}).await.err()?;
        if status.code() == Code::Unauthenticated {
            return Some(status.message().into());
        }

        // A new connection checks the token first, and then fails as a whole.
        let mut causes = std::iter::successors(status.source(), |&cause| cause.source());
        causes.find_map(|cause| cause.downcast_ref::<managers::Refused>()).map(ToString::to_string)
    }

    /// Returns the same connection for a command that only reads.
    pub fn for_reads(&self, options: ReadOptions) -> Self {
        Self { control: self.control.for_reads(options), ..self.clone() }
    }

    /// Like [`for_reads`](Self::for_reads), for a command without `--consistency`.
    pub fn for_local_reads(&self) -> Self {
        self.for_reads(ReadOptions::default())
    }

    /// Returns the same connection for a command that only reads unless one of its flags makes it change
    /// something.
    pub fn for_reads_unless(&self, changes: bool, options: ReadOptions) -> Self {
        if changes { self.clone() } else { self.for_reads(options) }
    }

    pub const fn engine(&self) -> &EngineApi {
        &self.engine
    }

    /// The Engine API of any node, through the managers.
    pub fn engine_of(&self, node: &NodeId) -> EngineApi {
        EngineApi::through_tunnels(self.channel.clone(), node.clone())
    }

    /// Returns false also if the daemon does not say.
    pub async fn is_manager(&self) -> bool {
        self.node().info(InfoRequest::QUICK).await.is_ok_and(|info| info.get_ref().control_available)
    }

    pub fn node(&self) -> NodeClient<Transport> {
        NodeClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn control(&self) -> ControlClient<Transport> {
        ControlClient::new(Transport::new(self.control.clone())).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn accounts(&self) -> AccountsClient<Transport> {
        AccountsClient::new(Transport::new(self.control.clone())).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn oidc_providers(&self) -> ProvidersClient<Transport> {
        ProvidersClient::new(Transport::new(self.control.clone()))
    }

    pub fn summaries(&self) -> SummariesClient<Transport> {
        let reads = self.control.for_reads(ReadOptions::default());
        SummariesClient::new(Transport::new(reads)).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn recoveries(&self) -> RecoveriesClient<Transport> {
        RecoveriesClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn verifications(&self) -> VerificationsClient<Transport> {
        VerificationsClient::new(self.channel.clone())
    }

    pub fn backups(&self) -> BackupsClient<Transport> {
        BackupsClient::new(Transport::new(self.control.clone())).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn certificates(&self) -> CertificatesClient<Transport> {
        CertificatesClient::new(self.channel.clone())
    }

    pub fn notifications(&self) -> NotificationsClient<Transport> {
        NotificationsClient::new(self.channel.clone())
    }

    pub fn upgrades(&self) -> UpgradesClient<Transport> {
        UpgradesClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn ca(&self) -> CaClient<Transport> {
        CaClient::new(self.channel.clone())
    }

    pub fn images(&self) -> ImagesClient<Transport> {
        ImagesClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    pub fn keys(&self) -> KeysClient<Transport> {
        KeysClient::new(self.channel.clone())
    }

    pub fn policies(&self) -> PoliciesClient<Transport> {
        PoliciesClient::new(self.channel.clone())
    }

    pub fn diagnosis(&self) -> DiagnosisClient<Transport> {
        DiagnosisClient::new(self.channel.clone())
    }

    pub async fn logs(
        &self,
        request: SubscribeLogsRequest,
    ) -> Result<Streaming<SubscribeLogsMessage>, Status> {
        logs::subscribe(self.channel.clone(), request).await
    }
}

/// The daemon keeps this link to its Engine API beside its own socket.
pub fn engine_socket(daemon_socket: &Path) -> PathBuf {
    daemon_socket.with_added_extension("docker")
}

pub fn connection_error(socket: &Path, cause: &(dyn Error + 'static)) -> anyhow::Error {
    let shown = socket.display();
    let cause_kind = cause.downcast_ref::<io::Error>().map(io::Error::kind);
    if cause_kind != Some(io::ErrorKind::PermissionDenied) {
        let advice = if cfg!(target_os = "linux") {
            "is swarmd running? For another socket, use --host"
        } else {
            "swarmd runs on Linux machines: name one with --host ssh://USER@MACHINE, or choose a context"
        };
        return anyhow!("cannot connect to the daemon at unix://{shown}: {cause}; {advice}");
    }
    let Ok(metadata) = socket.metadata() else {
        return anyhow!(
            "permission denied on the folder of the daemon's socket {shown}: run swarmctl as root"
        );
    };
    let group = group_name(metadata.gid());
    let remedy = match metadata.gid() {
        0 => "run swarmctl as root, for example with sudo".to_owned(),
        _ => format!(
            "run swarmctl as root, or add your user to the group (usermod -aG {group} USER) and log in again"
        ),
    };
    anyhow!(
        "permission denied on the daemon's socket {shown}, which only root and the group {group} may use: {remedy}"
    )
}

fn group_name(id: u32) -> String {
    let group = Group::from_gid(Gid::from_raw(id)).ok().flatten();
    group.map_or_else(|| id.to_string(), |group| group.name)
}

/// Turns the result of a gRPC call into its message, or into an error that explains the status.
pub trait Answer<T> {
    fn answer(self) -> Result<T>;
}

impl<T> Answer<T> for std::result::Result<Response<T>, Status> {
    fn answer(self) -> Result<T> {
        self.map(Response::into_inner).map_err(explain)
    }
}

/// A refusal that a change to another object may lift.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnmetPrecondition(String);

/// Turns a gRPC status into an error with the daemon's message, or with the status code if there is no
/// message.
pub fn explain(status: Status) -> anyhow::Error {
    // A status with a source does not come from the daemon, but from the connection.
    if status.source().is_some() {
        return anyhow!(BROKEN_CONNECTION);
    }
    match (status.code(), status.message()) {
        (Code::Unimplemented, _) => {
            anyhow!("the daemon does not support this request; does it have the same version as swarmctl?")
        }
        (code, "") => anyhow!("the daemon refused the request: {code}"),
        (_, message) if let Some(cause) = FieldError::of(&status) => {
            Refusal { message: message.into(), cause }.into()
        }
        (Code::FailedPrecondition, message) => UnmetPrecondition(message.into()).into(),
        (_, message) => anyhow!("{message}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_connection_is_not_taken_for_an_answer() {
        let broken = Status::from_error(Box::new(io::Error::other("h2 protocol error")));
        assert!(explain(broken).to_string().starts_with("the connection to the daemon broke"));
        assert_eq!(explain(Status::unavailable("no leader")).to_string(), "no leader");
    }

    #[test]
    fn a_denied_connection_names_the_socket_and_its_group() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("swarmd.sock");
        let error = |kind: io::ErrorKind| connection_error(&socket, &io::Error::from(kind)).to_string();
        let path = socket.display().to_string();
        let missing = error(io::ErrorKind::NotFound);
        assert!(missing.contains(&path) && missing.contains("is swarmd running?"), "{missing}");
        std::fs::write(&socket, "").unwrap();
        let denied = error(io::ErrorKind::PermissionDenied);
        let group = format!("the group {} may use", group_name(socket.metadata().unwrap().gid()));
        assert!(denied.contains(&path) && denied.contains(&group), "{denied}");
    }
}
