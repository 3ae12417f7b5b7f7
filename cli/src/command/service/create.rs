//! `service create`: creates a service.

use std::time::SystemTime;

use anyhow::Result;
use clap::{Args, ValueEnum};
use proto::model::{Mode, default_service_name};
use proto::wire;

use super::options::{self, Options};
use super::restart;
use crate::client::{Client, idempotent};
use crate::input::environment::Environment;
use crate::input::list_changes::change_ulimits;
use crate::input::publish::{self, Publish};
use crate::input::settings::{self, DataFlag};
use crate::output::warning::{note, warn};
use crate::progress::{Change, WaitOptions, service_of};
use crate::units;

#[derive(Debug, Args)]
#[command(args_override_self = true, mut_args = options::with_any_value)]
pub struct Create {
    /// Name of the service [default: the name of the image and a random suffix]
    #[arg(long)]
    name: Option<String>,
    /// Service mode: replicated (--replicas tasks), global (one task on each node), or a job of either kind, whose tasks run to completion
    #[arg(long, value_enum, ignore_case = true, default_value_t)]
    mode: ServiceMode,
    #[command(flatten)]
    options: Options,
    /// Attach to a network: a name, host, none, or
    /// name=<network>,alias=<name>,ip=<address>,ip6=<address>
    #[arg(long, value_name = "NETWORK", value_parser = settings::network)]
    network: Vec<wire::NetworkAttachmentConfig>,
    /// Publish a port: [[<address>:]<published>:]<target>[/<protocol>], or
    /// published=<port>,target=<port>,protocol=tcp|udp|sctp,mode=ingress|host,host-ip=<address>,allow=<subnet>
    #[arg(short, long, value_name = "PORT", value_parser = publish::parse)]
    publish: Vec<Publish>,
    #[command(flatten)]
    environment: Environment,
    /// Label of the service
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label: Vec<(String, String)>,
    /// Label of the containers
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    container_label: Vec<(String, String)>,
    /// Mount: type=volume|bind|tmpfs,source=…,target=…,readonly,…; a field with a comma in it needs double quotes around it
    #[arg(long, value_parser = settings::mount)]
    mount: Vec<wire::Mount>,
    /// Secret for the containers: a name, or source=<name>,target=<file>,uid=…,gid=…,mode=…; env=<variable> instead
    /// of a file; follow=false keeps this version
    #[arg(long, value_parser = settings::data)]
    secret: Vec<DataFlag>,
    /// Config for the containers, written like --secret
    #[arg(long, value_parser = settings::data)]
    config: Vec<DataFlag>,
    /// Device of the node: <path>[:<path in the container>][:<r, w and m>], or a CDI name; needs "swarm update
    /// --allow-devices"
    #[arg(long, value_parser = settings::device)]
    device: Vec<String>,
    /// Generic resource that is reserved for each task: <kind>=<number>
    #[arg(long, value_name = "RESOURCE", value_parser = settings::generic_resource)]
    generic_resource: Vec<wire::GenericResource>,
    /// Placement constraint that a node must meet to run the tasks, such as node.labels.zone==east
    #[arg(long, value_name = "EXPRESSION")]
    constraint: Vec<String>,
    /// Spread the tasks evenly over the values of a node label, such as spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE", value_parser = settings::preference)]
    placement_pref: Vec<wire::PlacementPreference>,
    /// Supplementary group of the user in the containers
    #[arg(long)]
    group: Vec<String>,
    /// Entry of /etc/hosts: <host>:<address>; host-gateway stands for the address of the task's node
    #[arg(long, value_parser = settings::extra_host)]
    host: Vec<String>,
    /// DNS server
    #[arg(long, value_name = "ADDR")]
    dns: Vec<std::net::IpAddr>,
    /// DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// DNS resolver option
    #[arg(long, value_name = "OPTION")]
    dns_option: Vec<String>,
    /// Kernel parameter (sysctl) of the containers
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    sysctl: Vec<(String, String)>,
    /// Resource limit: <name>=<soft>[:<hard>]
    #[arg(long, value_parser = settings::ulimit)]
    ulimit: Vec<wire::container_spec::Ulimit>,
    #[command(flatten)]
    wait_options: WaitOptions,
    /// The image and its arguments; everything after the image is passed to the container
    #[arg(value_names = ["IMAGE", "ARG"], num_args = 1.., required = true, trailing_var_arg = true)]
    image: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum ServiceMode {
    #[default]
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

impl From<ServiceMode> for Mode {
    fn from(mode: ServiceMode) -> Self {
        match mode {
            ServiceMode::Replicated => Self::Replicated { replicas: 1 },
            ServiceMode::Global => Self::Global,
            ServiceMode::ReplicatedJob => Self::ReplicatedJob { max_concurrent: 0, completions: 1 },
            ServiceMode::GlobalJob => Self::GlobalJob,
        }
    }
}

impl Create {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (wait_options, image_options) = (self.wait_options, self.options.image);
        let mut spec = self.spec()?;
        let task = spec.task.get_or_insert_default();
        let resolved = image_options.resolve(client, task.container_mut(), "").await;
        resolved.apply(task);
        let request = wire::CreateServiceRequest { spec: Some(spec) };
        let created =
            idempotent::send(request, async |request| client.control().create_service(request).await);
        let created = created.await?;
        let service = service_of(created.service)?;
        created.warnings.iter().for_each(warn);
        restart::warning(&service.spec.task.restart).into_iter().for_each(warn);
        resolved.show_warning();
        try_println!("{}", service.id)?;
        options::announcement(None, &service, SystemTime::now()).into_iter().for_each(note);
        wait_options.wait_for_change(client, &Change::new(None, service)).await
    }

    pub(super) fn spec(self) -> Result<wire::ServiceSpec> {
        let mut args = self.image.into_iter();
        let image = args.next().unwrap_or_default();
        let name = self.name.unwrap_or_else(|| default_service_name(&image, rand::random()));
        let mut spec = wire::ServiceSpec {
            annotations: Some(wire::Annotations { name, labels: units::map(&self.label) }),
            ..Default::default()
        };
        let ports = self.publish.iter().flat_map(Publish::ports);
        spec.endpoint.get_or_insert_default().ports = ports.map(|config| (&config).into()).collect();
        let options = self.options;
        let env = self.environment.variables()?;
        let task = spec.task.get_or_insert_default();
        task.networks = self.network;
        task.resources.get_or_insert_default().reservations.get_or_insert_default().generic =
            self.generic_resource;
        let placement = task.placement.get_or_insert_default();
        placement.constraints = self.constraint;
        placement.preferences = self.placement_pref;
        let dns = wire::container_spec::DnsConfig {
            nameservers: self.dns.iter().map(ToString::to_string).collect(),
            search: self.dns_search,
            options: self.dns_option,
        };
        *task.container_mut() = wire::ContainerSpec {
            image,
            args: args.collect(),
            env,
            labels: units::map(&self.container_label),
            mounts: self.mount,
            groups: self.group,
            hosts: self.host,
            dns_config: Some(dns),
            secrets: self.secret.iter().map(Into::into).collect(),
            configs: self.config.iter().map(Into::into).collect(),
            devices: self.device,
            sysctls: units::map(&self.sysctl),
            ..Default::default()
        };
        change_ulimits(&mut task.container_mut().ulimits, &self.ulimit, &[]);
        options.apply(options.scaling.initial(self.mode.into()), &mut spec)?;
        Ok(spec)
    }
}
