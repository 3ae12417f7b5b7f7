//! Lists what networks and tasks leave on a host, as lines that can be compared and printed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::clean;
use crate::command::{run, run_in_netns};
use crate::process;

/// Returns one line for each object in the kernel. Values that change by themselves, such as counters, are
/// left out.
pub(crate) fn kernel_state(netns: &str, folder: &Path, cgroup: &str) -> BTreeSet<String> {
    let views = [
        ("link", "ip -o link show | cut -d: -f2 | cut -d@ -f1"),
        ("address", "ip -o address show scope global | awk '{print $2, $4}'"),
        ("route", "ip route show; ip -6 route show | grep -v ^fe80 || true"),
        ("rule", "ip rule show"),
        ("neighbour", "ip neigh show nud permanent"),
        ("association", "ip xfrm state; ip xfrm policy"),
        ("nft", "nft --stateless list ruleset"),
    ];
    let mut lines = BTreeSet::new();
    for (kind, script) in views {
        let view = run_in_netns(netns, "sh", &["-ec", script]).ok();
        lines.extend(view.lines().map(|line| format!("{kind} {}", line.trim())));
    }
    lines.extend(clean::mounts_below(folder).iter().map(|mount| format!("mount {}", mount.display())));
    lines.extend(process::in_cgroup(cgroup).iter().map(|pid| format!("process {pid} in {cgroup}")));
    lines
}

/// Returns one line for each object that containers leave beside the kernel's networking: processes, cgroups,
/// files and snapshots.
pub(crate) fn container_state(folder: &Path, cgroup: &str) -> BTreeSet<String> {
    let kinds = [
        ("container's folder", "data/containers/*"),
        ("volume", "data/volumes/*"),
        ("shim's folder", "run/containerd/state/io.containerd.runtime.v2.task/*/*"),
        ("container's mounts", "run/mounts/*"),
        ("runc's folder", "run/runc/*/*"),
        ("snapshot", "data/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots/*"),
    ];
    let mut lines: BTreeSet<String> = kinds
        .iter()
        .flat_map(|(kind, pattern)| {
            let found = run("sh", &["-c", &format!("ls -d {}/{pattern}", folder.display())]).stdout;
            found.lines().map(|path| format!("{kind} {path}")).collect::<Vec<_>>()
        })
        .collect();
    let path = folder.display().to_string();
    for program in ["containerd-shim", "swarm-logger", "runc"] {
        lines.extend(process::find_processes(program, &path).iter().map(|pid| format!("{program} {pid}")));
    }
    lines.extend(process::cgroups(cgroup).iter().map(|group| format!("cgroup {}", group.display())));
    lines
}

/// Returns the paths of the network namespaces that are mounted below `folder`.
pub(crate) fn namespaces(folder: &Path) -> Vec<PathBuf> {
    let kinds = run("findmnt", &["--list", "--noheadings", "--types", "nsfs", "--output", "TARGET"]);
    let mounts = kinds.stdout.lines().map(|line| PathBuf::from(line.trim()));
    mounts.filter(|mount| mount.starts_with(folder)).collect()
}

/// Returns the state of the host in detail, for a person who investigates a failed story.
pub(crate) fn describe(netns: &str, folder: &Path, cgroup: &str) -> String {
    let script = "set -x; ip -d address; ip route; bridge fdb; ip neigh; nft list ruleset; ss -tunap";
    let mut text = run_in_netns(netns, "sh", &["-c", script]).to_string();
    for namespace in namespaces(folder) {
        // The namespace of a task may be gone by now, which only makes nsenter fail.
        let script = "ip -d address; ip route; bridge fdb; ip neigh; nft list ruleset";
        let inside = run("nsenter", &[&format!("--net={}", namespace.display()), "sh", "-c", script]);
        text.push_str(&format!("\n{inside}\n"));
    }
    text.push_str(&format!("\nprocesses in {cgroup}: {:?}\n", process::in_cgroup(cgroup)));
    text
}
