//! Long lists.

use proto::wire::list_tasks_request::Filters;
use proto::wire::{self, Page};
use tonic::Code;

use super::*;
use crate::fixtures::{node, put, remove, task, task_id};

fn first_page(size: u32) -> Option<Page> {
    Some(Page { size, start: String::new() })
}

/// Two nodes, and twelve tasks whose ids have another order than their slots.
async fn swarm_with_tasks() -> Swarm {
    let (swarm, web) = (Swarm::start().await, fixtures::service(1, &[]));
    put(&swarm.store, [node(1), node(2)]).await;
    put(&swarm.store, [web.clone(), fixtures::service(2, &[])]).await;
    put(&swarm.store, (1..=12).map(|number| task(number, &web, 1 + number % 2, &[]))).await;
    swarm
}

#[tokio::test]
async fn the_pages_of_tasks_add_up_to_the_whole_list() {
    let swarm = swarm_with_tasks().await;
    let mut control = control(&swarm);
    let of_service = Filters { service_ids: vec!["service1".into()], ..Filters::default() };
    let of_node = Filters { node_ids: vec!["node1".into()], ..Filters::default() };
    for (filters, sizes) in
        [(Filters::default(), &[4, 4, 4][..]), (of_service, &[4, 4, 4]), (of_node, &[4, 2])]
    {
        let mut list = async |page| {
            let request = wire::ListTasksRequest { filters: Some(filters.clone()), page };
            control.list_tasks(request).await.unwrap().into_inner()
        };
        let (mut pages, mut next) = (Vec::new(), first_page(4));
        while next.is_some() {
            let answer = list(next).await;
            pages.push(answer.tasks);
            next = answer.next_page;
        }
        assert_eq!(Vec::from_iter(pages.iter().map(Vec::len)), sizes);
        assert_eq!(pages.concat(), list(None).await.tasks);
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_page_can_start_at_a_removed_task_but_not_at_nonsense() {
    let swarm = swarm_with_tasks().await;
    let mut control = control(&swarm);
    let mut list = async |page| control.list_tasks(wire::ListTasksRequest { filters: None, page }).await;
    let next = list(first_page(1)).await.unwrap().into_inner().next_page;
    remove(&swarm.store, task_id(10)).await;
    assert_eq!(list(next).await.unwrap().into_inner().tasks[0].id, "task11");
    let refusal = list(Some(Page { size: 1, start: "x".into() })).await.unwrap_err();
    assert!(refusal.code() == Code::InvalidArgument && refusal.message().contains("page.start"), "{refusal}");
    swarm.stop().await;
}

#[tokio::test]
async fn nodes_and_services_continue_on_the_next_page() {
    let swarm = swarm_with_tasks().await;
    let mut control = control(&swarm);
    let nodes = |page| wire::ListNodesRequest { filters: None, page };
    let first = control.list_nodes(nodes(first_page(1))).await.unwrap().into_inner();
    let second = control.list_nodes(nodes(first.next_page)).await.unwrap().into_inner();
    assert_eq!((&*first.nodes[0].id, &*second.nodes[0].id, second.next_page), ("node1", "node2", None));

    let services = |page| wire::ListServicesRequest { filters: None, page };
    let first = control.list_services(services(first_page(1))).await.unwrap().into_inner();
    let second = control.list_services(services(first.next_page)).await.unwrap().into_inner();
    assert_eq!((first.services.len(), &*second.services[0].id, second.next_page), (1, "service2", None));
    swarm.stop().await;
}

#[tokio::test]
async fn one_request_has_the_statuses_of_all_services() {
    let swarm = Swarm::start().await;
    let mut control = control(&swarm);
    let ids = Vec::from_iter((0..1500).map(|number| format!("web{number}")));
    let service = |id: &String| {
        let mut service = fixtures::service(1, &[]);
        service.id = id.as_str().into();
        std::sync::Arc::make_mut(&mut service.spec).annotations.name.clone_from(id);
        service
    };
    put(&swarm.store, ids.iter().map(service)).await;
    let mut statuses =
        async |services| control.list_service_statuses(wire::ListServiceStatusesRequest { services }).await;
    assert_eq!(statuses(ids).await.unwrap().into_inner().statuses.len(), 1500);
    assert_eq!(statuses(vec!["web1".into(); 1500]).await.unwrap_err().code(), Code::InvalidArgument);
    swarm.stop().await;
}
