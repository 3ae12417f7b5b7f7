//! `swarmctl` drives the containers of one machine without Docker's client.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;

use e2e::{Host, Lab, TIMEOUT, wait};

#[test]
fn swarmctl_follows_the_guide_to_container_networks() {
    let lab = Lab::new("the guide with swarmctl", 1);
    let (h1, image) = (lab.host(1), &lab.web_image());
    h1.start();
    assert_eq!(h1.sh("swarmctl network ls --format {{.Name}}").ok(), "bridge\nhost\nnone");
    let first = h1.sh(&format!("swarmctl run -itd --name=container1 {image}"));
    assert!(first.stderr.starts_with("Unable to find image"), "{first}");
    assert_eq!(first.ok().len(), 64, "the progress is not a part of the output");
    assert_eq!(h1.sh(&format!("swarmctl inspect -f {{{{.Os}}}} {image}")).ok(), "linux");

    thread::scope(|scope| {
        scope.spawn(|| containers_join_and_leave_networks(h1, image));
        scope.spawn(|| run_has_the_streams_and_the_exit_code_of_its_program(h1, image));
        scope.spawn(|| a_terminal_is_attached_and_restored(h1, image));
        scope.spawn(|| a_container_goes_through_its_life(h1, image));
    });

    h1.init("");
    h1.sh("swarmctl network create my-overlay").ok();
    let listed = h1.sh("swarmctl network ls --format {{.Name}}:{{.Scope}}").ok();
    assert_eq!(listed, "isolated_nw:local\nmy-overlay:swarm");
    assert_eq!(h1.sh("swarmctl network ls --all -q").ok().lines().count(), 5);
    h1.sh("swarmctl rm -f $(swarmctl ps -aq)").ok();
    h1.sh("swarmctl network rm $(swarmctl network ls -q)").ok();
    assert_eq!(h1.sh("swarmctl network ls -q").ok(), "");
}

fn containers_join_and_leave_networks(host: &Host, image: &str) {
    let reaches =
        |from: &str, to: &str| host.sh(&format!("swarmctl exec {from} ping -c 1 -W 1 {to}")).succeeded();
    let address = |container: &str, network: &str| {
        host.sh(&format!(
            "swarmctl inspect -f {{{{.NetworkSettings.Networks.{network}.IPAddress}}}} {container}"
        ))
        .ok()
    };
    host.sh(&format!("swarmctl run -itd --name=container2 {image}")).ok();
    let second = address("container2", "bridge");
    assert!(host.sh("swarmctl network inspect bridge").ok().contains(&format!("{second}/")));
    assert!(reaches("container1", &second));

    host.sh("swarmctl network create --driver bridge --subnet 172.25.0.0/16 isolated_nw").ok();
    host.sh(&format!("swarmctl run --network=isolated_nw --ip 172.25.3.3 -itd --name=container3 {image}"))
        .ok();
    assert_eq!(address("container3", "isolated_nw"), "172.25.3.3");
    host.sh("swarmctl network connect --alias second isolated_nw container2").ok();
    assert!(reaches("container2", "container3") && reaches("container3", "second"));

    host.sh(&format!("swarmctl run --rm --link container1:db {image} ping -c 1 db")).ok();
    host.sh("swarmctl network disconnect bridge container1").ok();
    assert!(!reaches("container1", &second));
}

fn run_has_the_streams_and_the_exit_code_of_its_program(host: &Host, image: &str) {
    let ended = host.sh(&format!(
        "echo in | swarmctl run --rm -i --name filter -e A=b {image} \
         sh -c 'cat; echo $A >&2; exit 7'"
    ));
    assert_eq!((ended.code, &*ended.stdout, &*ended.stderr), (7, "in\n", "b\n"), "{ended}");
    for (line, code) in [
        (format!("swarmctl run --rm --name filter {image} no-such-program"), 127),
        (format!("swarmctl run --rm --name filter {image} /www"), 126),
        (format!("swarmctl run --pull never {image}-missing"), 125),
        (format!("swarmctl run --no-such-flag {image}"), 125),
        (format!("swarmctl run -it {image}"), 125),
    ] {
        let refused = host.sh(&line);
        assert!(refused.code == code && !refused.stderr.is_empty(), "{refused}");
    }

    let program = "trap \"exit 42\" USR1; echo ready; sleep 600 & wait";
    let run = format!("{} run --rm {image} sh -c '{program}'", host.ctl_line());
    let terminal = Terminal::open(host, "signal", &format!("{run} & read line; kill -USR1 $!; wait $!"));
    terminal.answer("ready", "\n");
    terminal.wait_for("code 42");
}

