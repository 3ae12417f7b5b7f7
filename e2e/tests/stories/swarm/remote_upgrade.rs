//! `swarm upgrade` with the real dpkg, rpm and ssh. systemd is a stand-in; `make machine` has the real one.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use e2e::{Host, Lab, Load, Output, TIMEOUT, program, run};

const RELEASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stories/swarm/remote_upgrade/release");
const UPGRADE: &str = "laptop swarm upgrade --yes --monitor 1s 0.5.0";

#[test]
fn each_kind_of_package_rolls_back_and_is_upgraded_under_requests() {
    let lab = Lab::with_own_folders("remote upgrade", 4);
    let [deb, rpm, tar, opted_out] = [1, 2, 3, 4].map(|number| lab.host(number));
    let _sshd = deb.serve_ssh();
    install(&lab, deb, rpm, tar);
    opted_out.launch_with_more(&["--remote-upgrade", "off"]);
    opted_out.wait_ready();

    deb.init("--autolock");
    for worker in [rpm, tar, opted_out] {
        worker.join(&deb.token("worker"), deb).ok();
    }
    let image = lab.graceful_image();
    deb.sh(&format!("swarmctl service create --name web --mode global -p 8080:80 {image}:1 /bin/graceful"))
        .ok();
    let tasks = task_ids(deb);
    let load = start_requests(&lab);

    wait_until_planned(&lab, "0.5.0", 3);
    let plan = laptop(&lab, "laptop swarm upgrade --dry-run 0.5.0 2>&1").ok();
    assert_eq!(plan.lines().filter(|line| line.ends_with("to upgrade")).count(), 3, "{plan}");
    assert!(plan.contains("h4 is skipped: it has opted out"), "{plan}");
    assert!(plan.contains("vouches for itself"), "{plan}");

    // Each run upgrades the node that has failed before, and stops at the next one.
    rpm.sh("echo 'exit 1' >/srv/fault-0.5.0").ok();
    laptop(&lab, UPGRADE).fails("h2: the daemon keeps exiting; the node has rolled back");
    rpm.sh("rm /srv/fault-0.5.0; rpm --verify swarmd; rpm --query swarmd").prints("0.4.0");
    deb.wait_output("swarmctl status || true", "upgrade stopped");

    tar.sh(r#"echo "echo '{\"format\":99}' >/var/lib/swarmd/node.json; exit 1" >/srv/fault-0.5.0"#).ok();
    wait_until_planned(&lab, "0.5.0", 3);
    laptop(&lab, UPGRADE).fails("h3: the daemon keeps exiting; the node has rolled back");
    tar.sh("rm /srv/fault-0.5.0; cat /usr/local/share/swarmd/version").prints("0.4.0");

    deb.sh("echo 'exit 1' >/srv/postinst-0.5.0").ok();
    wait_until_planned(&lab, "0.5.0", 2);
    laptop(&lab, UPGRADE).fails("h1: dpkg has failed");
    deb.sh("rm /srv/postinst-0.5.0; dpkg-query -Wf '${Status} ${Version}' swarmd")
        .prints("ok installed 0.4.0");

    a_failed_rollback_leaves_the_old_package(&lab, deb);

    wait_until_planned(&lab, "0.5.0", 1);
    laptop(&lab, UPGRADE).prints("The upgrade to 0.5.0 is complete.");
    deb.wait_nodes(4);
    laptop(&lab, UPGRADE).prints("There is nothing to upgrade.");
    deb.sh("test ! -e /etc/systemd/system/swarmd-upgrade.service; dpkg-query -W swarmd").prints("0.5.0");
    deb.sh("swarmctl audit").prints(".deb sha256:");

    only_the_makers_newer_releases_are_accepted(&lab);

    // With three managers, another leader finishes the upgrade.
    deb.sh("swarmctl node promote h2 h3").ok();
    deb.wait_output("swarmctl node ls 2>&1 | grep -cE 'Leader|Reachable'", "3");
    wait_until_planned(&lab, "0.6.0", 3);
    laptop(&lab, &UPGRADE.replace("0.5.0", "0.6.0")).prints("The upgrade to 0.6.0 is complete.");
    rpm.sh("rpm --query swarmd").prints("0.6.0");
    tar.sh("cat /usr/local/share/swarmd/version").prints("0.6.0");
    rpm.sh("grep -Ff /usr/share/swarmd/release-key 0.6.0/minisign.pub").ok();

    assert_eq!(load.finish().failures, [""; 0]);
    assert_eq!(task_ids(deb), tasks);

    let inspect = "laptop swarm unlock-key --quiet >key
                   swarmctl swarm snapshot inspect --passphrase-file key $(ls *.snapshot | tail -n 1)";
    laptop(&lab, inspect).prints("Sealed: with a passphrase");
}

fn a_failed_rollback_leaves_the_old_package(lab: &Lab, node: &Host) {
    let kept = node.folder().join("data/upgrade/rescue/swarmd.deb").display().to_string();
    node.sh("echo 'exit 1' | tee /srv/postinst-0.5.0 /srv/postinst-0.4.0").ok();
    wait_until_planned(lab, "0.5.0", 1);

    laptop(lab, UPGRADE).fails(&format!("reinstall the old package, {kept}"));

    let key = node.sh("swarmctl swarm unlock-key --quiet").ok();
    node.sh(&format!("rm /srv/postinst-*; dpkg --install {kept}")).ok();
    node.wait_output(&format!("echo {key} | swarmctl swarm unlock && echo unlocked"), "unlocked");
}

fn only_the_makers_newer_releases_are_accepted(lab: &Lab) {
    let upgrade_after = |forgery: &str| {
        let script = format!(
            "rm -rf forged; cp -r 0.6.0 forged; (cd forged; {forgery}); laptop swarm upgrade --yes forged"
        );
        laptop(lab, &script)
    };
    wait_until_planned(lab, "0.6.0", 3);

    let change = "truncate --size +1 *.rpm";
    upgrade_after(change).fails("is damaged or was changed");
    upgrade_after(&format!("{change}; sha256sum swarmd-* >SHA256SUMS")).fails("does not match its signature");
    upgrade_after("rm SHA256SUMS.minisig").fails("is not signed");
    laptop(lab, "laptop swarm upgrade --yes 0.4.0").fails("to downgrade");

    lab.sign(&lab.folder().join("forged"), "stranger");
    laptop(lab, "laptop swarm upgrade --yes forged").fails("which is not trusted");
    laptop(lab, "laptop swarm release-key add forged/minisign.pub; laptop swarm upgrade --dry-run forged")
        .prints("to upgrade");
    laptop(lab, "laptop swarm release-key rm forged/minisign.pub; laptop swarm upgrade --dry-run forged")
        .fails("not trusted");
    laptop(lab, "laptop swarm release-key rm 0.6.0/minisign.pub").fails("its last key");

    laptop(lab, "laptop swarm upgrade --status").prints("0.5.0");
    lab.host(1).sh("swarmctl audit").prints("release-key add");
}

/// A plan skips a node that is between two sessions, as it is after a restart or a promotion.
#[track_caller]
fn wait_until_planned(lab: &Lab, version: &str, nodes: usize) {
    let plan = format!("swarmctl swarm upgrade --dry-run {}/{version}", lab.folder().display());
    let count = format!("echo planned=$({plan} | grep -c 'to upgrade$')");
    lab.host(1).wait_output(&count, &format!("planned={nodes}"));
}

/// Makes three releases, and installs the first. Only the rpm is cached, as `install.sh` would do it.
fn install(lab: &Lab, deb: &Host, rpm: &Host, tar: &Host) {
    let folder = lab.folder().display();
    for version in ["0.4.0", "0.5.0", "0.6.0"] {
        run(
            RELEASE,
            &[version, program("swarmd").trim_end_matches("/swarmd"), &format!("{folder}/{version}")],
        )
        .ok();
        lab.sign(&lab.folder().join(version), "maker");
    }

    deb.sh(&format!("dpkg --install {folder}/0.4.0/*.deb")).ok();

    rpm.own_system();
    rpm.sh(&format!(
        "mkdir -p /etc/rpm; echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros
         install -D {folder}/0.4.0/*.rpm /var/cache/swarmd/installed.rpm
         rpm --install /var/cache/swarmd/installed.rpm; systemctl start swarmd"
    ))
    .ok();

    tar.own_system();
    tar.sh(&format!(
        "tar -xf {folder}/0.4.0/*.tar.gz -C /usr/local --strip-components 1; systemctl start swarmd"
    ))
    .ok();
}

/// Runs a script in the lab's folder, where `laptop` is a `swarmctl` that reaches the manager through SSH.
fn laptop(lab: &Lab, script: &str) -> Output {
    let script = format!(
        r#"cd {}; mkdir -p laptop
           printf '#!/bin/sh\nexec /usr/bin/ssh -F none -i id -o UserKnownHostsFile=known_hosts "$@"' >laptop/ssh
           chmod +x laptop/ssh
           laptop() {{ PATH=$PWD/laptop:$PATH XDG_CONFIG_HOME=$PWD/laptop {} -H ssh://root@{} "$@"; }}
           {script}"#,
        lab.folder().display(),
        program("swarmctl"),
        lab.host(1).addr()
    );
    lab.host(4).sh_within(4 * TIMEOUT, &script)
}

/// The requests enter at the manager, and the mesh spreads them over all nodes.
fn start_requests(lab: &Lab) -> Load {
    let address = SocketAddr::from((lab.host(1).addr(), 8080));
    let curl = format!("curl -fsS -m 5 --noproxy '*' http://{address}/");
    lab.host(4).wait_output(&format!("{curl} && echo answered"), "answered");

    Load::with_timeout(TIMEOUT, &[(lab.bridge_netns(), address)])
}

fn task_ids(manager: &Host) -> BTreeSet<String> {
    manager.wait_running("web", 4).into_iter().map(|task| task.id).collect()
}
