//! Finds what tasks have left on a host: namespaces, links, rules, mounts, cgroups, processes and files.

use std::collections::BTreeSet;

use crate::host::Host;
use crate::lab::Lab;
use crate::swarm::TIMEOUT;
use crate::wait::wait;

fn traces(host: &Host) -> BTreeSet<String> {
    host.kernel_state().union(&host.container_state()).cloned().collect()
}

/// Runs a first task and returns the state that a node keeps from then on, such as the image.
pub fn warm_up(lab: &Lab, host: &Host) -> BTreeSet<String> {
    let placed = format!("node.hostname=={}", host.name());
    let first = lab.host(1);
    first.sh(&format!("swarmctl service create -d --name first --constraint {placed} $IMG")).ok();
    first.wait_running("first", 1);
    first.sh("swarmctl service rm first").ok();
    let ends = format!("/{}", host.name());
    wait("the first task to be gone", TIMEOUT, || {
        let left = host.container_state();
        // What stays is the image's one layer and the parent of all cgroups.
        let stays = |line: &&String| line.starts_with("snapshot") || line.ends_with(&ends);
        let snapshots = left.iter().filter(|line| line.starts_with("snapshot")).count();
        if left.iter().all(|line| stays(&line)) && snapshots == 1 {
            Ok(())
        } else {
            Err(format!("{left:#?}"))
        }
    });
    traces(host)
}

/// Waits until the host is as it was after `warm_up`.
#[track_caller]
pub fn wait_no_trace(host: &Host, before: &BTreeSet<String>) {
    wait(&format!("{} to have no trace", host.name()), TIMEOUT, || {
        let now = traces(host);
        let (more, less): (Vec<_>, Vec<_>) =
            (now.difference(before).collect(), before.difference(&now).collect());
        if now == *before { Ok(()) } else { Err(format!("left over: {more:#?}, missing: {less:#?}")) }
    });
}
