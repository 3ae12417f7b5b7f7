//! The pages. Each asks the API for what it shows, and renders it.

mod audit;
mod backups;
mod console;
mod data_objects;
pub mod disks;
mod events;
mod flows;
mod images;
mod logs;
mod networks;
mod nodes;
mod operations;
mod overview;
mod routes;
mod service;
mod services;
mod stack;
mod stacks;
mod tokens;
pub mod trace;
mod volume;
mod volumes;

use maud::{Markup, html};
use proto::model::DataKind;
use tonic::{Code, Status};

use crate::address::Address;
use crate::api::{Api, Result, missing};
use crate::parts::{sentence, source};
use crate::visit::Visit;

pub struct Page {
    pub title: String,
    /// The state and the controls beside the title.
    pub tools: Markup,
    pub body: Markup,
}

/// A page takes several calls, and an object that one has named may be replaced before the next asks for it. Only a second
/// look tells that from a page that is gone, whose error would close an open dialog with all that is typed in it.
pub async fn render(visit: &Visit) -> Result<Page> {
    match Box::pin(render_once(visit)).await {
        Err(error) if error.code() == Code::NotFound => Box::pin(render_once(visit)).await,
        result => result,
    }
}

async fn render_once(visit: &Visit) -> Result<Page> {
    match visit.address.segments()[..] {
        [] => overview::page(visit).await,
        ["nodes" | "disks", ..] if !visit.sees_nodes() => Err(Status::permission_denied(format!(
            "nodes and their disks belong to the whole swarm, and your access is limited to {}",
            visit.user.grant.stack_list()
        ))),
        ["nodes"] => nodes::list(visit).await,
        ["nodes", id] => nodes::one(visit, id).await,
        ["stacks"] => stacks::list(visit).await,
        ["stacks", name, ref tab @ ..] => stack::page(visit, name, tab).await,
        ["secrets"] => data_objects::list(visit, DataKind::Secret).await,
        ["secrets", name] => data_objects::one(visit, DataKind::Secret, name).await,
        ["configs"] => data_objects::list(visit, DataKind::Config).await,
        ["configs", name] => data_objects::one(visit, DataKind::Config, name).await,
        ["services"] => services::page(visit).await,
        ["services", name] => service::page(visit, name).await,
        ["volumes"] => volumes::page(visit).await,
        ["volumes", name] => volume::page(visit, name).await,
        ["backups"] => backups::list(visit).await,
        ["backups", id] => backups::one(visit, id).await,
        ["operations"] => operations::list(visit).await,
        ["operations", id] => operations::one(visit, id).await,
        ["routes"] => routes::list(visit).await,
        ["routes", name] => routes::one(visit, name).await,
        ["networks"] => networks::page(visit, None).await,
        ["networks", name] => networks::page(visit, Some(name)).await,
        ["networks", name, "flows"] => flows::page(visit, name).await,
        ["logs"] => logs::page(visit).await,
        ["events"] => events::page(visit).await,
        ["tasks", id] => console::page(visit, id).await,
        ["images"] => images::page(visit).await,
        ["disks"] => disks::list(visit).await,
        ["disks", node] => disks::one(visit, node).await,
        ["tokens"] => tokens::page(visit).await,
        ["audit"] => audit::page(visit).await,
        _ => Err(Status::not_found("there is no page at this address")),
    }
}

/// The details that a dialog loads.
pub async fn preview(api: &Api, address: &Address) -> Result<Markup> {
    let values = source::requested_values(address);
    match address.segments()[..] {
        ["rollback", name, number] => stack::rollback::preview(api, name, number, values).await,
        ["service-rollback", id] => service::rollback::preview(api, id, values).await,
        _ => Err(missing("preview", &address.to_string())),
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
