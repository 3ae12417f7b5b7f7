//! Hosts can have folders of their own, as real machines do.

use std::fs;
use std::path::Path;

use e2e::Lab;
use e2e::docker::Daemon;

#[test]
fn a_host_and_its_daemons_see_their_own_srv_even_after_a_power_cut() {
    let lab = Lab::with_own_folders("own folders", 2);
    let file = format!("/srv/{}", lab.name());
    for host in lab.hosts() {
        host.sh(&format!("echo {} >{file}", host.name())).ok();
    }
    assert!(!Path::new(&file).exists(), "a host has written to the machine's /srv");
    assert_eq!(fs::read_to_string(lab.host(1).srv().join(lab.name())).unwrap(), "h1\n");

    let host = lab.host(2);
    host.sh("mkdir /srv/memory; mount -t tmpfs none /srv/memory").ok();
    host.sh("mountpoint /srv/memory").ok();
    host.power_off();
    host.power_on();
    host.sh("mountpoint /srv/memory >&2").fails("is not a mountpoint");

    let read = format!("docker run --rm --network none -v /srv:/srv $IMG cat {file}");
    host.start();
    assert_eq!(host.sh(&read).ok(), "h2");

    let dockerd = Daemon::start(lab.host(1));
    dockerd.wait_ready();
    assert_eq!(dockerd.sh(&read).ok(), "h1");
}
