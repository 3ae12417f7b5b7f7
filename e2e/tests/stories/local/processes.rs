//! Users attach to containers, execute commands in them and copy their files.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::thread;

use e2e::engine_api::clients;
use e2e::{Host, Lab, TIMEOUT, open_files, wait};
use serde_json::json;

/// A host with the image, and one of Docker's clients.
struct User<'a> {
    lab: &'a Lab,
    client: String,
}

impl<'a> User<'a> {
    /// One user for each of Docker's clients.
    fn all(lab: &'a Lab) -> Vec<Self> {
        lab.host(1).start();
        let users = Vec::from_iter(clients().into_iter().map(|client| Self { lab, client }));
        users[0].sh("docker pull $IMG");
        users
    }

    fn host(&self) -> &Host {
        self.lab.host(1)
    }

    /// Runs a script that must succeed, in the host's folder. Returns its standard output.
    #[track_caller]
    fn sh(&self, script: &str) -> String {
        self.host().sh_with(&self.client, &format!("cd {}; {script}", self.host().name())).ok()
    }

    /// Returns the status line, and the connection after the head of the answer. `input` is sent and ended before the answer.
    fn hijack(&self, path: &str, headers: &str, body: &str, input: &str) -> (String, BufReader<UnixStream>) {
        let request =
            format!("POST {path} HTTP/1.1\r\n{headers}Content-Length: {}\r\n\r\n{body}{input}", body.len());
        let mut connection = BufReader::new(self.host().send_to_api(&request));
        if !input.is_empty() {
            connection.get_ref().shutdown(Shutdown::Write).unwrap();
        }
        let head = Vec::from_iter(
            connection.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()),
        );
        (head[0].clone(), connection)
    }

    fn attach(&self, container: &str, query: &str) -> BufReader<UnixStream> {
        let path = format!("/containers/{container}/attach?stream=1&stdin=1&stdout=1&{query}");
        let (status, connection) = self.hijack(&path, "Connection: Upgrade\r\nUpgrade: tcp\r\n", "", "");
        assert_eq!(status, "HTTP/1.1 101 UPGRADED");
        connection
    }
}

/// Types `input`, and reads until the output ends with `expected`.
#[track_caller]
fn converse(connection: &mut BufReader<UnixStream>, input: &str, expected: &str) {
    connection.get_mut().write_all(input.as_bytes()).unwrap();
    let mut output = Vec::new();
    while !output.ends_with(expected.as_bytes()) {
        let byte = connection.bytes().next().and_then(Result::ok);
        output.push(
            byte.unwrap_or_else(|| panic!("no {expected:?} in {:?}", String::from_utf8_lossy(&output))),
        );
    }
}

fn rest(mut connection: BufReader<UnixStream>) -> Vec<u8> {
    let mut rest = Vec::new();
    connection.read_to_end(&mut rest).unwrap();
    rest
}

#[test]
fn users_attach_to_containers() {
    let lab = Lab::new("attach", 1);
    let users = User::all(&lab);
    let user = &users[0];
    user.sh("head -c 3000000 /dev/urandom > random");
    thread::scope(|scope| {
        for user in &users {
            scope.spawn(|| user.sh("docker run --rm -i --network none $IMG cat < random | cmp - random"));
        }
        scope.spawn(|| a_terminal_is_shared_resized_and_left(user));
        scope.spawn(|| a_websocket_carries_input_and_output(user));
        let script = "docker run --network none $IMG sh -c 'printf out; printf err >&2; exit 3' 2> err || echo $? $(cat err)";
        assert_eq!(user.sh(script), "out3 err");
    });
    clients_that_vanish_leave_nothing(user);

    // The input stays open and the output is logged while swarmd does not run.
    user.sh("docker run -di --name echo --network none $IMG cat");
    converse(&mut user.attach("echo", ""), "before\n", "before\n");
    user.host().kill();
    user.host().start();
    let mut again = user.attach("echo", "logs=1");
    converse(&mut again, "", "before\n");
    converse(&mut again, "after\n", "after\n");
    user.sh("docker kill echo");
    assert_eq!((rest(again), user.sh("docker logs echo")), (Vec::new(), "before\nafter".to_owned()));
}

fn a_terminal_is_shared_resized_and_left(user: &User<'_>) {
    user.sh("docker create -it --name shell --network none -e PS1=ready: $IMG sh");
    let (mut first, mut second) = (user.attach("shell", ""), user.attach("shell", "detachKeys=ctrl-x,x"));
    user.sh("docker start shell");
    converse(&mut first, "", "ready:");
    assert_eq!(user.host().request("POST /containers/shell/resize?h=31&w=97", "").0, 200);
    converse(&mut first, "stty size\n", "31 97");
    converse(&mut second, "", "31 97");
    converse(&mut first, "\x10\x11", "");
    rest(first);
    converse(&mut second, "echo $((6 * 7))\n", "42");
    converse(&mut second, "\x18x", "");
    rest(second);
    assert_eq!(user.sh("docker inspect --format {{.State.Status}} shell"), "running");
}

fn a_websocket_carries_input_and_output(user: &User<'_>) {
    let script = r#"
import socket, websocket
unix = socket.socket(socket.AF_UNIX)
unix.connect("docker.sock")
client = websocket.create_connection("ws://h1/containers/framed/attach/ws?stream=1", socket=unix)
client.send("x" * 70000)
output = b"".join(iter(lambda: client.recv() or None, None))
assert output == b"x" * 70000, len(output)
"#;
    user.sh("docker run -di --name framed --network none $IMG sh -c 'head -c 70000 >&2'");
    user.sh(&format!("/usr/bin/python3 -c '{script}'"));
    assert_eq!(user.host().request("GET /containers/framed/attach/ws", "").0, 400);
}

