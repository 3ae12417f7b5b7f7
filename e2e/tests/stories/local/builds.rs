//! Users build images with Docker's clients and its SDK for Python. buildah is real, and `buildctl.py` stands in for BuildKit.

mod buildkit;

use std::fs;
use std::io::{BufRead, BufReader, Lines, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use e2e::engine_api::clients;
use e2e::{Host, Lab, TIMEOUT, run, wait};
use serde_json::{Value, json};

const BUILD_IN_PYTHON: &str = "
import docker, sys
client = docker.DockerClient('unix://' + sys.argv[1], version='auto')
image, _ = client.images.build(path=sys.argv[2], tag='of-python', gzip=True)
assert image.tags == ['of-python:latest'], image.tags
";

#[test]
fn buildah_builds_a_real_dockerfile() {
    let lab = Lab::new("builds with buildah", 1);
    let (host, client) = (lab.host(1), &clients().pop().unwrap());
    host.start();

    a_real_dockerfile_is_built(&lab, client, "Using cache", "exit status 3");

    assert!(host.request("POST /build/prune", "").1["SpaceReclaimed"].as_u64() > Some(0));
    assert!(!host.data_root().join("build-cache").exists());
}

/// `cached` and `exited` are the builder's words for a step from its cache, and for one that exits with 3.
fn a_real_dockerfile_is_built(lab: &Lab, client: &str, cached: &str, exited: &str) {
    let host = lab.host(1);
    host.sh("docker pull $IMG; docker tag $IMG local.invalid/base").ok();
    let dockerfile = format!(
        "FROM {} AS tools
         ARG WORD
         COPY greeting /
         RUN echo $(cat /greeting) $WORD $VERSION $(grep -cw db /etc/hosts) >/result
         FROM local.invalid/base
         COPY --from=tools /result /
         HEALTHCHECK CMD true
         CMD cat /result",
        lab.image("web:2")
    );
    let (app, flags) =
        (context(lab, "app", &dockerfile), "-t app --build-arg WORD=a,b --label b=c --add-host db:192.0.2.1");
    let before = host.kernel_state();

    assert!(build(host, client, flags, &app).ok().ends_with("Successfully tagged app:latest"));

    assert_eq!(host.kernel_state(), before);
    assert_eq!(host.sh("docker run --rm --network none app").ok(), "hello a,b 2 1");
    let image = host.request("GET /images/app/json", "").1;
    assert_eq!([&image["Config"]["Labels"]["b"], &image["Config"]["Healthcheck"]["Test"][1]], ["c", "true"]);
    build(host, client, flags, &app).prints(cached);
    let pinned = format!(
        "FROM local.invalid/base@{}\nRUN echo no 'compiler'; exit 3",
        host.sh("docker inspect -f {{.Id}} $IMG").ok()
    );
    let failed = build(host, client, "", &context(lab, "broken", &pinned));
    assert!(failed.stdout.contains("no compiler") && failed.stderr.contains(exited), "{failed}");

    let is_sleeping = || run("pgrep", &["-f", &format!("^sleep {}d", host.pid())]).succeeded();
    let endless = context(
        lab,
        "endless",
        &format!("FROM local.invalid/base\nRUN echo has 'started'; exec sleep {}d", host.pid()),
    );
    let mut lines = start_build(host, &endless);
    assert!(lines.any(|line| line.unwrap().contains("has started")));
    wait("the step to run", TIMEOUT, || is_sleeping().then_some(()).ok_or("no process"));
    drop(lines);
    wait("the step to end with its client", TIMEOUT, || (!is_sleeping()).then_some(()).ok_or("it runs"));
}

#[test]
fn images_are_built_if_buildkit_is_there() {
    let lab = Lab::new("builds", 1);
    let (host, programs, socket) =
        (lab.host(1), lab.folder().join("bin"), lab.folder().join("buildkitd.sock"));
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    host.launch_with_env(&[("PATH", &path), ("BUILDKIT_HOST", &format!("unix://{}", socket.display()))]);
    fs::create_dir(&programs).unwrap();
    fs::write(programs.join("buildctl"), include_str!("buildctl.py")).unwrap();
    fs::set_permissions(programs.join("buildctl"), fs::Permissions::from_mode(0o755)).unwrap();
    let (clients, app) = (clients(), context(&lab, "app", "FROM base\nCOPY . /context"));
    host.wait_ready();

    let _buildkitd = UnixListener::bind(socket).unwrap();
    host.sh_with(&clients[0], "docker pull $IMG").ok();
    host.sh_with(&clients[0], "docker tag $IMG base").ok();
    let logins = json!({ "auths": { "registry.invalid": { "auth": "dTpw" } } });
    fs::create_dir_all(host.folder().join("docker-config")).unwrap();
    fs::write(host.folder().join("docker-config/config.json"), logins.to_string()).unwrap();
    let broken = context(&lab, "broken", "FROM base\nRUN false");
    for client in &clients {
        an_image_is_built_from_one_of_this_machine(host, client, &app);
        assert!(build(host, client, "", &broken).stderr.contains("did not complete successfully"));
        assert!(build(host, client, "--memory 1g", &app).stderr.contains("the parameter memory of a build"));
    }
    let arguments = [host.docker_socket(), app].map(|path| path.display().to_string());
    run("/usr/bin/python3", &["-c", BUILD_IN_PYTHON, &arguments[0], &arguments[1]]).ok();
    assert_eq!(
        host.request("POST /build", "").1["message"],
        "Cannot locate specified Dockerfile: Dockerfile"
    );
    assert_eq!(host.request("POST /build", "no archive").0, 400);
    a_build_ends_with_its_client(host, &context(&lab, "endless", "FROM base\nRUN sleep 1d"));
}

fn context(lab: &Lab, name: &str, dockerfile: &str) -> PathBuf {
    let folder = lab.folder().join(name);
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), dockerfile).unwrap();
    fs::write(folder.join("greeting"), "hello").unwrap();
    folder
}

