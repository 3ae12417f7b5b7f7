//! Checks the contents of requests. Rules that depend on other objects are checked by `api` and by the store.

mod annotations;
mod autoscale;
pub(crate) mod cluster;
mod container;
mod data;
mod health;
pub mod limits;
mod mount;
mod name_resolution;
pub(crate) mod network;
mod network_mode;
mod policy;
mod ports;
mod routes;
pub(crate) mod runnable;
pub(crate) mod service;
pub(crate) mod setting_labels;
mod stack;

pub use annotations::{labels, object_name, service_name};
pub use cluster::{DEFAULT_CLUSTER_NAME, check as cluster, check_change as changed_cluster};
pub use data::{
    changed as changed_data, new as new_data, spec as data_spec, targets as data_targets, variable_value,
};
pub use mount::LOCAL_VOLUME_DRIVER;
pub use network::{check as network, subnet};
pub use ports::refusal as port_refusal;
pub use routes::refusal as route_refusal;
pub use runnable::check as runnable;
pub use service::check as service;
pub use setting_labels::{
    check as setting_labels, check_network as network_labels, near_misses as label_near_misses,
};
pub use stack::{data as stack_data, folders as stack_folders, name as stack_name, spec as stack_spec};
