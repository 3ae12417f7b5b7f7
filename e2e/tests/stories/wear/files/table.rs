//! What must happen when each documented file is damaged. The scripts run in `Node::sh`.

pub struct Case {
    /// The entries of `files.md` that this case covers.
    pub names: &'static [&'static str],
    /// Creates the files that a furnished node lacks.
    pub setup: &'static str,
    /// The arguments of `find` that select the files.
    pub files: &'static str,
    /// Makes the node write the files. It is repeated until the power fails.
    pub writer: Option<&'static str>,
    pub recovery: Recovery,
    /// Succeeds once all that depends on the files works.
    pub check: &'static str,
}

pub enum Recovery {
    Automatic,
    /// The `symptom` prints the `advice`, and the `remedy` follows it.
    Command {
        symptom: &'static str,
        advice: &'static str,
        remedy: &'static str,
    },
    /// `swarmctl info` prints the `advice`, and only a copy brings everything back.
    Restore {
        advice: &'static str,
    },
    /// The `symptom` fails with the advice to reboot.
    RebootOnly {
        symptom: &'static str,
    },
    /// The daemon exits with the `advice`.
    Reboot {
        advice: &'static str,
        remedy: &'static str,
    },
}

pub const CASES: [&[Case]; 4] = [SWARM, ENGINE, VOLUMES, INPUTS];

/// Mount points, markers and sockets have no contents.
pub const EXEMPT: &[&str] =
    &["netns/", "dns/", "token-execs/", "docker.sock", "proxy.sock", "upgrade.sock", "/run/containerd/s/"];

pub const TESTED_ELSEWHERE: &[&str] = &[
    // `wear::identity`, which has a worker.
    "certificates.spare",
    // `data::databases` with its power cuts, and the tests of `tree-copy` and of the engine's copies.
    "volumes/.copies/",
    "frozen/",
    // The tests of `worker::kept_logs` and `engine::logs::reader`.
    "task-logs/<id>/",
    // The tests of `swarmd::config`.
    "--config",
    // The tests of `swarmd::upgrade`.
    "upgrade/",
    // `a_start_reports_the_truth` in the `machine` test, which has systemd.
    "/etc/default/swarmd",
];

const REPLACE_TASK: &str = "swarmctl service update --force web";
const RESTART_BOX: &str = "docker restart box; docker exec box ping -c 1 box; docker logs box | grep started";
const DEPLOY: &str = "page=page$(date +%s%N); echo new >shop/site/$page
                      swarmctl stack deploy -c shop/compose.yaml shop; swarmctl task exec shop_app.1 cat /site/$page";
const LABEL_VOLUME: &str = "docker volume create --label team=shop labelled";
const BUILD: &str = "docker build -t built context; docker run --rm --pull never built grep COPY /built";

const REBUILT: Case =
    Case { names: &[], setup: "", files: "", writer: None, recovery: Recovery::Automatic, check: "" };

