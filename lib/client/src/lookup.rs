//! Requests the swarm's objects, and finds one by what a user calls it.

use futures_util::future::{BoxFuture, try_join};
use proto::model::{Network, Node, Service, Task};
use proto::wire::control_client::ControlClient;
use proto::wire::{
    self, list_networks_request, list_nodes_request, list_services_request, list_tasks_request,
};
use tonic::{Code, Status};

use crate::Transport;

type Answer<T> = BoxFuture<'static, Result<T, Status>>;

/// A kind of object that the managers keep. Requests return messages, because clients differ in how they treat an object of a
/// later release that they cannot convert.
pub trait Object: TryFrom<Self::Message, Error = proto::convert::Error> + Send {
    const KIND: &str;
    type Message;
    type Filters: Default + Send;

    fn id(&self) -> &str;

    /// Selects the objects that have one of `names` and one of `id_prefixes`. An empty list selects all.
    fn filters(names: Vec<String>, id_prefixes: Vec<String>) -> Self::Filters;

    fn request_one(control: ControlClient<Transport>, id: String) -> Answer<Option<Self::Message>>;

    fn request_list(control: ControlClient<Transport>, filters: Self::Filters) -> Answer<Vec<Self::Message>>;
}

/// Managers of earlier releases ignore this, and send the whole list.
const FIRST_PAGE: wire::Page = wire::Page { size: 2000, start: String::new() };

macro_rules! object {
    ($model:ident, $one:ident: $get:ident($get_request:ident.$id:ident), $many:ident: $list:ident($list_request:ident, $module:ident) $(by $page:ident, $next_page:ident)?) => {
        impl Object for $model {
            const KIND: &str = stringify!($one);
            type Message = wire::$model;
            type Filters = $module::Filters;

            fn id(&self) -> &str {
                self.id.as_str()
            }

            fn filters(names: Vec<String>, id_prefixes: Vec<String>) -> Self::Filters {
                Self::Filters { names, id_prefixes, ..Default::default() }
            }

            fn request_one(
                mut control: ControlClient<Transport>,
                id: String,
            ) -> Answer<Option<Self::Message>> {
                let mut request = wire::$get_request::default();
                request.$id = id;
                Box::pin(async move {
                    match control.$get(request).await {
                        Err(status) if status.code() == Code::NotFound => Ok(None),
                        answer => Ok(answer?.into_inner().$one),
                    }
                })
            }

            fn request_list(
                mut control: ControlClient<Transport>,
                filters: Self::Filters,
            ) -> Answer<Vec<Self::Message>> {
                Box::pin(async move {
                    let mut all = Vec::new();
                    let mut next = Some(wire::$list_request { filters: Some(filters), $($page: Some(FIRST_PAGE))? });
                    while let Some(request) = next.take() {
                        let answer = control.$list(request.clone()).await?.into_inner();
                        all.extend(answer.$many);
                        $(next = answer.$next_page.map(|page| wire::$list_request { $page: Some(page), ..request });)?
                    }
                    Ok(all)
                })
            }
        }
    };
}

object! {
    Node, node: get_node(GetNodeRequest.node_id), nodes: list_nodes(ListNodesRequest, list_nodes_request) by page, next_page
}
object! {
    Task, task: get_task(GetTaskRequest.task_id), tasks: list_tasks(ListTasksRequest, list_tasks_request) by page, next_page
}
object! {
    Service, service: get_service(GetServiceRequest.service_id),
    services: list_services(ListServicesRequest, list_services_request) by page, next_page
}
object! {
    Network, network: get_network(GetNetworkRequest.network_id), networks: list_networks(ListNetworksRequest, list_networks_request)
}

/// Returns the object whose id is `wanted`, or else those with this name, or else those whose id begins with it.
///
/// `list` gets names and id prefixes, like [`Object::filters`].
pub async fn search<T, E, F: Future<Output = Result<Vec<T>, E>>>(
    wanted: &str,
    id: fn(&T) -> &str,
    list: impl Fn(Vec<String>, Vec<String>) -> F,
) -> Result<Vec<T>, E> {
    let (by_id, by_name) = (list(vec![], vec![wanted.into()]), list(vec![wanted.into()], vec![]));
    let (by_id, by_name) = Box::pin(try_join(by_id, by_name)).await?;
    let (exact, mut by_prefix): (Vec<T>, Vec<T>) = by_id.into_iter().partition(|object| id(object) == wanted);
    // Every id begins with the empty string.
    by_prefix.retain(|_| !wanted.is_empty());
    Ok([exact, by_name, by_prefix].into_iter().find(|found| !found.is_empty()).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    #[tokio::test]
    async fn an_id_counts_before_a_name_and_a_name_before_a_prefix() {
        const OBJECTS: [(&str, &str); 3] = [("ab1", "web"), ("ab2", "ab1"), ("cd3", "ab")];
        let list = async |names: Vec<String>, prefixes: Vec<String>| {
            let is_listed = |(id, name): &(&str, &str)| {
                names.iter().any(|wanted| wanted == name)
                    || prefixes.iter().any(|prefix| id.starts_with(prefix))
            };
            Ok::<_, Infallible>(Vec::from_iter(OBJECTS.into_iter().filter(is_listed)))
        };
        for (wanted, ids) in [("ab1", "ab1"), ("ab", "cd3"), ("a", "ab1 ab2"), ("db", ""), ("", "")] {
            let Ok(found) = search(wanted, |object: &(&str, &str)| object.0, list).await;
            assert_eq!(Vec::from_iter(found.iter().map(|object| object.0)).join(" "), ids, "{wanted}");
        }
    }
}