fn build(host: &Host, client: &str, flags: &str, context: &Path) -> e2e::Output {
    let (socket, config) = (host.docker_socket(), host.folder().join("docker-config"));
    let line = format!(
        "DOCKER_BUILDKIT=0 {client} --host unix://{} --config {} build {flags} {}",
        socket.display(),
        config.display(),
        context.display()
    );
    run("env", &Vec::from_iter(line.split_whitespace()))
}

fn an_image_is_built_from_one_of_this_machine(host: &Host, client: &str, context: &Path) {
    let flags = "-t app -t app:1 --build-arg A=1,2 --label b=c --no-cache --add-host db:192.0.2.1 --ulimit nofile=1:2";
    let said = build(host, client, flags, context).ok();
    assert!(said.contains("#1 [internal]") && said.ends_with("Successfully tagged app:1"), "{said}");
    assert_eq!(
        host.sh_with(client, "docker run --rm --network none app cat /context/greeting").ok(),
        "hello"
    );
    let image = host.request("GET /images/app:1/json", "").1;
    let given = &image["Config"]["Labels"];
    let options =
        ["build-arg:A", "label:b", "no-cache", "add-hosts", "ulimit"].map(|name| given[name].clone());
    assert_eq!(options, ["1,2", "c", "", "db=192.0.2.1", "nofile=1:2"]);
    let logins: Value = serde_json::from_str(given["logins"].as_str().unwrap()).unwrap();
    assert_eq!(logins["auths"]["registry.invalid"]["auth"], "dTpw");
    assert_eq!(image["Id"], build(host, client, &format!("--quiet {flags}"), context).ok());
}

/// Dropping the lines of the answer disconnects the client.
fn start_build(host: &Host, context: &Path) -> Lines<impl BufRead + use<>> {
    let file = context.with_extension("tar");
    run("tar", &["-cf", &file.display().to_string(), "-C", &context.display().to_string(), "."]).ok();
    let archive = fs::read(file).unwrap();
    let mut client =
        host.send_to_api(&format!("POST /build HTTP/1.1\r\nContent-Length: {}\r\n\r\n", archive.len()));
    client.write_all(&archive).unwrap();
    BufReader::new(client).lines()
}

fn a_build_ends_with_its_client(host: &Host, context: &Path) {
    let mut lines = start_build(host, context);
    assert!(lines.any(|line| line.unwrap().contains("#1 [internal]")));
    assert_eq!(host.processes("buildctl").len(), 1);
    drop(lines);
    wait("the build and all folders of builds to go", TIMEOUT, || {
        match (host.processes("buildctl"), fs::read_dir(host.data_root().join("builds")).unwrap().count()) {
            (processes, 0) if processes.is_empty() => Ok(()),
            left => Err(format!("{left:?}")),
        }
    });
}
