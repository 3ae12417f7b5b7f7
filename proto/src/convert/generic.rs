//! Converts generic resources.

use std::collections::BTreeMap;

use super::Error;
use super::scalar::{amount, amount_out, each, id, required};
use crate::model::GenericResource;
use crate::wire;
use crate::wire::generic_resource::Resource;

impl TryFrom<wire::GenericResource> for GenericResource {
    type Error = Error;

    fn try_from(resource: wire::GenericResource) -> Result<Self, Error> {
        Ok(match required("resource", resource.resource)? {
            Resource::NamedResourceSpec(named) => {
                Self::Named { kind: id("kind", named.kind)?, name: named.value }
            }
            Resource::DiscreteResourceSpec(discrete) => {
                Self::Discrete { kind: id("kind", discrete.kind)?, count: amount("value", discrete.value)? }
            }
        })
    }
}

impl From<&GenericResource> for wire::GenericResource {
    fn from(resource: &GenericResource) -> Self {
        let resource = match resource.clone() {
            GenericResource::Named { kind, name } => {
                Resource::NamedResourceSpec(wire::NamedGenericResource { kind, value: name })
            }
            GenericResource::Discrete { kind, count } => {
                Resource::DiscreteResourceSpec(wire::DiscreteGenericResource {
                    kind,
                    value: amount_out(count),
                })
            }
        };
        Self { resource: Some(resource) }
    }
}

pub(super) fn reservations_in(resources: Vec<wire::GenericResource>) -> Result<BTreeMap<String, u64>, Error> {
    let mut counts = BTreeMap::new();
    for resource in each("generic", resources, GenericResource::try_from)? {
        if matches!(resource, GenericResource::Named { .. }) {
            return Err(Error::invalid(
                "generic",
                resource,
                "a number, such as gpu=1: the scheduler chooses which ones",
            ));
        }
        if counts.insert(resource.kind().to_owned(), resource.count()).is_some() {
            return Err(Error::invalid("generic", resource, "each kind once"));
        }
    }
    Ok(counts)
}

pub(super) fn reservations_out(counts: &BTreeMap<String, u64>) -> Vec<wire::GenericResource> {
    counts
        .iter()
        .map(|(kind, count)| (&GenericResource::Discrete { kind: kind.clone(), count: *count }).into())
        .collect()
}