pub const SWARM: &[Case] = &[
    Case {
        names: &["certificates/"],
        files: "$DATA/certificates",
        writer: Some("swarmctl swarm ca --rotate"),
        ..REBUILT
    },
    Case {
        names: &["worker/tasks.db", "worker/tasks.db.damaged"],
        files: "$DATA/worker",
        writer: Some(REPLACE_TASK),
        check: REPLACE_TASK,
        ..REBUILT
    },
    Case {
        names: &["node.json"],
        files: "$DATA/node.json",
        recovery: Recovery::Command {
            symptom: "swarmctl info",
            advice: "swarm change-addr",
            remedy: "swarmctl swarm change-addr --advertise-addr $ADDR",
        },
        ..REBUILT
    },
    Case {
        names: &["data-key"],
        files: "$DATA/raft/data-key",
        recovery: Recovery::Restore { advice: "restore" },
        ..REBUILT
    },
    Case {
        names: &["raft/", "log-<first index>"],
        files: "$DATA/raft/log-*",
        writer: Some("swarmctl node update --label-add time=$(date +%N) h1"),
        recovery: Recovery::Restore { advice: "swarm snapshot restore" },
        ..REBUILT
    },
    Case {
        names: &["raft-state"],
        files: "$DATA/raft/raft-state",
        recovery: Recovery::Command {
            symptom: "swarmctl info",
            advice: "--force-new-cluster",
            remedy: "swarmctl swarm init --force-new-cluster",
        },
        ..REBUILT
    },
    Case {
        names: &["snapshot-<index>"],
        files: "$DATA/raft/snapshot-*",
        recovery: Recovery::Restore { advice: "swarm snapshot restore" },
        ..REBUILT
    },
    Case {
        names: &["reserve", "snapshot-<index>.damaged", "raft.damaged/", "snapshot/", "tmp/", "builds/"],
        setup: "cd $DATA; mkdir -p raft.damaged snapshot tmp builds/old
                echo rest | tee raft/snapshot-1.damaged raft.damaged/rest snapshot/rest tmp/rest builds/old/rest",
        files: "$DATA/raft/reserve $DATA/raft/*.damaged $DATA/*/rest $DATA/builds",
        check: "swarmctl swarm snapshot save --no-encryption backup$(date +%s%N)",
        ..REBUILT
    },
];

pub const ENGINE: &[Case] = &[
    Case {
        names: &[
            "containers/<id>/log/",
            "containers/<id>/etc/",
            "proxy/",
            "disk-probe",
            "containerd.reserve",
            "containerd.log",
        ],
        files: "$DATA/containers $DATA/proxy $DATA/disk-probe $DATA/containerd.log $DATA/containerd.reserve",
        writer: Some("docker restart box"),
        check: RESTART_BOX,
        ..REBUILT
    },
    Case { names: &["leases/"], files: "$DATA/local/leases", check: RESTART_BOX, ..REBUILT },
    Case {
        names: &["swarm-endpoints/"],
        files: "$DATA/local/swarm-endpoints",
        check: "swarmctl service update --force lan",
        ..REBUILT
    },
    Case { names: &["local/", "containers/"], files: "$DATA/local/containers", ..LOCAL_RECORD },
    Case { names: &["networks/"], files: "$DATA/local/networks", ..LOCAL_RECORD },
    Case { names: &["endpoints/"], files: "$DATA/local/endpoints", ..LOCAL_RECORD },
    Case {
        names: &["spare/"],
        files: "$DATA/local/containers $DATA/local/spare",
        recovery: Recovery::Restore { advice: "is damaged: restore it" },
        ..LOCAL_RECORD
    },
    Case {
        names: &[
            "swarmd.lock",
            "swarmd.lock",
            "machine-id",
            "published-ports",
            "forwarding.ip",
            "forwarding.ip6",
            "containerd/",
        ],
        files: "$DATA/swarmd.lock $RUN $RUN/containerd -maxdepth 1",
        check: REPLACE_TASK,
        ..REBUILT
    },
    Case {
        names: &["swarmd.sock", "swarmd.sock.docker", "tunnel.sock", "bin/"],
        // A daemon that stops removes its sockets, so plain files take their place only afterwards.
        files: "$(for file in $RUN/../swarmd.sock $RUN/../swarmd.sock.docker $RUN/tunnel.sock \
                $RUN/bin/*; do rm -f $file && echo plain >$file && echo $file; done)",
        check: "docker ps; swarmctl task exec web.1 true",
        ..REBUILT
    },
];

const LOCAL_RECORD: Case = Case {
    writer: Some(
        "docker network create brief; docker run --rm --network brief $IMG true; docker network rm brief",
    ),
    check: RESTART_BOX,
    ..REBUILT
};

