//! Checks the answers to the probes that were sent.

use std::net::SocketAddr;

use proto::network::connection::State;
use proto::network::{Echo, Probed, TraceStep};

use super::causes::unknown;
use super::listeners::Listeners;
use super::loss::{Size, captured_at_task, is_lost_between_nodes, lost};
use super::step::StepBuilder;
use super::{Evidence, Service};

pub fn small(evidence: &Evidence) -> TraceStep {
    let mut step = StepBuilder::new("probe");
    let probed = match probed(evidence) {
        Ok(probed) => probed,
        Err(why) => return step.unknown(why),
    };
    let echo = probed.small.clone().unwrap_or_default();
    let connected = is_connected(probed);
    if echo.answered {
        step.saw("", format!("84 bytes, answered within {}", time(&echo)));
        return step.done();
    }
    if connected && captured_at_task(evidence, Size::Small) {
        step.saw("", "arrives; the task does not answer echo requests, but its TCP port answers");
        return step.done();
    }
    step.saw("", "84 bytes, no answer");
    let (fault, remedy) = lost(evidence, probed, &echo, Size::Small);
    step.wrong(fault, remedy);
    step.done()
}

pub fn full(evidence: &Evidence) -> TraceStep {
    let mut step = StepBuilder::new("mtu");
    let probed = match probed(evidence) {
        Ok(probed) => probed,
        Err(why) => return step.unknown(why),
    };
    let device = evidence.near.as_ref().ok().and_then(|facts| facts.interface.as_ref());
    let bytes = device.map(|device| device.mtu).unwrap_or_default();
    let echo = probed.full.clone().unwrap_or_default();
    let fits = small_mtu(evidence);
    if echo.answered {
        let note = fits.map(|(text, _)| format!("; {text}, so it goes in fragments")).unwrap_or_default();
        step.saw("", format!("{bytes} bytes, answered within {}{note}", time(&echo)));
        return step.done();
    }
    if !probed.small.as_ref().is_some_and(|small| small.answered) {
        return step.unknown("small packets are lost already, or not answered");
    }
    let largest = probed.largest;
    step.saw("", format!("{bytes} bytes, no answer; {largest} bytes are answered"));
    let set = format!(
        "`swarmctl network create --opt com.docker.network.driver.mtu={largest} …` for such a network"
    );
    match fits {
        Some((text, node)) => {
            step.wrong(
                format!("full packets ({bytes} bytes) are lost: {text}"),
                format!("raise the MTU on {node}, or {set}"),
            );
        }
        None if !is_lost_between_nodes(evidence, probed, Size::Full) => {
            let direction = direction(evidence);
            step.wrong(
                format!(
                    "full packets ({bytes} bytes) are lost {direction}, packets of {largest} bytes arrive"
                ),
                unknown(&format!("the MTUs and packet filters on the path, or use {set}")),
            );
        }
        None => {
            step.wrong(
                format!("full packets ({bytes} bytes) are lost {}, packets of {largest} bytes arrive: the underlay's MTU is smaller than its devices report", direction(evidence)),
                format!("raise the MTU on the way, or {set}"),
            );
        }
    }
    step.done()
}

/// Describes the direction in which full packets are lost.
fn direction(evidence: &Evidence) -> String {
    let (here, there) = (&evidence.source.node, &evidence.destination.node);
    match &evidence.captured {
        _ if evidence.is_local() => format!("on {here}"),
        Some(Ok(_)) if captured_at_task(evidence, Size::Full) => {
            format!("on the way back from {there} to {here}")
        }
        Some(Ok(_)) => format!("on the way from {here} to {there}"),
        _ => format!("between {here} and {there}"),
    }
}

/// Finds a device below the tunnel whose MTU is too small for full packets. Returns a description and the node.
fn small_mtu(evidence: &Evidence) -> Option<(String, String)> {
    evidence.sides().into_iter().find_map(|side| {
        let (route, interface) = (side.facts.underlay.as_ref()?, side.facts.interface.as_ref()?);
        let is_small = route.error.is_empty() && route.inner_bytes < interface.mtu;
        let text = || {
            let (device, mtu, node) = (&route.device, route.mtu, &side.own.node);
            format!(
                "{device} of {node} has an MTU of {mtu} bytes, which takes packets of {} bytes",
                route.inner_bytes
            )
        };
        is_small.then(|| (text(), side.own.node.clone()))
    })
}

