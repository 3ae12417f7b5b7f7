//! Recoveries from S3 and SFTP, with images, rehearsals, interruptions and machines that return.

use e2e::git::Repository;
use e2e::s3::S3;

use super::*;

/// Only the swarm has the image, and `assets` is too large for a config.
const PROJECT: &str = "services:
  db:
    image: shop.invalid/db
    restart: 'no'
    stop_signal: SIGKILL
    volumes: ['db:/data', '/unnamed', './assets:/assets:ro']
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.labels.disk==ssd]}}
volumes: {db: }
";

const BUCKET_FILES: &str = "find s3/backups -type f -printf '%p %T@\n' | sort";
const REACH_OUTSIDE: &str = "wget -O- http://192.168.77.1:9000/minio/health/live";

/// Leaves the files `key` and `credentials` in the lab's folder.
fn add_target(manager: &Host, s3: &S3) {
    let key = s3.add_target(manager, "offsite");
    manager
        .sh(&format!("printf '%s\\r\\n' {key} >key; printf '# new\n{}' >credentials", S3::CREDENTIALS))
        .ok();
}

fn deploy_shop(lab: &Lab) {
    let manager = lab.host(1);
    let script = format!(
        "swarmctl image load -i {}; swarmctl image push --swarm shop.invalid/db
         swarmctl node update --label-add disk=ssd h1
         mkdir -p /srv/shop/assets; cd /srv/shop; head -c 3000000 /dev/urandom >assets/video
         printf %s {} >compose.yaml; swarmctl stack deploy",
        lab.archive("shop.invalid/db:latest").display(),
        quoted(PROJECT)
    );
    manager.sh_within(PATIENCE, &script).ok();
    exec(manager, "shop_db", "echo orders >/data/file; echo carts >/unnamed/file").ok();
}

#[track_caller]
fn assert_shop_is_back(manager: &Host) {
    exec(manager, "shop_db", "cat /data/file /unnamed/file; wc -c </assets/video")
        .prints("orders\ncarts\n3000000");
}

fn command(host: &Host, s3: &S3) -> String {
    let files = "--recovery-key-file key --credentials-file credentials";
    format!("swarmctl backup recover {} {files} --wait 0s --advertise-addr {}", s3.url(), host.addr())
}

fn recover(host: &Host, s3: &S3, flags: &str) -> Output {
    host.sh_within(PATIENCE, &format!("{} {flags}", command(host, s3)))
}

#[test]
fn a_swarm_is_rehearsed_lost_and_recovered() {
    let lab = Lab::with_own_folders("recover", 4);
    let [manager, survivor, new, spare] = [1, 2, 3, 4].map(|number| lab.host(number));
    lab.hosts().iter().for_each(Host::start);
    manager.init("--autolock");
    survivor.join(&manager.token("worker"), manager).ok();

    let s3 = S3::start(&lab);
    add_target(manager, &s3);
    deploy_shop(&lab);
    let mut site = follow_a_repository(&lab);
    site.stop_server();
    create_on(manager, "notes", "node.hostname==h2");
    create_on(manager, "unsaved", "node.role==manager");
    manager
        .sh_within(PATIENCE, "swarmctl backup create --stack shop; swarmctl backup create --service notes")
        .ok();
    exec(manager, "notes", "echo newer >/data/file").ok();
    exec(manager, "shop_db", REACH_OUTSIDE).ok();

    let bucket = manager.sh(BUCKET_FILES).ok();
    looking_changes_nothing(spare, &s3);
    a_rehearsal_is_cut_off(spare, &s3);
    assert_eq!(manager.sh(BUCKET_FILES).ok(), bucket);

    let unlock_key = manager.sh("swarmctl swarm unlock-key -q").ok();
    manager.power_off();
    an_interrupted_recovery_holds_the_tasks(new, &s3, &unlock_key);

    survivor.sh(&format!("swarmctl swarm change-addr --manager {}", new.addr())).ok();
    recover(new, &s3, "--nodes 2").fails("unsaved of the lost node h1 has no backup");
    assert_shop_is_back(new);
    exec(new, "notes", "cat /data/file").prints("newer");
    new.sh("swarmctl service ps --no-trunc unsaved").prints("to bring back volume unsaved");

    new.sh("swarmctl volume release unsaved").ok();
    recover(new, &s3, "").prints("The swarm is recovered");
    assert!(!new.sh("swarmctl status").stdout.contains("volume shop_"));
    new.sh_within(PATIENCE, "swarmctl backup target update offsite --read-only=false").ok();
    new.sh_within(PATIENCE, "swarmctl backup create --service notes").ok();
    the_source_is_back(new, &mut site);
}

