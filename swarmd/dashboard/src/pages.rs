//! The pages. Each asks the API for what it shows, and renders it.

mod audit;
mod events;
mod flows;
mod logs;
mod networks;
mod nodes;
mod overview;
mod routes;
mod service;
mod services;
mod stacks;
pub mod trace;
mod volumes;

use maud::{Markup, html};
use proto::stats::{Query, ServiceSummary};
use tonic::{Code, Status};

use crate::address::Address;
use crate::api::{Api, Result, User, missing};
use crate::parts::sentence;

/// One request of a user who is logged in.
pub struct Visit {
    pub api: Api,
    pub address: Address,
    pub user: User,
}

pub struct Page {
    pub title: String,
    /// The state and the controls beside the title.
    pub tools: Markup,
    pub body: Markup,
}

pub async fn render(visit: &Visit) -> Result<Page> {
    match visit.address.segments()[..] {
        [] => overview::page(visit).await,
        ["nodes"] => nodes::list(visit).await,
        ["nodes", id] => nodes::one(visit, id).await,
        ["stacks"] => stacks::list(visit).await,
        ["stacks", name] => stacks::one(visit, name).await,
        ["services"] => services::page(visit).await,
        ["services", name] => service::page(visit, name).await,
        ["volumes"] => volumes::page(visit, None).await,
        ["volumes", name] => volumes::page(visit, Some(name)).await,
        ["routes"] => routes::page(visit, None).await,
        ["routes", host] => routes::page(visit, Some(host)).await,
        ["networks"] => networks::page(visit, None).await,
        ["networks", name] => networks::page(visit, Some(name)).await,
        ["networks", name, "flows"] => flows::page(visit, name).await,
        ["logs"] => logs::page(visit).await,
        ["events"] => events::page(visit).await,
        ["audit"] => audit::page(visit).await,
        _ => Err(Status::not_found("there is no page at this address")),
    }
}

pub fn error(error: &Status) -> Page {
    let title = match error.code() {
        Code::NotFound => "Not found",
        Code::PermissionDenied => "Not allowed",
        _ => "Invalid address",
    };
    let body = html! { div.card.empty { strong { (sentence(error.message())) "." } a.button href="/" { "Back to the overview" } } };
    Page { title: title.into(), tools: html! {}, body }
}

impl Visit {
    pub async fn new(api: Api, address: Address) -> Result<Self> {
        Ok(Self { user: api.user().await?, api, address })
    }

    pub fn sees_nodes(&self) -> bool {
        self.user.grant.is_for_whole_swarm()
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

    /// Selects one object by its id or name.
    pub fn only(&self, id: &str) -> Query {
        Query { ids: vec![id.into()], limit: 1, ..self.scope() }
    }

    pub async fn service(&self, name: &str) -> Result<ServiceSummary> {
        let found = self.api.summaries().list_services(self.only(name)).await?.into_inner().services.pop();
        found.ok_or_else(|| missing("service", name))
    }
}