fn clients_that_vanish_leave_nothing(user: &User<'_>) {
    user.sh("docker create --name never --network none $IMG");
    let before = open_files(user.host().pid());
    drop(Vec::from_iter(["shell", "never"].repeat(20).into_iter().map(|name| user.attach(name, ""))));
    wait("the connections to be closed", TIMEOUT, || {
        let now = open_files(user.host().pid());
        if now <= before { Ok(()) } else { Err(format!("{now} files are open, and {before} were")) }
    });
    let waiting = user.attach("never", "");
    user.sh("docker rm never");
    assert_eq!(rest(waiting), b"");
}

#[test]
fn users_execute_commands_and_copy_files() {
    let lab = Lab::new("exec", 1);
    let users = User::all(&lab);
    let (user, newest) = (&users[0], &users[users.len() - 1]);
    user.sh("docker run -d --name box --network none -e A=1 -v data:/data $IMG sleep 1d");
    thread::scope(|scope| {
        for user in &users {
            scope.spawn(|| input_and_output_are_complete(user));
        }
        scope.spawn(|| an_exec_has_its_own_settings(newest));
        scope.spawn(|| files_are_copied(newest));
    });
    an_exec_works_without_an_upgrade(user);
    assert!(user.sh("docker top box").contains("sleep 1d"));
    let (_, stats) = user.host().request("GET /containers/box/stats?stream=false&one-shot=true", "");
    assert!(
        stats["memory_stats"]["usage"].as_u64() > Some(0) && stats["pids_stats"]["current"] == 1,
        "{stats}"
    );
}

fn input_and_output_are_complete(user: &User<'_>) {
    let script = "printf abc | docker exec -i box wc -c; docker exec -i box cat < /dev/null; docker exec box sh -c 'exit 7' || echo $?";
    assert_eq!(user.sh(script), "3\n7");
    let script = "{ head -c 9000000 /dev/zero | docker exec -i box sh -c 'cat; echo end >&2' | wc -c; } 2>&1";
    assert_eq!(user.sh(script), "end\n9000000");
    let script = "docker exec -d -e FILE=/status$$ box sh -c 'echo out && echo err >&2; echo $? >$FILE'
        docker exec -e FILE=/status$$ box sh -c 'until grep -s . $FILE; do sleep 0.1; done'";
    assert_eq!(user.sh(script), "0", "a detached process can write its output");
}

fn an_exec_has_its_own_settings(user: &User<'_>) {
    let script = "docker exec -u 12:34 -e B=2 -w /data box sh -c 'echo $(id -u) $(id -g) $A$B $PWD'";
    assert_eq!(user.sh(script), "12 34 12 /data");
    assert_eq!(user.sh("docker exec -t box sh -c 'test -t 1 && echo $TERM'"), "xterm");
    assert_eq!(
        user.sh("for program in /data missing; do docker exec box $program > /dev/null || echo $?; done"),
        "126\n127"
    );
}

fn an_exec_works_without_an_upgrade(user: &User<'_>) {
    let config = json!({"Cmd": ["cat"], "AttachStdin": true, "AttachStdout": true}).to_string();
    let (_, created) = user.host().request("POST /containers/box/exec", &config);
    let path = format!("/exec/{}", created["Id"].as_str().unwrap());
    let (status, connection) = user.hijack(&format!("{path}/start"), "", r#"{"Detach": false}"#, "abc");
    assert_eq!((&*status, &*rest(connection)), ("HTTP/1.1 200 OK", &b"\x01\0\0\0\0\0\0\x03abc"[..]));
    assert_eq!(user.host().request(&format!("GET {path}/json"), "").1["ExitCode"], 0);
    let (status, again) = user.hijack(&format!("{path}/start"), "", "{}", "");
    assert!(status.ends_with("200 OK") && String::from_utf8_lossy(&rest(again)).contains("has already run"));
    assert_eq!(user.host().request(&format!("POST {path}/start"), r#"{"Detach": true}"#).0, 409);
}

fn files_are_copied(user: &User<'_>) {
    user.sh(
        "mkdir tree outside; echo one > tree/file; echo secret > outside/file; ln -s $PWD/outside tree/link
             docker create --name stopped --network none -v data:/data -v data:/fixed:ro $IMG
             docker cp tree box:/data/; docker cp tree/. stopped:/copy",
    );
    // Both containers have the volume.
    assert_eq!(user.sh("docker cp stopped:/data/tree/. back; cat back/file"), "one");
    for path in ["box:/data/tree", "stopped:/copy"] {
        user.sh(&format!(
            "if docker cp {path}/link/file got || docker cp tree/file {path}/link/; then false; fi"
        ));
    }
    user.sh("if docker cp tree stopped:/fixed/new; then false; fi");
    assert_eq!(
        user.sh("cat outside/file; docker diff stopped"),
        "secret\nA /copy\nA /copy/file\nA /copy/link"
    );
    user.sh("docker create --name job --network none -w /new/app $IMG cat file; docker cp tree/file job:/new/app/");
    assert_eq!(user.sh("docker start -a job"), "one");
    let exported = user.sh("docker export box | tar t");
    assert!(exported.contains("bin/busybox") && !exported.contains("tree"), "{exported}");
}
