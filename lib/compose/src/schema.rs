//! The table of all keys in the Compose specification: what each accepts, how it merges, and when it is printed.

mod build;
mod common;
mod deploy;
mod service;
mod types;

pub(crate) use service::{SECRETS_DIRECTORY, SERVICE};
pub(crate) use types::{Key, Merge, Missing, Shown, Type, Unique};

use common::{PAIRS, TEXTS, named};
use types::Shown::{Always, IfSet, Never};
use types::Type::{Bool, Either, Integer, List, Location, Object, Path, ShortFor, Text};
use types::key;

/// The top-level keys that hold named objects, each with the type of these objects.
pub(crate) fn sections() -> impl Iterator<Item = (&'static str, Type)> {
    TOP_LEVEL.iter().filter_map(|key| match key.kind {
        Type::Named(object, _) => Some((key.name, *object)),
        _ => None,
    })
}

pub(crate) const PROJECT: Type = Object(TOP_LEVEL);

const TOP_LEVEL: &[Key] = &[
    key("configs", named(&CONFIG)),
    key("include", List(&INCLUDE, Unique::No)),
    key("models", named(&MODEL)).shown(Never),
    key("name", Text),
    key("networks", named(&NETWORK)),
    key("secrets", named(&SECRET)),
    key("services", named(&SERVICE)).shown(IfSet),
    key("version", Text),
    key("volumes", named(&VOLUME)),
];

const INCLUDE: Type = ShortFor(
    "path",
    &Object(&[
        key("path", List(&Location, Unique::No)),
        key("env_file", List(&Path, Unique::No)),
        key("project_directory", Path),
    ]),
);

/// Old files put the name under this key.
const EXTERNAL: Key = key("external", Either(&Bool, &Object(&[key("name", Text)])));

const CONFIG: Type = Object(&[
    key("content", Text),
    key("environment", Text),
    EXTERNAL,
    key("file", Path),
    key("labels", PAIRS),
    key("name", Text),
    key("template_driver", Text),
]);

const MODEL: Type = Object(&[
    key("context_size", Integer),
    key("model", Text).required(),
    key("name", Text),
    key("runtime_flags", TEXTS),
]);

const NETWORK: Type = Object(&[
    key("attachable", Bool),
    key("driver", Text),
    key("driver_opts", PAIRS),
    key("enable_ipv4", Bool).shown(IfSet),
    key("enable_ipv6", Bool).shown(IfSet),
    EXTERNAL,
    key("internal", Bool),
    key("ipam", IPAM).shown(Always),
    key("labels", PAIRS),
    key("name", Text),
]);

const IPAM: Type = Object(&[
    key("config", List(&POOL, Unique::No)).merged(Merge::BySubnet),
    key("driver", Text),
    key("options", PAIRS),
]);

const POOL: Type =
    Object(&[key("aux_addresses", PAIRS), key("gateway", Text), key("ip_range", Text), key("subnet", Text)]);

const SECRET: Type = Object(&[
    key("driver", Text),
    key("driver_opts", PAIRS),
    key("environment", Text),
    EXTERNAL,
    key("file", Path),
    key("labels", PAIRS),
    key("name", Text),
    key("template_driver", Text),
]);

const VOLUME: Type = Object(&[
    key("driver", Text),
    key("driver_opts", PAIRS),
    EXTERNAL,
    key("labels", PAIRS),
    key("name", Text),
]);