fn a_terminal_is_attached_and_restored(host: &Host, image: &str) {
    host.sh(&format!("swarmctl run -itd --name shell {image} sh")).ok();
    let attach = Terminal::open(host, "attach", &format!("{} attach shell", host.ctl_line()));
    attach.answer(
        "opened",
        "until [ \"$(stty size)\" = '31 97' ]; do sleep 0.1; done; echo $((6 * 7))-sized\n",
    );
    attach.answer("42-sized", "\x10\x11");
    attach.wait_for("code 0, restored");
    assert_eq!(host.sh("swarmctl inspect -f {{.State.Status}} shell").ok(), "running");

    let exec = format!("{} exec -it shell sh -c 'echo ready; read code; exit $code'", host.ctl_line());
    let typed = Terminal::open(host, "exec", &exec);
    typed.answer("ready", "5\n");
    typed.wait_for("code 5, restored");

    let pid = host.folder().join("swarmctl.pid").display().to_string();
    let killed = Terminal::open(host, "killed", &format!("{exec} </dev/tty & echo $! >{pid}; wait $!"));
    killed.wait_for("ready");
    host.sh(&format!("kill $(cat {pid})")).ok();
    killed.wait_for("code 143, restored");
}

fn a_container_goes_through_its_life(host: &Host, image: &str) {
    assert_eq!(host.sh("swarmctl volume create --label kept=no data").ok(), "data");
    host.sh(&format!("swarmctl create --name old -p 127.0.0.1:8080:80 -v data:/data -l life=1 {image}")).ok();
    host.sh("swarmctl rename old web").ok();
    for (verb, state) in [("start", "running"), ("pause", "paused"), ("unpause", "running")] {
        assert_eq!(host.sh(&format!("swarmctl container {verb} web")).ok(), "web");
        assert_eq!(
            host.sh("swarmctl ps -f label=life --format {{.Names}}:{{.State}}").ok(),
            format!("web:{state}")
        );
    }
    assert_eq!(host.sh("swarmctl port web").ok(), "80/tcp -> 127.0.0.1:8080");
    wait("the output", TIMEOUT, || {
        let logs = host.sh("swarmctl logs web");
        if logs.stdout.starts_with("serving as") && logs.stderr.contains("standard error") {
            Ok(())
        } else {
            Err(logs)
        }
    });
    assert!(host.sh("swarmctl volume rm data").refused().contains("in use"));
    host.sh("swarmctl stop web").ok();
    assert_eq!(host.sh("swarmctl wait web").ok(), "0");
    assert!(host.sh("swarmctl attach web").refused().contains("start it first"));
    let events = host.sh("swarmctl events --since 1 --until 0s -f container=web --format {{.Action}}").ok();
    assert!(events.contains("pause\nunpause"), "{events}");
    assert!(
        host.sh("swarmctl container prune -f --filter label=life").ok().starts_with("Deleted Containers:")
    );
    assert!(host.sh("swarmctl volume prune -af --filter label=kept=no").ok().contains("data"));
    assert_eq!(host.sh("swarmctl volume ls -q").ok(), "");
}

/// A shell command in a terminal of 31 rows and 97 columns. At its end, the screen shows its exit code, and whether the
/// terminal has its settings back.
struct Terminal {
    script: Child,
    screen: PathBuf,
}

impl Terminal {
    fn open(host: &Host, name: &str, command: &str) -> Self {
        let screen = host.folder().join(format!("{name}.screen"));
        let shell = format!(
            "stty rows 31 cols 97; before=$(stty -g); echo opened; {command}; \
             echo \"code $?, $([ \"$(stty -g)\" = \"$before\" ] && echo restored) (end)\""
        );
        let mut script = Command::new("script");
        script.args(["-qfc", &shell, "/dev/null"]).env("SHELL", "/bin/sh").stdin(Stdio::piped());
        Self { script: script.stdout(File::create(&screen).unwrap()).spawn().unwrap(), screen }
    }

    #[track_caller]
    fn wait_for(&self, text: &str) {
        wait(&format!("{text:?} on the screen"), TIMEOUT, || {
            let screen = fs::read_to_string(&self.screen).unwrap_or_default();
            if screen.contains(text) {
                return Ok(());
            }
            assert!(!screen.contains("(end)"), "the command has ended without {text:?}: {screen}");
            Err(screen)
        });
    }

    /// Types `keys` when the screen shows `prompt`.
    #[track_caller]
    fn answer(&self, prompt: &str, keys: &str) {
        self.wait_for(prompt);
        self.script.stdin.as_ref().unwrap().write_all(keys.as_bytes()).unwrap();
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}
