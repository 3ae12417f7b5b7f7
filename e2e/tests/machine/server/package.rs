//! Installing, upgrading and removing the package.

use e2e::registry;

use super::{ADDRESS, Server, swarm, unit};

/// Lists what swarmd can leave in the kernel.
const KERNEL_STATE: &str = "
    nft list tables; ip -brief link | cut -d' ' -f1; ip rule; grep swarmd /proc/mounts || true
    ps -eo comm | grep -E '^(containerd|swarm|nginx|postgres|httpd|sleep)' || true";

const APT: &str = "DEBIAN_FRONTEND=noninteractive apt-get --yes";

fn install(server: &Server, package: &str) {
    server.sh(&format!(
        r#"({KERNEL_STATE}) >/root/kernel-state
        echo "swarmd swarmd/docker-socket boolean true" | debconf-set-selections
        {APT} install ./{package}
        sed -i 's|"$| --insecure-registry {}"|' /etc/default/swarmd
        systemctl restart swarmd"#,
        registry::ADDRESS
    ));
}

fn remove(server: &Server) {
    let said = server.sh(&format!("{APT} remove swarmd"));
    assert!(said.contains("stay in /var/lib/swarmd"), "{said}");
    assert_eq!(server.sh(KERNEL_STATE), server.sh("cat /root/kernel-state"));
    server
        .sh(&format!("{APT} purge swarmd; test ! -e /etc/default/swarmd; test -e /var/lib/swarmd/node.json"));
}

pub fn it_installs_and_a_member_of_the_group_can_work(server: &Server) {
    install(server, "swarmd.deb");
    let refused = server.guest.sh("runuser -u deploy -- swarmctl info");
    assert!(!refused.succeeded() && refused.stderr.contains("group"), "{refused}");
    server.sh("usermod -aG docker deploy; runuser -u deploy -- swarmctl info");
    assert_eq!(server.sh("runuser -u deploy -- docker run --rm $IMG echo works"), "works");
}

pub fn removal_stops_everything_and_keeps_the_data(server: &Server) {
    server.sh("docker network create own
        docker run -d --name last --network own -p 9091:80 -v kept:/kept --stop-timeout 1 $IMG
        docker exec last touch /kept/precious");
    remove(server);
    server.sh("find /var/lib/swarmd/volumes -name precious | grep -q .; rm -r /var/lib/swarmd");
    let worker = server.lab.host(1);
    worker.sh("swarmctl swarm leave").ok();
}

pub fn an_upgrade_adopts_the_containers_where_they_are(server: &Server) {
    // An earlier chapter has booted without the memory controller.
    server.guest.reboot();
    install(server, "earlier.deb");
    server.guest.wait("the earlier daemon", "swarmctl info");
    server.sh(&format!(
        "swarmctl swarm init --advertise-addr {ADDRESS}
        swarmctl network create --driver overlay net
        swarmctl service create --detach --name my-web --network net --publish 8080:80 {}:1
        docker run -d --name old -m 64m --stop-timeout 1 $IMG",
        server.nginx
    ));
    swarm::wait_for_replicas(server, "my-web", 1);
    unit::without_interruption(server, || {
        unit::queries_outlast(server, &format!("{APT} install ./swarmd.deb"));
        server.sh("systemctl restart swarmd");
    });
    let journal = server.sh("journalctl -u swarmd -o cat | tac | sed '/^Stopping /q'");
    assert!(!journal.contains("left-over") && !journal.contains("remains running"), "{journal}");
    let usage = server.sh("docker stats --no-stream --format '{{.MemUsage}}' old");
    assert!(usage.ends_with("/ 64MiB") && !usage.starts_with("0B"), "{usage}");
    remove(server);
}
