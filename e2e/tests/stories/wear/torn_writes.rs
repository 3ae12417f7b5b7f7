//! The power fails in the middle of each kind of write, when the disk has the names of the new files but
//! none of their unsynced contents.

use e2e::disk::DataDisk;
use e2e::{Lab, TIMEOUT, wait};

const PROJECT: &str = r#"
mkdir site context
echo intact >context/page
printf 'FROM %s\nCOPY page /\n' $IMG >context/Dockerfile
cat >compose.yaml <<END
services:
  app:
    image: $IMG
    stop_signal: SIGKILL
    volumes: ["./site:/site"]
    deploy: {update_config: {monitor: 100ms}, restart_policy: {delay: 100ms}}
END
"#;

struct Write {
    failpoint: &'static str,
    /// Makes the daemon reach the failpoint.
    trigger: &'static str,
    /// Prints "intact" after the reboot.
    check: &'static str,
}

impl Write {
    const fn repeated(failpoint: &'static str, script: &'static str) -> Self {
        Self { failpoint, trigger: script, check: script }
    }
}

fn cut_each(story: &str, writes: &[Write]) {
    let lab = Lab::new(story, 1);
    let host = lab.host(1);
    let disk = DataDisk::attach(host);
    host.start();
    host.init("");
    host.sh(PROJECT).ok();

    for write in writes {
        eprintln!("{}", write.failpoint);
        host.terminate();
        host.launch_with_failpoint(write.failpoint);
        host.wait_ready();
        // The daemon may die before it answers.
        host.sh(&format!("({}) || true", write.trigger)).ok();
        host.wait_exit();
        disk.commit_journal();
        disk.cut_power();

        host.start();
        host.wait_nodes(1);
        wait("intact files", TIMEOUT, || {
            let output = host.sh(write.check);
            if output.stdout.contains("intact") { Ok(()) } else { Err(output) }
        });
        assert!(!host.read_log().contains(" damaged"));
    }
}

#[test]
fn the_engines_writes_survive_a_power_cut() {
    let build = "DOCKER_BUILDKIT=0 docker build -qt built context; docker run --rm built cat /page";
    let writes = [
        Write::repeated("image: sync layer", "docker run --rm $IMG echo intact"),
        Write::repeated("volume: sync files", "docker run --rm -v filled:/bin $IMG echo intact"),
        Write::repeated("build: sync cache", build),
        Write {
            failpoint: "volume: sync name",
            trigger: "docker volume create --label intact new",
            check: "docker volume inspect new",
        },
        Write {
            failpoint: "local/containers/",
            trigger: "docker create --name box --label intact $IMG",
            check: "docker inspect box",
        },
    ];
    cut_each("torn writes of the engine", &writes);
}

/// The store's simulation cuts the power at each write of the Raft log.
#[test]
fn the_swarms_writes_survive_a_power_cut() {
    let writes = [
        Write {
            failpoint: "folder: sync files",
            trigger: "echo intact >site/a; swarmctl stack deploy -d -c compose.yaml one",
            check: "swarmctl task exec one_app.1 cat /site/a",
        },
        Write {
            failpoint: "folder: sync index",
            trigger: "echo intact >site/b; swarmctl stack deploy -d -c compose.yaml two",
            check: "swarmctl task exec two_app.1 cat /site/b",
        },
        Write {
            failpoint: "swarm-node.crt",
            trigger: "swarmctl swarm ca --rotate --detach",
            check: "swarmctl task exec one_app.1 cat /site/a",
        },
    ];
    cut_each("torn writes of the swarm", &writes);
}