pub const VOLUMES: &[Case] = &[
    Case {
        names: &[
            "volumes/.disk",
            "holders/",
            "archive-digest",
            "previous-digest",
            "removed/",
            "origin",
            "users-only",
            "lock",
            "filling*",
        ],
        setup: "cd $DATA/volumes/kept; mkdir -p removed; touch removed/old filling previous-digest origin",
        files: "$DATA/volumes ! -path '*/_data/*' ! -name volume.json ! -name delivered ! -name adopted",
        writer: Some(DEPLOY),
        check: DEPLOY,
        ..REBUILT
    },
    Case {
        names: &["volume.json"],
        setup: LABEL_VOLUME,
        files: "$DATA/volumes/labelled/volume.json",
        writer: Some(LABEL_VOLUME),
        check: "docker volume inspect labelled | grep shop",
        ..REBUILT
    },
    Case {
        names: &["volumes/<name>/", "spare/volume.json"],
        setup: "docker volume rm -f spare; docker run --rm -v spare:/spare $IMG touch /spare/data",
        files: "$DATA/volumes/spare -name volume.json",
        writer: Some("docker volume create"),
        recovery: Recovery::Command {
            symptom: "swarmctl volume ls 2>&1 | grep -q 'warning.*damaged' && docker volume inspect spare",
            advice: "or delete it",
            remedy: "rm $DATA/volumes/spare/volume.json; docker run --rm -v spare:/spare $IMG cat /spare/data",
        },
        check: "docker volume inspect $(ls $DATA/volumes)",
    },
    Case {
        names: &["delivered", "adopted"],
        files: "$DATA/volumes/*/delivered $DATA/volumes/*/adopted",
        recovery: Recovery::Command {
            symptom: DEPLOY,
            advice: "delete it and deploy again",
            remedy: "xargs rm <files",
        },
        check: DEPLOY,
        ..REBUILT
    },
    Case {
        names: &["build-cache/"],
        setup: BUILD,
        files: "$DATA/build-cache",
        writer: Some(BUILD),
        check: BUILD,
        ..REBUILT
    },
    Case { setup: BUILD, files: "$DATA/build-cache -name built", check: BUILD, ..REBUILT },
    Case {
        names: &["~/.config/swarmctl/contexts.json"],
        setup: "swarmctl context use default",
        files: "$XDG_CONFIG_HOME/swarmctl",
        recovery: Recovery::Command {
            symptom: "swarmctl context ls",
            advice: "contexts.json",
            remedy: "xargs rm <files",
        },
        check: "swarmctl context ls",
        ..REBUILT
    },
    Case { names: &["containerd/"], files: "$DATA/containerd/*/meta.db", ..CONTAINERD_DATABASE },
    Case { files: "$DATA/containerd/*/metadata.db", ..CONTAINERD_DATABASE },
];

const CONTAINERD_DATABASE: Case = Case {
    recovery: Recovery::Reboot {
        advice: "and reboot",
        remedy: "mv $DATA/containerd $DATA/containerd.$(date +%s%N)",
    },
    check: "docker pull $IMG; docker start box; docker exec box grep precious /own",
    ..REBUILT
};

pub const INPUTS: &[Case] = &[
    Case {
        names: &["_data/"],
        // swarmd cannot tell damage from what a task has written, so a deploy leaves the file alone.
        files: "$DATA/volumes/*/_data/page",
        check: DEPLOY,
        ..REBUILT
    },
    Case {
        names: &["mounts/<id>/secrets/"],
        setup: "for tmpfs in $RUN/mounts/*/secrets; do mount -o remount,rw $tmpfs; done",
        files: "$RUN/mounts/*/secrets ! -empty",
        check: "swarmctl service update --force web; swarmctl task exec web.1 grep sesame /run/secrets/word",
        ..REBUILT
    },
    Case {
        names: &["certs.d/<registry>/"],
        setup: "mkdir -p $DATA/certs.d/${IMG%%/*}; cp root.pem $DATA/certs.d/${IMG%%/*}/ca.crt",
        files: "$DATA/certs.d",
        recovery: Recovery::Command {
            symptom: "docker pull $IMG",
            advice: "/ca.crt",
            remedy: "xargs rm <files",
        },
        check: "docker pull $IMG",
        ..REBUILT
    },
    Case {
        names: &["runc/"],
        files: "$RUN/runc -name state.json",
        recovery: Recovery::RebootOnly { symptom: "docker stop box" },
        check: RESTART_BOX,
        ..REBUILT
    },
];
