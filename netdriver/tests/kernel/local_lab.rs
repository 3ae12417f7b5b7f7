//! Desired states with local networks.

use std::sync::Arc;

use netdriver::{Desired, LocalAttachment, LocalDriver, LocalNetwork, LocalNetworks, Sandbox};

use crate::lab::*;

/// The address of the underlay's switch, which has no route to any bridge.
pub const OUTSIDE: &str = "192.168.77.254";

/// A network with the subnets 10.<number>.0.0/16 and fd00:<number>::/64.
pub fn network(number: u8, driver: LocalDriver) -> LocalNetwork {
    let subnets = overlay(number, [0; 4].into()).subnets;
    let (id, name) = (format!("id{number}"), format!("net{number}"));
    LocalNetwork { id, name, driver, subnets, mtu: None, internal: false, host_addresses: Vec::new() }
}

pub fn bridge(number: u8, icc: bool) -> LocalNetwork {
    network(
        number,
        LocalDriver::Bridge {
            device: format!("br-{number}"),
            masquerade: true,
            icc,
            modes: Default::default(),
        },
    )
}

/// The interface `eth<position>` of endpoint `number`. The first interface has the default routes.
pub fn on(network: &LocalNetwork, position: u8, number: u16) -> LocalAttachment {
    let endpoint = attachment("", network.id[2..].parse().unwrap(), number);
    LocalAttachment {
        network: Arc::new(network.clone()),
        interface: format!("eth{position}"),
        mac: endpoint.mac,
        addresses: endpoint.addresses,
        gateways: network.subnets.iter().map(|subnet| subnet.gateway).filter(|_| position == 0).collect(),
        ports: Vec::new(),
        open_ports: Vec::new(),
        sysctls: Vec::new(),
        device: None,
        routes: Vec::new(),
    }
}

pub fn local(sandboxes: &[(&str, &[LocalAttachment])]) -> Desired {
    let attachments = sandboxes.iter().flat_map(|(_, attachments)| *attachments);
    let networks = attachments.map(|of| (of.network.key(), of.network.clone())).collect();
    let local = |attachments: &[_]| netdriver::LocalInterfaces {
        attachments: attachments.to_vec(),
        ..Default::default()
    };
    let sandbox = |attachments: &[_]| Sandbox { local: Some(local(attachments)), ..Sandbox::default() };
    Desired {
        sandboxes: sandboxes.iter().map(|(key, of)| ((*key).into(), sandbox(of))).collect(),
        local: LocalNetworks { networks, is_complete: true },
        ..Desired::default()
    }
}

/// Sends one ping from each sandbox to its target, all at the same time, and returns those that are answered.
pub fn answered<'a>(host: &Host, pings: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    std::thread::scope(|scope| {
        let ping = |(from, to): (&str, &str)| {
            host.in_sandbox(from, &format!("ping -c 1 -W 1 {to}")).status.success()
        };
        let running: Vec<_> = pings.iter().map(|pair| (*pair, scope.spawn(move || ping(*pair)))).collect();
        running.into_iter().filter_map(|(pair, ping)| ping.join().unwrap().then_some(pair)).collect()
    })
}

/// Waits until each sandbox reaches its target.
pub async fn wait_reached(host: &Host, pings: &[(&str, &str)]) {
    wait_until(&format!("answers to {pings:?}"), || answered(host, pings) == pings).await;
}