fn follow_a_repository(lab: &Lab) -> Repository<'_> {
    let site = Repository::create(lab, "site");
    site.sh(&format!(
        "echo 'services: {{web: {{image: {}, stop_signal: KILL}}}}' >compose.yaml",
        lab.web_image()
    ));
    site.push();

    lab.host(1).sh(&format!("swarmctl stack follow site --git {} --every 1s", site.url())).ok();
    site
}

fn the_source_is_back(new: &Host, site: &mut Repository<'_>) {
    new.wait_running("site_web", 1);

    site.start_server();
    site.sh("sed -i 's/KILL/KILL, hostname: pushed/' compose.yaml");
    let commit = site.push();
    new.wait_output(
        "swarmctl stack follow ls --format '{{.Commit}} {{.State}}'",
        &format!("{commit} deployed"),
    );
}

fn looking_changes_nothing(spare: &Host, s3: &S3) {
    let listing = recover(spare, s3, "--dry-run").ok();
    for part in ["Stacks: shop, site", "Nodes: h1, h2", "shop.invalid/db", "shop_db", "none"] {
        assert!(listing.contains(part), "{listing}");
    }

    let with_typo = command(spare, s3).replace("file key", "file -");
    spare.sh(&format!("tr 2-7 3-72 <key | {with_typo}")).fails("recovery key");
    recover(spare, s3, "").fails("the swarm may still run");
    spare.sh("swarmctl info").prints("inactive");
}

fn a_rehearsal_is_cut_off(spare: &Host, s3: &S3) {
    recover(spare, s3, "--rehearsal").fails("service notes (node.hostname==h2)");
    assert_shop_is_back(spare);

    exec(spare, "shop_db", &format!("timeout 1 {REACH_OUTSIDE} || [ $? = 127 ] || echo closed"))
        .prints("closed");
    spare.sh("swarmctl backup create --stack shop").fails("read-only");
    assert!(!spare.sh("swarmctl stack follow ls").ok().contains("site"));
    spare.power_off();
}

fn an_interrupted_recovery_holds_the_tasks(new: &Host, s3: &S3, unlock_key: &str) {
    let script = format!(
        "{} --nodes 2 >screen 2>&1 &
         until grep -qs 'Waiting for nodes' screen; do kill -0 $!; sleep 0.1; done; kill $!; cat screen",
        command(new, s3)
    );
    new.sh_within(PATIENCE, &script).prints(unlock_key);
    new.sh("cat screen").prints("swarmctl swarm join --token");
    new.sh("swarmctl node rm --force h1").fails("finish first");

    new.kill();
    new.start();
    new.sh(&format!("echo {unlock_key} | swarmctl swarm unlock")).ok();
    new.wait_output("swarmctl status", "recovery unfinished");
    assert_eq!(new.sh("swarmctl ps -aq").ok(), "");
}

#[test]
#[ignore = "it builds and installs a package: see make durability"]
fn one_command_installs_the_machines_and_recovers_onto_them() {
    let lab = Lab::with_own_folders("recover-ssh", 3);
    let [lost, bare, new] = [1, 2, 3].map(|number| lab.host(number));
    lost.start();
    lost.init("");

    let s3 = S3::start(&lab);
    add_target(lost, &s3);
    deploy_shop(&lab);
    // Pruning the first backup must leave the images that it has uploaded.
    let script = "swarmctl backup create; first=$(swarmctl backup ls -q); swarmctl backup create
        swarmctl backup rm $first; while swarmctl backup ls -q | grep $first; do sleep 0.2; done";
    lost.sh_within(PATIENCE, script).ok();
    lost.power_off();

    let _sshd = bare.serve_ssh();
    new.start();
    let script = format!(
        r#"mkdir bin; export PATH=$PWD/bin:$PATH
        printf '#!/bin/sh\nexec /usr/bin/ssh -F none -i id -o UserKnownHostsFile=known_hosts "$@"' >bin/ssh
        chmod +x bin/ssh; {} --release {} root@{}"#,
        command(new, &s3),
        lab.release(env!("CARGO_PKG_VERSION")).display(),
        bare.addr()
    );
    new.sh_within(PATIENCE, &script).prints("The swarm is recovered");

    assert_shop_is_back(new);
    assert_eq!(new.running("shop_db")[0].node, "h2");
}

