//! Checks the answers to a probe that was sent to an address outside the swarm.
//!
//! The swarm knows nothing of the path beyond the node, so there is no other evidence.

use std::net::{IpAddr, SocketAddr};

use proto::network::connection::State;
use proto::network::{Echo, Probed, TraceStep};

use super::probe::{is_connected, time};
use super::step::StepBuilder;

/// A node finds the largest size that is answered to within so many bytes.
const SEARCH_BYTES: u32 = 4;

/// A probe from a task to an address that is on no network of the swarm.
#[derive(Debug)]
pub struct ExternalProbe {
    /// The host name of the task's node, through which the packets leave.
    pub node: String,
    pub address: IpAddr,
    pub port: Option<u16>,
    pub probed: Result<Probed, String>,
}

pub fn outside(outside: &ExternalProbe) -> Vec<TraceStep> {
    let port = outside.port.map(|port| connection(outside, SocketAddr::from((outside.address, port))));
    [Some(echo(outside)), full_packets(outside), port].into_iter().flatten().collect()
}

/// Many machines do not answer echo requests, so a missing answer is no fault.
fn echo(outside: &ExternalProbe) -> TraceStep {
    let (node, address) = (&outside.node, outside.address);
    let mut step = StepBuilder::new("probe");
    let probed = match &outside.probed {
        Ok(probed) => probed,
        Err(why) => return step.unknown(format!("{node} could not send: {why}")),
    };
    let echo = probed.small.clone().unwrap_or_default();
    if echo.answered {
        step.saw("", format!("84 bytes, answered within {}", time(&echo)));
    } else if is_connected(probed) {
        step.saw("", "no answer to an echo request, but the TCP port answers");
    } else if !echo.error.is_empty() {
        step.saw("", format!("84 bytes, not sent: {}", echo.error));
        let remedy = format!("look at the routes of {node}: `ip route get {address}`");
        step.wrong(format!("nothing can be sent to {address}: {}", echo.error), remedy);
    } else {
        let hint = if outside.port.is_none() { ": name a TCP port to test" } else { "" };
        return step.unknown(format!("84 bytes, no answer; many machines do not answer echo requests{hint}"));
    }
    step.done()
}

/// Checks that full packets arrive, or that the path reports its limit. None if small ones are not answered either, and
/// for nodes of earlier versions, which send no full packets to the outside.
fn full_packets(outside: &ExternalProbe) -> Option<TraceStep> {
    let is_answered = |echo: &Option<Echo>| echo.as_ref().is_some_and(|echo| echo.answered);
    let probed =
        outside.probed.as_ref().ok().filter(|probed| is_answered(&probed.small) && probed.path_mtu > 0)?;
    let (mut step, node) = (StepBuilder::new("mtu"), &outside.node);
    let (bytes, largest) = (probed.path_mtu, probed.largest);
    if is_answered(&probed.full) {
        step.saw("", format!("{bytes} bytes, answered"));
    } else if bytes < largest + SEARCH_BYTES {
        step.saw(
            "",
            format!("{largest} bytes, answered; the path reports that it takes no more than {bytes}"),
        );
    } else {
        step.saw("", format!("{bytes} bytes, no answer; {largest} bytes are answered"));
        step.wrong(
            format!("packets of more than {largest} bytes are lost between {node} and {} without notice, so large transfers may hang", outside.address),
            format!("set the MTU of the device of {node} to {largest}, or start swarmd there with `--mtu {largest}`"),
        );
    }
    Some(step.done())
}

fn connection(outside: &ExternalProbe, to: SocketAddr) -> TraceStep {
    let (mut step, node) = (StepBuilder::new("port"), &outside.node);
    let probed = match &outside.probed {
        Ok(probed) => probed,
        Err(_) => return step.unknown("nothing was sent"),
    };
    let connection = probed.connection.clone().unwrap_or_default();
    match connection.state() {
        State::Connected => _ = step.saw("", format!("TCP {to}: connected")),
        State::Refused => {
            step.saw("", format!("TCP {to}: refused"));
            step.wrong(
                format!("the connection to TCP {to} is refused"),
                "is the port right, or does a firewall reject it?",
            );
        }
        State::Silent => {
            step.saw("", format!("TCP {to}: no answer"));
            let remedy = format!(
                "try it on {node} itself: if that fails too, the fault is in the network outside; if not, the packet \
                 filter of {node} may drop what it forwards"
            );
            step.wrong(format!("TCP {to} does not answer"), remedy);
        }
        State::Failed => {
            let error = &connection.error;
            step.saw("", format!("TCP {to}: {error}"));
            let remedy = format!("look at the routes of {node}: `ip route get {}`", to.ip());
            step.wrong(format!("cannot connect to {to}: {error}"), remedy);
        }
    }
    step.done()
}

#[cfg(test)]
mod tests {
    use super::super::first_wrong;
    use super::*;

    #[test]
    fn lost_full_packets_are_a_fault_unless_the_path_reports_its_limit() {
        let is_wrong = |largest, path_mtu| {
            let small = Some(Echo { answered: true, ..Echo::default() });
            let probed = Ok(Probed { small, largest, path_mtu, ..Probed::default() });
            let probe =
                ExternalProbe { node: "h1".into(), address: [192, 0, 2, 1].into(), port: None, probed };
            first_wrong(&outside(&probe)).is_some()
        };
        assert!(is_wrong(1400, 1500));
        assert!(!is_wrong(1400, 1400) && !is_wrong(1400, 1403));
        assert!(!is_wrong(0, 0), "the node runs an earlier version");
    }
}
