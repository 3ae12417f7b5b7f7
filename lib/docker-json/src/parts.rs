//! Converts the parts that several objects of the swarm share.

use proto::model::{Annotations, Driver, GenericResource, Meta, Platform};

use crate::answer::common as json;
use crate::units::timestamp;

pub fn meta(meta: &Meta) -> json::Meta {
    json::Meta {
        version: json::Version { index: meta.version },
        created_at: timestamp(meta.created_at),
        updated_at: timestamp(meta.updated_at),
    }
}

pub fn annotations(annotations: &Annotations) -> json::Annotations {
    json::Annotations { name: annotations.name.clone(), labels: annotations.labels.to_map() }
}

/// Adds the labels that stand for [settings](crate::labels).
///
/// A stored label with one of their `keys` is left out. A client would send it back, and so set it with its own rights.
pub fn annotations_with(annotations: &Annotations, keys: &[&str], settings: json::Map) -> json::Annotations {
    let mut json = self::annotations(annotations);
    json.labels.retain(|key, _| !keys.contains(&key.as_str()));
    json.labels.extend(settings);
    json
}

pub fn driver(driver: &Driver) -> json::Driver {
    json::Driver { name: driver.name.clone(), options: driver.options.clone() }
}

pub fn platform(platform: &Platform) -> json::Platform {
    json::Platform { architecture: platform.architecture.clone(), os: platform.os.clone() }
}

pub fn generic_resource(resource: &GenericResource) -> json::GenericResource {
    match resource.clone() {
        GenericResource::Named { kind, name } => {
            json::GenericResource { named: Some(json::NamedResource { kind, value: name }), discrete: None }
        }
        GenericResource::Discrete { kind, count } => json::GenericResource {
            named: None,
            discrete: Some(json::DiscreteResource { kind, value: count }),
        },
    }
}

pub fn texts<T: ToString>(values: impl IntoIterator<Item = T>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}
