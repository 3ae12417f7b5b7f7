//! A request as pages, parts and actions see it: who asks, and for which objects.

use proto::model::AccessRole;
use proto::stats::{Query, ServiceSummary};

use crate::address::Address;
use crate::api::{Api, Result, User, missing};

/// One request of a user who is logged in.
pub struct Visit {
    pub api: Api,
    pub address: Address,
    pub user: User,
}

impl Visit {
    pub async fn new(api: Api, address: Address) -> Result<Self> {
        Ok(Self { user: api.user().await?, api, address })
    }

    pub fn sees_nodes(&self) -> bool {
        self.user.grant.is_for_whole_swarm()
    }

    /// An admin counts too.
    pub fn is_operator(&self) -> bool {
        self.user.grant.role >= AccessRole::Operator
    }

    /// From 1.
    pub fn page(&self) -> u32 {
        self.address.get("page").parse().unwrap_or(1).max(1)
    }

    /// Selects everything that the user may see.
    pub fn scope(&self) -> Query {
        let grant = proto::account::Grant::from(&self.user.grant);
        Query { stack: grant.stack, more_stacks: grant.more_stacks, ..Query::default() }
    }

    /// Selects the rows that the address asks for.
    pub fn query(&self, size: u32) -> Query {
        Query {
            search: self.address.get("q").into(),
            offset: (self.page() - 1).saturating_mul(size),
            limit: size,
            ..self.scope()
        }
    }

    /// For lists that the manager does not search.
    pub fn searches_for(&self, text: &str) -> bool {
        text.to_lowercase().contains(&self.address.get("q").to_lowercase())
    }

    /// For lists that the manager does not page.
    pub fn page_of<'a, T>(&self, all: &'a [T], size: u32) -> impl Iterator<Item = &'a T> {
        all.iter().skip(self.query(size).offset as usize).take(size as usize)
    }

    /// Selects one object by its id or name.
    pub fn only(&self, id: &str) -> Query {
        Query { ids: vec![id.into()], limit: 1, ..self.scope() }
    }

    pub async fn service(&self, name: &str) -> Result<ServiceSummary> {
        let found = self.api.summaries().list_services(self.only(name)).await?.into_inner().services.pop();
        found.ok_or_else(|| missing("service", name))
    }
}
