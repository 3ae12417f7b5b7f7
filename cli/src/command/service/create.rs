//! `service create`: creates a service.

use anyhow::Result;
use clap::{Args, ValueEnum};
use proto::model::default_service_name;
use proto::wire;
use proto::wire::service_spec::Mode;

use super::options::{Options, container};
use super::restart;
use crate::client::Client;
use crate::environment::Environment;
use crate::idempotent;
use crate::progress::WaitOptions;
use crate::publish::{self, Publish};
use crate::warning::warn;
use crate::{settings, units};

#[derive(Debug, Args)]
pub struct Create {
    /// Name of the service [default: the name of the image and a random suffix]
    #[arg(long)]
    name: Option<String>,
    /// Service mode: replicated (--replicas tasks) or global (one task on each node)
    #[arg(long, value_enum, ignore_case = true, default_value_t)]
    mode: ServiceMode,
    #[command(flatten)]
    options: Options,
    /// Attach to a network: a name, or
    /// name=<network>,alias=<name>,ip=<address>,ip6=<address>,driver-opt=<key>=<value>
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
    /// Mount: type=bind|tmpfs,source=…,target=…; a field with a comma in it needs double quotes around it
    #[arg(long, value_parser = settings::mount)]
    mount: Vec<wire::Mount>,
    /// Placement constraint that a node must meet to run the tasks, such as node.labels.zone==east
    #[arg(long, value_name = "EXPRESSION")]
    constraint: Vec<String>,
    /// Spread the tasks evenly over the values of a node label, such as spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE", value_parser = settings::preference)]
    placement_pref: Vec<wire::PlacementPreference>,
    /// Supplementary group of the user in the containers
    #[arg(long)]
    group: Vec<String>,
    /// Entry of /etc/hosts: <host>:<address>; the address host-gateway is that of the node on which the task runs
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
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Kernel parameter (sysctl) of the containers
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    sysctl: Vec<(String, String)>,
    /// Resource limit: <name>=<soft>[:<hard>]
    #[arg(long, value_parser = settings::ulimit)]
    ulimit: Vec<wire::container_spec::Ulimit>,
    #[command(flatten)]
    wait_options: WaitOptions,
    /// The image, and arguments for its program: everything after the image is passed to the program
    #[arg(value_names = ["IMAGE", "ARG"], num_args = 1.., required = true, trailing_var_arg = true)]
    image: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum ServiceMode {
    #[default]
    Replicated,
    Global,
}

impl Create {
    pub async fn run(self, client: &Client) -> Result<()> {
        let (wait_options, image_options) = (self.wait_options, self.options.image);
        let mut spec = self.spec()?;
        let warning = image_options.resolve(client, container(spec.task.get_or_insert_default()), "").await;
        let request = wire::CreateServiceRequest { spec: Some(spec) };
        let created =
            idempotent::send(request, async |request| client.control().create_service(request).await);
        let id = {
            let service = created.await?.service.unwrap_or_default();
            restart::warning(&service).into_iter().for_each(warn);
            service.id
        };
        warning.show();
        try_println!("{id}")?;
        wait_options.wait_for(client, &id).await
    }

    fn spec(self) -> Result<wire::ServiceSpec> {
        let mut args = self.image.into_iter();
        let image = args.next().unwrap_or_default();
        let name = self.name.unwrap_or_else(|| default_service_name(&image, rand::random()));
        let mut spec = wire::ServiceSpec {
            annotations: Some(wire::Annotations { name, labels: units::map(&self.label) }),
            mode: Some(match self.mode {
                ServiceMode::Replicated => Mode::Replicated(wire::ReplicatedService { replicas: 1 }),
                ServiceMode::Global => Mode::Global(wire::GlobalService {}),
            }),
            ..Default::default()
        };
        let ports = self.publish.iter().flat_map(Publish::ports);
        spec.endpoint.get_or_insert_default().ports = ports.map(|config| (&config).into()).collect();
        let options = self.options;
        let env = self.environment.variables()?;
        let task = spec.task.get_or_insert_default();
        task.networks = self.network;
        let placement = task.placement.get_or_insert_default();
        placement.constraints = self.constraint;
        placement.preferences = self.placement_pref;
        let dns = wire::container_spec::DnsConfig {
            nameservers: self.dns.iter().map(ToString::to_string).collect(),
            search: self.dns_search,
            options: self.dns_option,
        };
        *container(task) = wire::ContainerSpec {
            image,
            args: args.collect(),
            env,
            labels: units::map(&self.container_label),
            mounts: self.mount,
            groups: self.group,
            hosts: self.host,
            dns_config: Some(dns),
            capability_add: self.cap_add,
            capability_drop: self.cap_drop,
            sysctls: units::map(&self.sysctl),
            ulimits: self.ulimit,
            ..Default::default()
        };
        options.apply(&mut spec)?;
        Ok(spec)
    }
}
