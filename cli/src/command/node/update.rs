//! `node update`: changes the availability, role or labels of a node.

use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use proto::model;

use super::{drain, spec};
use crate::client::{Client, resolve};
use crate::command::swarm::Availability;
use crate::command::volume::moving::MoveOptions;
use crate::input::list_changes::change_map;
use crate::output::warning::warn;
use crate::units;

#[derive(Debug, Args)]
pub struct Update {
    /// Availability of the node for tasks
    #[arg(long, value_enum, ignore_case = true)]
    availability: Option<Availability>,
    /// Role of the node: worker or manager
    #[arg(long, value_enum, ignore_case = true)]
    role: Option<Role>,
    /// Add or change a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = units::pair)]
    label_add: Vec<(String, String)>,
    /// Remove the label with this key
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// With --availability drain: move the node's volumes to other nodes, with their services
    #[arg(long, conflicts_with_all = ["role", "label_add", "label_rm"])]
    move_volumes: bool,
    /// With --move-volumes: drain even if that deletes unnamed volumes that end with their tasks, such as caches
    #[arg(long, requires = "move_volumes")]
    force: bool,
    #[command(flatten)]
    move_options: MoveOptions,
    #[arg(value_name = "NODE")]
    node: String,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    Worker,
    Manager,
}

impl Update {
    pub async fn run(self, client: &Client) -> Result<()> {
        let is_drain = matches!(self.availability, Some(Availability::Drain));
        if self.move_volumes && !is_drain {
            bail!("--move-volumes needs --availability drain");
        }
        if !self.move_volumes && self.move_options != MoveOptions::default() {
            bail!("--rate-limit, --keep and --detach need --move-volumes");
        }
        if self.availability.is_none()
            && self.role.is_none()
            && self.label_add.is_empty()
            && self.label_rm.is_empty()
        {
            bail!("nothing to change: use --availability, --role, --label-add or --label-rm");
        }

        if self.move_volumes {
            drain::with_volumes(client, &self.node, &self.move_options, self.force).await?;
        } else {
            // A change of role may be meant for the machine's former entry.
            let node = match self.role {
                None => resolve::machine(client, &self.node).await?.id.to_string(),
                Some(_) => self.node.clone(),
            };
            spec::update(client, &node, |spec| self.apply(spec)).await?;
        }
        try_println!("{}", self.node)?;

        if is_drain && !self.move_options.detach {
            // The node is drained by now, so a manager that cannot list volumes must not fail the command.
            drain::warnings(client, &self.node).await.unwrap_or_default().iter().for_each(warn);
        }
        Ok(())
    }

    fn apply(&self, spec: &mut model::NodeSpec) -> Result<bool> {
        if let Some(availability) = self.availability {
            spec.availability = proto::wire::node_spec::Availability::from(availability).into();
        }
        if let Some(role) = self.role {
            spec.desired_role = match role {
                Role::Worker => model::Role::Worker,
                Role::Manager => model::Role::Manager,
            };
        }
        let labels = &mut spec.annotations.labels;
        if let Some(missing) = self.label_rm.iter().find(|key| !labels.contains_key(key)) {
            bail!("--label-rm {missing}: node {} has no such label", self.node);
        }
        labels.edit(|labels| change_map(labels, &self.label_add, &self.label_rm));
        Ok(true)
    }
}
