//! Shows people how the swarm is doing.
//!
//! `problems` judges the store and the nodes' `stats`. The `summaries`, the metrics and `notify` pass that one
//! verdict on. `scaling` derives from the same statistics how many replicas a service needs.

pub(crate) mod notify;
pub(crate) mod problems;
pub(crate) mod scaling;
pub(crate) mod stats;
pub(crate) mod summaries;
pub(crate) mod swarm_metrics;
