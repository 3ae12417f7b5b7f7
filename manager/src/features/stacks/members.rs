//! Finds the objects of a stack by their label, whichever client has made them.

use std::sync::Arc;

use proto::model::{Annotations, DataKind, DataObject, Network, Service};
use raft_store::Tables;

use crate::error::Error;

pub(super) struct Members {
    pub services: Vec<Arc<Service>>,
    pub networks: Vec<Arc<Network>>,
    /// The present versions.
    pub data: Vec<Arc<DataObject>>,
}

impl Members {
    pub fn of(tables: &Tables, stack: &str) -> Self {
        let is_own = |annotations: &Annotations| annotations.stack() == Some(stack);
        let data = tables
            .data_objects()
            .by_kind(DataKind::Secret)
            .chain(tables.data_objects().by_kind(DataKind::Config));
        Self {
            services: tables.services().iter().filter(|it| it.member_of() == Some(stack)).cloned().collect(),
            networks: tables.networks().iter().filter(|it| is_own(&it.spec.annotations)).cloned().collect(),
            data: data.filter(|it| is_own(&it.spec.annotations)).cloned().collect(),
        }
    }

    /// Everything that goes when the stack is removed.
    pub fn with_one_offs(tables: &Tables, stack: &str) -> Self {
        let mut members = Self::of(tables, stack);
        let own = tables.services().one_offs().filter(|job| job.spec.annotations.stack() == Some(stack));
        members.services.extend(own.filter_map(|job| tables.service(&job.id)).cloned());
        members
    }

    pub const fn is_empty(&self) -> bool {
        self.services.is_empty() && self.networks.is_empty() && self.data.is_empty()
    }
}

/// Finds a service of the stack by its full name.
pub(super) fn service<'a>(tables: &'a Tables, stack: &str, name: &str) -> Result<&'a Arc<Service>, Error> {
    let found = tables.services().by_name(name).filter(|service| service.member_of() == Some(stack));
    found.ok_or_else(|| Error::not_found("service", name))
}

/// Refuses to change an object that has the name of one in `stack`, but belongs to another stack or to none.
pub(super) fn check_owner(kind: &str, existing: &Annotations, stack: Option<&str>) -> Result<(), Error> {
    if existing.stack() == stack {
        return Ok(());
    }
    let owner = existing.stack().map_or_else(|| "no stack".into(), |other| format!("stack {other}"));
    Err(Error::Precondition(format!(
        "{kind} {:?} already exists, and belongs to {owner}: choose another name",
        existing.name
    )))
}