#[test]
#[ignore = "CI recovers only from S3: see make durability"]
fn a_swarm_is_recovered_over_sftp_and_from_a_folder() {
    let lab = Lab::with_own_folders("recover-sftp", 3);
    let [lost, new, server] = [1, 2, 3].map(|number| lab.host(number));
    let _sshd = server.serve_ssh();
    lab.hosts().iter().for_each(Host::start);
    lost.init("");
    deploy_shop(&lab);

    let url = format!("sftp:root@{}:/srv/backups", server.addr());
    let add = format!("swarmctl backup target add nas {url} --secret ssh-key");
    lost.sh_within(
        PATIENCE,
        &format!("swarmctl secret create ssh-key id; {add} >key; swarmctl backup create"),
    )
    .ok();
    lost.power_off();

    for (host, storage) in [(new, format!("{url} --credentials-file id")), (server, "/srv/backups".into())] {
        let flags = format!("--recovery-key-file key --wait 0s --advertise-addr {}", host.addr());
        host.sh_within(PATIENCE, &format!("swarmctl backup recover {storage} {flags}"))
            .prints("is recovered");
        assert_shop_is_back(host);
    }
}

#[test]
#[ignore = "CI recovers only once: see make durability"]
fn a_lost_machine_returns_with_its_later_writes_and_its_copies() {
    let lab = Lab::with_own_folders("recover-return", 2);
    let [lost, new] = [1, 2].map(|number| lab.host(number));
    lab.hosts().iter().for_each(Host::start);
    lost.init("");

    let s3 = S3::start(&lab);
    add_target(lost, &s3);
    deploy_shop(&lab);
    let migrate = "cd /srv/shop; sed -i s/SIGKILL/KILL/ compose.yaml; swarmctl stack deploy --checkpoint";
    lost.sh_within(PATIENCE, &format!("{migrate}; swarmctl backup create; swarmctl swarm leave --force"))
        .ok();

    recover(new, &s3, "").prints("The swarm is recovered");
    new.sh("swarmctl stack history shop").prints("expired");

    lost.join(&new.token("worker"), new).ok();
    new.wait_output("swarmctl status", "recovered from a backup; later writes are only on h1");
    new.wait_output("swarmctl volume copy ls shop_db", "found");
}

#[test]
#[ignore = "CI recovers only once: see make durability"]
fn a_replaced_worker_is_told_so_and_returns_to_its_newer_data() {
    let lab = Lab::with_own_folders("recover-replaced", 3);
    let [lost, worker, new] = [1, 2, 3].map(|number| lab.host(number));
    lab.hosts().iter().for_each(Host::start);
    lost.init("");
    worker.join(&lost.token("worker"), lost).ok();

    let s3 = S3::start(&lab);
    add_target(lost, &s3);
    lost.sh("swarmctl node update --label-add disk=ssd h2").ok();
    create_on(lost, "notes", "node.labels.disk==ssd");
    lost.sh_within(PATIENCE, "swarmctl backup create --service notes").ok();
    exec(lost, "notes", "echo newer >/data/file").ok();
    lost.power_off();

    let recovered = recover(new, &s3, "");
    assert!(!format!("{recovered}").contains("verify:"), "{recovered}");
    recovered.prints("The swarm is recovered");
    exec(new, "notes", "cat /data/file").prints("old");

    new.sh("swarmctl volume copy ls notes").prints("h2 (lost machine)");
    let last_data =
        "swarmctl volume copy ls --format '{{.Purpose}} {{.ID}}' notes | sed -n 's/^diverged //p'";
    let revert = format!("swarmctl volume revert --force notes $({last_data})");
    new.sh(&revert).fails("is on the lost machine h2");

    worker.sh(&format!("swarmctl swarm change-addr --manager {}", new.addr())).fails("h3 took its place");
    worker.sh("swarmctl swarm leave").ok();
    worker.join(&new.token("worker"), new).ok();
    new.sh("swarmctl node inspect --format '{{.Spec.Labels.disk}}' h2").prints("ssd");

    new.wait_output("swarmctl status || true", "Look at it in the data root of h2");
    assert!(!new.sh("swarmctl status").stdout.contains("copy found"));
    new.sh_within(PATIENCE, &revert).ok();
    exec(new, "notes", "cat /data/file").prints("newer");
}
