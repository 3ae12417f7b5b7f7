//! Reads the JSON of Docker's API into messages for the managers, which check the values.
//!
//! It is as lenient as Docker: names in any letter case, `null` for a missing field, unknown fields ignored. A field of
//! Docker that swarmd cannot obey is refused by its name.

mod cluster;
mod container;
mod data;
mod limits;
mod network;
mod service;

use proto::wire::{self, NodeRole, node_spec};

pub use crate::object::{Error, Object};
pub use cluster::{change_cluster, init, join};
pub use data::{config_spec, secret_spec};
pub use limits::check_limits;
pub use network::network_spec;
pub use service::service_spec;

pub const ROLES: [(&str, NodeRole); 2] = [("worker", NodeRole::Worker), ("manager", NodeRole::Manager)];
const AVAILABILITIES: [(&str, node_spec::Availability); 3] = [
    ("active", node_spec::Availability::Active),
    ("pause", node_spec::Availability::Pause),
    ("drain", node_spec::Availability::Drain),
];

/// Role and availability are required, since a default could demote a manager.
pub fn node_spec(json: &Object<'_>) -> Result<wire::NodeSpec, Error> {
    let role = json.choice("Role", &ROLES)?;
    let availability = json.choice("Availability", &AVAILABILITIES)?;
    Ok(wire::NodeSpec {
        annotations: Some(annotations(json)?),
        desired_role: role.ok_or_else(|| json.error("Role", "it is missing"))?,
        membership: node_spec::Membership::Accepted.into(),
        availability: availability.ok_or_else(|| json.error("Availability", "it is missing"))?,
    })
}

fn annotations(json: &Object<'_>) -> Result<wire::Annotations, Error> {
    Ok(wire::Annotations { name: json.get("Name")?, labels: json.get("Labels")? })
}

/// None if the driver has neither a name nor options.
fn driver(json: &Object<'_>) -> Result<Option<wire::Driver>, Error> {
    Ok(unless_default(wire::Driver { name: json.get("Name")?, options: json.get("Options")? }))
}

/// Clients send empty objects for what they do not set.
fn unless_default<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}
