//! What a task may reach through the NAT bridge. The second host stands for the outside.

use std::sync::Arc;

use netdriver::{Desired, Egress, Flow, FlowKind, FlowSource, Netns, Scope, Transport};

use super::cluster::*;
use super::traffic::*;
use crate::lab::*;

/// Lets [`DB`] reach only port 5000 of the second host.
async fn restrict_db(cluster: &mut Cluster) {
    let allowed = [(only_port(5000), vec![net("192.168.77.2/32")])].into();
    cluster.sandbox(DB).egress = Some(Arc::new(Egress { allowed, is_audit: false }));
    cluster.apply().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_destinations_are_dropped_or_audited() {
    let mut cluster = Cluster::with_published_ports().await;
    cluster.sandbox(NEAR).egress = Some(Arc::new(Egress { is_audit: true, ..Egress::default() }));
    restrict_db(&mut cluster).await;
    let own_host = cluster.hosts[0].vtep;
    let outside = cluster.hosts[1].vtep;
    let _servers = [0, 1].map(|host| listen(cluster.hosts[host].run_inside(tcp_socket), 5000));

    connect(cluster.tcp(DB), outside, 5000);
    assert!(is_unanswered(cluster.tcp(DB), outside, 5001));
    assert!(is_unanswered(cluster.tcp(DB), own_host, 5000));
    connect(cluster.tcp(NEAR), own_host, 5000);

    for (task, kind) in [(DB, FlowKind::Dropped), (NEAR, FlowKind::Audited)] {
        let source = FlowSource::of_sandbox(&task.name.into());
        let flow = Flow { kind, source, destination: own_host, protocol: Transport::Tcp as u8, port: 5000 };
        assert!(cluster.has_counted(&Netns::Host, &flow).await, "{flow:?}");
    }

    // Replies on published ports are no egress.
    let _published = listen(cluster.tcp(DB), 80);
    for port in [8080, 8081] {
        connect(cluster.hosts[1].run_inside(tcp_socket), own_host, port);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restriction_outlasts_a_flush_and_a_restart_until_it_is_removed() {
    let mut cluster = Cluster::new().await;
    restrict_db(&mut cluster).await;
    let server = cluster.hosts[0].bind_udp("192.168.77.1:0");
    let restricted = cluster.udp(DB, ANY, 0);
    let free = cluster.udp(NEAR, ANY, 0);
    assert!(datagram(&free, &server).arrives());
    assert!(datagram(&restricted, &server).is_dropped());

    succeeded(&cluster.hosts[0].inside("nft flush ruleset"));
    assert!(datagram(&restricted, &server).is_dropped());

    // The new process does not know the restricted sandbox yet.
    cluster.hosts[0].restart().await;
    let host = &cluster.hosts[0];
    let unknown = host.driver.namespaces.existing_netns().unwrap().into_iter().collect();
    ensure(host, &Desired::default(), Scope::AllExcept(unknown)).await;
    assert!(datagram(&restricted, &server).is_dropped());

    cluster.apply().await;
    assert!(datagram(&free, &server).arrives());
    assert!(datagram(&restricted, &server).is_dropped());

    cluster.sandbox(DB).egress = None;
    cluster.apply().await;
    assert!(datagram(&restricted, &server).arrives());
    assert!(!succeeded(&cluster.hosts[0].inside("nft list tables")).contains("swarmd_egress"));
}
