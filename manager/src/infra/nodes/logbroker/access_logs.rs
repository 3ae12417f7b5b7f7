//! Checks a subscription to the access logs, and finds the nodes that have them.

use std::collections::HashSet;

use access_log::names_route;
use proto::capabilities::Capability;
use proto::model::{Node, NodeId, Service};
use proto::wire::{AccessLogSelector, LogContext, LogMessage};
use raft_store::Tables;

use crate::error::Error;
use crate::rules::validate::limits;

/// Refuses a selector that matches no route. It turns stacks into services, because nodes know no stacks.
pub fn resolve(tables: &Tables, selector: &mut AccessLogSelector) -> Result<(), Error> {
    let AccessLogSelector { stack, more_stacks, service_ids, routes, only_errors: _ } = &*selector;
    limits::count("selector.access_log", more_stacks.len() + service_ids.len() + routes.len())?;

    let ids: HashSet<_> = service_ids.iter().map(String::as_str).collect();
    let is_named = |name: &str| name == stack || more_stacks.iter().any(|other| other == name);
    let is_selected = |service: &Service| {
        (ids.is_empty() || ids.contains(service.id.as_str()))
            && (stack.is_empty() || service.spec.annotations.stack().is_some_and(is_named))
    };

    let selected = tables.routes().iter().filter(|(service, _)| is_selected(service));
    let locations = Vec::from_iter(selected.map(|(_, route)| route.location()));
    let exists = |name: &str| locations.iter().any(|location| names_route(name, location));
    if let Some(unknown) = routes.iter().find(|name| !exists(name)) {
        return Err(Error::not_found("route", unknown));
    }
    // This also keeps an empty stack from becoming an empty list, which would select all services.
    if locations.is_empty() {
        return Err(Error::Precondition(
            "the selected services have no routes: see \"swarmctl route ls\"".into(),
        ));
    }

    if !stack.is_empty() {
        let members = tables.services().iter().filter(|service| is_selected(service));
        selector.service_ids = members.map(|service| service.id.to_string()).collect();
    }
    Ok(())
}

pub fn is_sent_by(node: &Node) -> bool {
    has_log(node) && node.can(Capability::RouteTraffic)
}

/// Names an entry node that is too old to send its log.
pub fn unsupported(tables: &Tables) -> Option<String> {
    tables.nodes().iter().filter(|node| has_log(node)).find_map(|node| {
        let reason = node.require(Capability::RouteTraffic).err()?;
        Some(format!("node {}: {reason}", node.name()))
    })
}

fn has_log(node: &Node) -> bool {
    node.can(Capability::Routes) && !node.stays_out_of_routes()
}

/// A node cannot pass its lines off as another node's, or as a task's.
pub fn attribute(node: &NodeId, line: LogMessage) -> LogMessage {
    let context = LogContext { node_id: node.to_string(), ..LogContext::default() };
    LogMessage { context: Some(context), attrs: Vec::new(), ..line }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::model::STACK_LABEL;

    use super::*;
    use crate::fixtures::{put, service, store};

    #[tokio::test]
    async fn a_stack_selects_only_its_own_services_and_routes() {
        let services = [(1, "shop", "site:80"), (2, "blog", "site/blog:80")].map(|(number, stack, route)| {
            let mut service = service(number, &[]);
            let spec = Arc::make_mut(&mut service.spec);
            spec.annotations.labels.insert(STACK_LABEL.into(), stack.into());
            spec.routes = vec![route.parse().unwrap()];
            service
        });
        let store = store().await;
        put(&store, services).await;

        let select = |stack: &str, service: Option<&str>, route: Option<&str>| {
            let mut selector = AccessLogSelector {
                stack: stack.into(),
                service_ids: Vec::from_iter(service.map(String::from)),
                routes: Vec::from_iter(route.map(String::from)),
                ..AccessLogSelector::default()
            };
            resolve(&store.view(), &mut selector).ok().map(|()| selector.service_ids.join(","))
        };

        assert_eq!(select("", None, Some("site")).as_deref(), Some(""));
        assert_eq!(select("shop", None, Some("site")).as_deref(), Some("service1"));
        assert_eq!(select("shop", None, Some("site/blog")), None);
        assert_eq!(select("shop", Some("service2"), None), None);
        assert_eq!(select("empty", None, None), None);
    }
}
