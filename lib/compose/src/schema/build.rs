//! The keys under a service's `build`.

use super::common::{GRANT, PAIRS, SET, TEXTS, ULIMITS, VARIABLES};
use super::types::Shown::AsList;
use super::types::Type::{Bool, Bytes, Hosts, List, Location, Object, Pairs, Path, ShortFor, Text};
use super::types::{Type, Unique, key};

pub(super) const BUILD: Type = ShortFor(
    "context",
    &Object(&[
        key("additional_contexts", Pairs(&Location)),
        key("args", VARIABLES),
        key("cache_from", TEXTS),
        key("cache_to", TEXTS),
        key("context", Location),
        key("dockerfile", Text),
        key("dockerfile_inline", Text),
        key("entitlements", TEXTS),
        key("extra_hosts", Hosts),
        key("isolation", Text),
        key("labels", PAIRS),
        key("network", Text),
        key("no_cache", Bool),
        key("no_cache_filter", TEXTS),
        key("platforms", TEXTS),
        key("privileged", Bool),
        key("provenance", Text),
        key("pull", Bool),
        key("sbom", Text),
        key("secrets", List(&GRANT, Unique::No)),
        key("shm_size", Bytes),
        key("ssh", Pairs(&Path)).shown(AsList),
        key("tags", SET),
        key("target", Text),
        key("ulimits", ULIMITS),
    ]),
);