pub fn port(evidence: &Evidence, port: u16) -> TraceStep {
    let mut step = StepBuilder::new("port");
    let probed = match probed(evidence) {
        Ok(probed) => probed,
        Err(why) => return step.unknown(why),
    };
    let (end, address) = (&evidence.destination, SocketAddr::from((evidence.destination.address, port)));
    let connection = probed.connection.clone().unwrap_or_default();
    match connection.state() {
        State::Connected => _ = step.saw("", format!("TCP {address}: connected")),
        State::Refused if is_listening(evidence, address) => {
            step.saw("", format!("TCP {address}: refused"));
            step.wrong(
                format!(
                    "{} on {} listens on TCP port {port}, but the connection is refused",
                    end.name, end.node
                ),
                unknown("the packet filters of both tasks"),
            );
        }
        State::Refused => {
            step.saw("", format!("TCP {address}: refused"));
            let fault =
                format!("nobody listens on TCP port {port} of {} on {} ({address})", end.name, end.node);
            let remedy = match &evidence.far {
                Ok(facts) => Listeners::parse(&facts.listening).remedy(port),
                Err(_) => "start a program that listens on the port".into(),
            };
            step.wrong(fault, remedy);
        }
        State::Silent => {
            step.saw("", format!("TCP {address}: no answer"));
            let remedy =
                unknown("the packet filters of both tasks, and whether the program accepts connections");
            step.wrong(format!("TCP port {port} of {} on {} does not answer", end.name, end.node), remedy);
        }
        State::Failed => {
            let error = &connection.error;
            step.saw("", format!("TCP {address}: {error}"));
            step.wrong(
                format!("cannot connect to {address} ({} on {}): {error}", end.name, end.node),
                unknown("the routes and packet filters of both tasks"),
            );
        }
    }
    step.done()
}

fn is_listening(evidence: &Evidence, address: SocketAddr) -> bool {
    evidence.far.as_ref().is_ok_and(|facts| Listeners::parse(&facts.listening).accept(address))
}

pub fn virtual_address(evidence: &Evidence, service: &Service) -> TraceStep {
    let mut step = StepBuilder::new("virtual address");
    let probed = match probed(evidence) {
        Ok(probed) => probed,
        Err(why) => return step.unknown(why),
    };
    let vip = service.virtual_ip;
    let echo = probed.virtual_echo.clone().unwrap_or_default();
    let connection = probed.virtual_connection.as_ref().map(|connection| connection.state());
    let direct = probed.small.as_ref().is_some_and(|small| small.answered);
    match (connection, echo.answered) {
        (Some(State::Connected), _) => _ = step.saw("", format!("TCP through {vip}: connected")),
        (None, true) => _ = step.saw("", format!("answered through {vip} within {}", time(&echo))),
        (None, false) if !direct => return step.unknown("its backend is not reached directly either"),
        (Some(_), _) if !is_connected(probed) => {
            return step.unknown("its backend is not reached directly either");
        }
        (how, _) => {
            let what = if how.is_some() { "a connection" } else { "an echo" };
            step.saw("", format!("{what} through {vip}: no answer"));
            let fault = format!("{what} to {vip} does not arrive, though the backend is reached directly");
            let remedy = unknown(&format!(
                "the other backends, and the routes and packet filters in the namespace of {} on {}",
                evidence.source.name, evidence.source.node
            ));
            step.wrong(fault, remedy);
        }
    }
    step.done()
}

fn probed(evidence: &Evidence) -> Result<&Probed, String> {
    match &evidence.probed {
        Some(Ok(probed)) => Ok(probed),
        Some(Err(why)) => Err(format!("{} could not send: {why}", evidence.source.node)),
        None => Err("nothing was sent".into()),
    }
}

pub fn is_connected(probed: &Probed) -> bool {
    probed.connection.as_ref().is_some_and(|connection| connection.state() == State::Connected)
}

pub fn time(echo: &Echo) -> String {
    format!("{}.{:02} ms", echo.micros / 1000, echo.micros % 1000 / 10)
}
