//! The commands of `swarmctl`.

mod audit;
mod backup;
mod completion;
mod container;
mod context;
mod dashboard;
mod data;
mod dial_stdio;
mod events;
pub(crate) mod image;
mod import;
mod info;
mod inspect;
mod man;
mod network;
mod node;
mod notify;
mod oidc;
mod prune;
mod route;
pub(crate) mod service;
pub mod stack;
mod stats;
mod status;
mod swarm;
mod task;
mod token;
mod version;
mod volume;

use anyhow::Result;
use clap::Subcommand;
use proto::model::DataKind;

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use self::container::Transfer;
use crate::client::Client;
use crate::client::engine_api::EngineApi;
use crate::client::host::HostOptions;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Create, join, leave and configure a swarm
    #[command(subcommand)]
    Swarm(swarm::Command),
    /// Manage nodes
    #[command(subcommand)]
    Node(node::Command),
    /// Manage networks
    #[command(subcommand)]
    Network(network::Command),
    /// Manage services
    #[command(subcommand)]
    Service(service::Command),
    /// Deploy and manage Compose projects
    #[command(subcommand)]
    Stack(stack::Command),
    /// List and inspect tasks, and run commands in them on any node
    #[command(subcommand)]
    Task(task::Command),
    /// Reach a port of a task from this machine, without publishing it
    PortForward(task::port_forward::PortForward),
    /// Manage secrets
    #[command(subcommand)]
    Secret(data::Command),
    /// Manage configs
    #[command(subcommand)]
    Config(data::Command),
    /// Manage the images on this node, and those that the swarm holds
    #[command(subcommand)]
    Image(image::Command),
    /// Manage the containers on this machine
    #[command(subcommand)]
    Container(container::Command),
    /// Manage the volumes on this machine or on other nodes
    #[command(subcommand)]
    Volume(volume::Command),
    /// Show HTTPS routes and their certificates
    #[command(subcommand)]
    Route(route::Command),
    /// Manage access tokens
    #[command(subcommand)]
    Token(token::Command),
    /// Let people sign in to the dashboard through OpenID Connect
    #[command(subcommand)]
    Oidc(oidc::Command),
    /// Manage the swarms that this client knows
    #[command(subcommand)]
    Context(context::Command),
    /// List the swarm's problems, and exit with 1 if there are any
    Status(status::Status),
    /// Back up and restore volumes
    #[command(subcommand)]
    Backup(backup::Command),
    /// Send the swarm's problems to a chat, a phone or a mailbox
    #[command(subcommand)]
    Notify(notify::Command),
    /// List who has changed what, and each exec
    Audit(audit::Audit),
    /// Switch the dashboard on, and print a link with a one-time login
    Dashboard(dashboard::Dashboard),
    /// Move in from another orchestrator
    #[command(subcommand)]
    Import(import::Command),
    #[command(flatten)]
    OfContainers(container::Common),
    /// List the containers on this machine
    Ps(container::Ps),
    /// Show containers, images, networks or volumes in detail
    Inspect(inspect::Inspect),
    /// Pull an image from its registry
    Pull(image::pull::Pull),
    /// Stream the events of this machine and the swarm
    Events(events::Events),
    /// Show the state of this node
    Info(info::Info),
    /// Show the versions of client and daemon
    Version(version::Version),
    /// Print a completion script for a shell
    Completion(completion::Completion),
    /// Write the manual pages to a folder
    #[command(hide = true)]
    Man(man::Man),
    /// Connect standard input and output to the daemon
    #[command(hide = true)]
    DialStdio(dial_stdio::DialStdio),
}

impl Command {
    /// `root` returns the whole command line, of which this is one command.
    pub async fn run(self, host: &HostOptions, root: fn() -> clap::Command) -> Result<()> {
        match self {
            Self::Completion(command) => command.run(&root()),
            Self::Man(command) => command.run(root()),
            Self::DialStdio(command) => command.run(host),
            Self::Context(command) => command.run(host).await,
            Self::Route(command) => command.run(&Client::connect(host).await?).await,
            Self::Token(command) => command.run(&Client::connect(host).await?).await,
            Self::Oidc(command) => command.run(&Client::connect(host).await?).await,
            Self::Status(command) => command.run(&Client::connect(host).await?).await,
            Self::Backup(command) => Box::pin(command.run(host)).await,
            Self::Notify(command) => command.run(&Client::connect(host).await?).await,
            Self::Audit(command) => command.run(&Client::connect(host).await?).await,
            Self::Dashboard(command) => command.run(&Client::connect(host).await?).await,
            Self::Version(command) => command.run(host).await,
            Self::Swarm(command) => command.run(&Client::connect(host).await?).await,
            Self::Node(command) => command.run(host).await,
            Self::Network(command) => command.run(&Client::connect(host).await?).await,
            Self::Service(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Stack(command) => command.run(host).await,
            Self::Task(command) => command.run(&Client::connect(host).await?).await,
            Self::PortForward(command) => Box::pin(command.run(&Client::connect(host).await?)).await,
            Self::Secret(command) => command.run(&Client::connect(host).await?, DataKind::Secret).await,
            Self::Config(command) => command.run(&Client::connect(host).await?, DataKind::Config).await,
            Self::Image(command) => command.run(&Client::connect(host).await?).await,
            Self::Import(command) => Box::pin(command.run(host)).await,
            Self::Container(command) => command.run(&EngineApi::new(host)?).await,
            Self::OfContainers(command) => command.run(&EngineApi::new(host)?).await,
            Self::Volume(command) => command.run(&Client::connect(host).await?).await,
            Self::Ps(command) => command.run(&EngineApi::new(host)?).await,
            Self::Inspect(command) => command.run(&EngineApi::new(host)?).await,
            Self::Pull(command) => command.run(&EngineApi::new(host)?).await,
            Self::Events(command) => command.run(&EngineApi::new(host)?).await,
            Self::Info(command) => command.run(&Client::connect(host).await?).await,
        }
    }
}
