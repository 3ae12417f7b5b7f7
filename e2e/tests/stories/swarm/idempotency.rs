//! A request takes effect once, however often it is sent.

use e2e::{Host, Lab};
use proto::consistency::REQUEST_ID;
use proto::wire::control_client::ControlClient;
use proto::wire::{Annotations, CreateNetworkRequest, NetworkSpec};
use tonic::Request;
use tonic::transport::Endpoint;

/// Creates a network with this request id and returns the id of the network.
async fn create(host: &Host, request: u128) -> String {
    let channel = Endpoint::try_from(host.socket()).unwrap().connect().await.unwrap();
    let annotations = Annotations { name: "net".to_owned(), ..Default::default() };
    let spec = Some(NetworkSpec { annotations: Some(annotations), ..Default::default() });
    let mut message = Request::new(CreateNetworkRequest { spec });
    message.metadata_mut().insert(REQUEST_ID, format!("{request:032x}").parse().unwrap());
    let created = ControlClient::new(channel).create_network(message).await.unwrap();
    created.into_inner().network.unwrap().id
}

#[test]
fn a_repeated_create_request_takes_effect_once() {
    let lab = Lab::swarm("a repeated create request", 2, 0);
    let (h1, h2) = (lab.host(1), lab.host(2));
    h1.kill();
    h1.launch_with_failpoint("api: service created");
    h1.wait_ready();
    let id = std::thread::scope(|scope| {
        let create =
            "swarmctl service create --detach --replicas 0 --name web --no-resolve-image none.invalid/web";
        let creating = scope.spawn(move || h1.sh(create));
        h1.wait_exit();
        h1.start();
        creating.join().unwrap().ok()
    });
    for host in lab.hosts() {
        let services = host.services();
        assert!(services.len() == 1 && id.starts_with(&services[0].id), "{id}: {services:?}");
    }

    // The same request goes to both managers at once, and then again to one of them.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (first, second) = runtime.block_on(async { tokio::join!(create(h1, 77), create(h2, 77)) });
    assert_eq!(first, second);
    assert_eq!(runtime.block_on(create(h2, 77)), first);
    assert_eq!(h1.networks().len(), 1);
}
