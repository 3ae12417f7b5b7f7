//! Listing a firewall's rules takes seconds on a small machine, so the daemon does it only where the result matters.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use e2e::{Lab, run};

#[test]
fn rules_are_listed_only_for_info_and_only_if_they_can_drop_packets() {
    let lab = Lab::new("packet filters", 1);
    let (host, bin, calls) = (lab.host(1), lab.folder().join("bin"), lab.folder().join("nft.log"));
    let nft = run("sh", &["-c", "command -v nft"]).ok();
    let recorder = format!("#!/bin/sh\necho \"$@\" >>{}\nexec {nft} \"$@\"\n", calls.display());
    fs::create_dir(&bin).unwrap();
    fs::write(bin.join("nft"), recorder).unwrap();
    fs::set_permissions(bin.join("nft"), fs::Permissions::from_mode(0o755)).unwrap();
    let was_listed = || fs::read_to_string(&calls).unwrap_or_default().contains("list table inet filter");

    // Debian's default.
    host.sh("nft add table inet filter").ok();
    host.sh("nft 'add chain inet filter input { type filter hook input priority filter; }'").ok();
    host.launch_with_env(&[("PATH", &format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()))]);
    host.wait_ready();
    host.sh(&format!("swarmctl swarm init --advertise-addr {} && swarmctl info", host.addr())).ok();
    assert!(!was_listed());

    host.sh("nft add rule inet filter input udp dport 4789 drop").ok();
    host.sh("swarmctl node ls && swarmctl network ls && swarmctl version && docker version").ok();
    assert!(!was_listed());

    host.sh("swarmctl info").prints("drops incoming 4789/udp");
    host.sh("docker info 2>&1").prints("drops incoming 4789/udp");
    assert!(was_listed());
}
