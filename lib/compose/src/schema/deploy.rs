//! The keys under a service's `deploy`.

use super::common::{DEVICE_REQUESTS, NATURAL, PAIRS, TEXTS};
use super::types::Shown::{Always, IfSet};
use super::types::Type::{Bytes, Choice, Decimal, Duration, Integer, List, Object, Text};
use super::types::{Type, Unique, key};

pub(super) const DEPLOY: Type = Object(&[
    key("endpoint_mode", Text),
    key("labels", PAIRS),
    key("mode", Text),
    key("placement", PLACEMENT).shown(Always),
    key("replicas", NATURAL).shown(IfSet),
    key("resources", Object(&[key("limits", LIMITS), key("reservations", RESERVATIONS)])).shown(Always),
    key("restart_policy", RESTART_POLICY),
    key("rollback_config", UPDATE),
    key("update_config", UPDATE),
]);

const PLACEMENT: Type = Object(&[
    key("constraints", TEXTS),
    key("max_replicas_per_node", NATURAL),
    key("preferences", List(&Object(&[key("spread", Text)]), Unique::No)),
]);

const LIMITS: Type = Object(&[key("cpus", Decimal), key("memory", Bytes), key("pids", Integer)]);

const RESERVATIONS: Type = Object(&[
    key("cpus", Decimal),
    key("devices", DEVICE_REQUESTS),
    key("generic_resources", List(&Object(&[key("discrete_resource_spec", DISCRETE_RESOURCE)]), Unique::No)),
    key("memory", Bytes),
]);

const DISCRETE_RESOURCE: Type = Object(&[key("kind", Text).shown(IfSet), key("value", Integer).shown(IfSet)]);

const RESTART_POLICY: Type = Object(&[
    key("condition", Text),
    key("delay", Duration).shown(IfSet),
    key("max_attempts", NATURAL).shown(IfSet),
    key("window", Duration).shown(IfSet),
]);

const UPDATE: Type = Object(&[
    key("delay", Duration),
    key("failure_action", Text),
    key("max_failure_ratio", Decimal),
    key("monitor", Duration),
    key("order", Choice(&["start-first", "stop-first"])),
    key("parallelism", NATURAL).shown(IfSet),
]);
