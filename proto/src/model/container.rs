//! The container of a task.
//!
//! The conversion from the message refuses every value that these types cannot hold. A few settings remain that are not
//! valid by construction, because they depend on placeholders or because version 0.1 stored them unchecked:
//! [`ContainerSpec::defects`] finds those, for managers and workers alike.
//!
//! Code that must consider every setting destructures [`ContainerSpec`] without `..`. So the compiler lists the places
//! that a new field needs.
//!
//! Invariant: a stored spec is written back as it was read. Otherwise a manager of another version would see a change,
//! and replace the tasks. That is why optional parts stay optional, and parsed values keep their spelling.

mod defects;
mod device;
mod health_check;
mod host_entry;
mod mount;
mod namespace;
mod privileges;
mod selinux;
mod spec;
mod spelled;

pub use device::{Device, GPU_PREFIX, InvalidDevice, gpus};
pub use health_check::{HealthCheck, HealthTest};
pub use host_entry::{HostAddress, HostEntry, InvalidHostEntry};
pub use mount::{
    AFFINITY_LABEL, BindOptions, Consistency, FILES_DIGEST_LABEL, FILES_IMAGE_LABEL, FILES_UNTRACKED_LABEL,
    Mount, MountType, Propagation, TmpfsOptions, VolumeOptions,
};
pub use namespace::Namespace;
pub use privileges::{AppArmorMode, Privileges, Seccomp, SeccompMode};
pub use selinux::{InvalidLabelOption, Relabel, SeLinuxContext};
pub use spec::{ContainerSpec, DnsConfig, LifecycleHook, Ulimit};
pub use spelled::Spelled;
