//! Users run containers on one machine, as the guide to container networks shows it.

mod settings;
mod tasks;

use std::io::Read;
use std::thread;
use std::time::SystemTime;

use e2e::engine_api::clients;
use e2e::{Host, Lab, Output, TIMEOUT, open_files, wait};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::{Value, json};

/// Docker's client on one host.
struct Docker<'a> {
    host: &'a Host,
    client: &'a str,
    image: String,
}

impl Docker<'_> {
    fn sh(&self, script: &str) -> Output {
        self.host.sh_with(self.client, script)
    }

    fn inspect(&self, name: &str) -> Value {
        self.host.request(&format!("GET /containers/{name}/json"), "").1
    }

    fn address(&self, name: &str, network: &str) -> String {
        self.inspect(name)["NetworkSettings"]["Networks"][network]["IPAddress"].as_str().unwrap().to_owned()
    }

    fn reaches(&self, from: &str, to: &str) -> bool {
        self.sh(&format!("docker exec {from} ping -c 1 -W 1 {to}")).succeeded()
    }

    #[track_caller]
    fn wait_state(&self, name: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
        wait(&format!("{name} to change"), TIMEOUT, || {
            let container = self.inspect(name);
            if is_reached(&container) { Ok(container) } else { Err(container["State"].to_string()) }
        })
    }
}

#[test]
fn the_guide_works_with_each_of_dockers_clients() {
    let clients = clients();
    let lab = Lab::new("the guide", clients.len().try_into().unwrap());
    thread::scope(|scope| {
        for (host, client) in lab.hosts().iter().zip(&clients) {
            let docker = Docker { host, client, image: lab.web_image() };
            scope.spawn(move || {
                host.start();
                containers_meet_on_bridges(&docker);
                tasks_run_beside_them(&docker);
            });
        }
    });
}

fn containers_meet_on_bridges(docker: &Docker<'_>) {
    assert_eq!(docker.sh("docker network ls --format {{.Name}}").ok(), "bridge\nhost\nnone");
    // The lab's gateway refuses DNS queries, so the lookup of an unknown name fails without a timeout.
    docker.sh("docker run -itd --name=container1 --dns 192.168.77.1 --expose 80 $IMG sh").ok();
    docker.sh("docker run -itd --name=container2 $IMG sh").ok();
    let [first, second] = ["container1", "container2"].map(|name| docker.address(name, "bridge"));
    let bridge = docker.sh("docker network inspect bridge").ok();
    assert!(bridge.contains(&first) && bridge.contains(&second), "{bridge}");
    assert!(docker.reaches("container1", &second) && !docker.reaches("container1", "container2"));
    assert!(docker.sh("docker exec container1 cat /etc/hosts").ok().contains(&first));

    docker.sh("docker network create --driver bridge isolated_nw").ok();
    docker.sh("docker run --network=isolated_nw -itd --name=container3 $IMG sh").ok();
    docker.sh("docker network connect isolated_nw container2").ok();
    assert!(docker.reaches("container2", "container3") && docker.reaches("container3", "container2"));
    assert!(!docker.reaches("container1", &docker.address("container3", "isolated_nw")));

    let elsewhere = docker
        .sh("docker run --rm --network isolated_nw --add-host node:host-gateway \
            --link-local-ip 169.254.7.7 $IMG sh -c 'ping -c 1 node && ip address'")
        .ok();
    let gateway = &docker.inspect("container1")["NetworkSettings"]["Gateway"];
    assert!(elsewhere.contains(&format!("({})", gateway.as_str().unwrap())), "{elsewhere}");
    assert!(elsewhere.contains("169.254.7.7/16"), "{elsewhere}");

    let linked = docker
        .sh("docker run --rm --link container1:db $IMG \
            sh -c 'ping -c 1 db >/dev/null && echo $DB_PORT'")
        .ok();
    assert_eq!(linked, format!("tcp://{first}:80"));
    docker.sh("docker create --name linking --link container1:db $IMG").ok();
    assert_eq!(docker.inspect("linking")["HostConfig"]["Links"][0], "/container1:/linking/db");
    docker.sh("docker create --name outside --network host $IMG").ok();
    assert!(docker.sh("docker create --link outside $IMG").stderr.contains("is on the host's network"));
    docker.sh("docker rm linking outside").ok();
    assert!(
        docker
            .sh("docker run --rm --hostname db.example.com $IMG sh -c 'cat /etc/hosts'")
            .ok()
            .ends_with("db.example.com db")
    );
    docker.sh("docker network disconnect bridge container1").ok();
    assert!(!docker.reaches("container1", &second));
}

fn tasks_run_beside_them(docker: &Docker<'_>) {
    let (host, before) = (docker.host, docker.sh("docker ps --quiet").ok());
    docker.sh(&format!("docker swarm init --advertise-addr {}", host.addr())).ok();
    docker.sh("docker network create --driver overlay --subnet 10.0.9.0/24 my-multi-host-network").ok();
    docker
        .sh("docker service create -d --replicas 2 --network my-multi-host-network \
            --restart-delay 1ms --name my-web $IMG")
        .ok();
    let tasks = host.wait_running("my-web", 2);
    assert_eq!(docker.sh("docker ps --quiet --filter name=^my-web").ok().lines().count(), 2);
    assert_eq!(
        docker.address(&tasks[0].id, "my-multi-host-network"),
        tasks[0].address("10.0.9.").to_string()
    );
    assert!(docker.reaches(&tasks[0].id, &tasks[1].address("10.0.9.").to_string()));
    assert!(
        docker.sh(&format!("docker rename {} mine", tasks[0].id)).stderr.contains("is a task of the swarm")
    );
    docker.sh(&format!("docker rm --force {}", tasks[0].id)).ok();
    host.wait_running_without(&tasks[0], "my-web", 2);

    self::tasks::tools_reach_into_a_task(docker);

    docker.sh("docker swarm leave --force").ok();
    assert_eq!(docker.sh("docker ps --all --quiet").ok(), before);
    assert!(docker.reaches("container2", "container3"));
}

#[test]
fn containers_are_run_changed_and_adopted() {
    let (lab, clients) = (Lab::new("containers of a user", 1), clients());
    let docker = &Docker { host: lab.host(1), client: &clients[clients.len() - 1], image: lab.web_image() };
    only_clients_with_a_certificate_are_served_over_tcp(docker);
    a_thousand_event_streams_are_served_and_leave_nothing(docker);
    thread::scope(|scope| {
        scope.spawn(|| exit_codes_and_mistakes_are_reported(docker));
        scope.spawn(|| a_container_goes_through_all_states(docker));
        scope.spawn(|| settings::reach_the_kernel(docker));
        scope.spawn(|| policies_and_health_checks_apply(docker));
    });
    containers_outlive_swarmd(docker);

    docker.sh("docker rm --force $(docker ps --quiet)").ok();
    docker.sh("docker container prune --force").ok();
    assert_eq!(docker.sh("docker ps --all --quiet").ok(), "");
    wait("no trace of the containers", TIMEOUT, || {
        let mut left = docker.host.container_state();
        left.retain(|line| !line.ends_with("/h1"));
        if left.len() == 1 && docker.host.namespaces().is_empty() {
            Ok(())
        } else {
            Err(format!("{left:#?}"))
        }
    });
}

/// Starts the daemon.
fn only_clients_with_a_certificate_are_served_over_tcp(docker: &Docker<'_>) {
    let (host, folder) = (docker.host, docker.host.folder().display());
    let write = |name: String, text: String| std::fs::write(host.folder().join(name), text).unwrap();
    for name in ["own", "other"] {
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(rcgen::DnType::CommonName, "the operator's CA");
        let (ca, key) = (
            CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap(),
            KeyPair::generate().unwrap(),
        );
        let certificate =
            CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &ca).unwrap();
        write(format!("{name}-ca.pem"), ca.pem());
        write(format!("{name}.pem"), certificate.pem());
        write(format!("{name}.key"), key.serialize_pem());
    }
    let tls = |name: &str| {
        format!("--tlscacert {folder}/own-ca.pem --tlscert {folder}/{name}.pem --tlskey {folder}/{name}.key")
    };
    host.launch_with_more(&Vec::from_iter(
        format!("--docker-tcp-addr 127.0.0.1:2376 {}", tls("own")).split(' '),
    ));
    host.wait_ready();

    let client = format!("{} --config {folder}/docker-config --host tcp://127.0.0.1:2376", docker.client);
    let count =
        |flags: &str| host.sh(&format!("printf abc | {client} {flags} run --rm -i {} wc -c", docker.image));
    assert_eq!(count(&format!("--tlsverify {}", tls("own"))).ok(), "3");
    for flags in [
        format!("--tlsverify {}", tls("other")),
        format!("--tlsverify --tlscacert {folder}/own-ca.pem"),
        String::new(),
    ] {
        assert!(!count(&flags).succeeded(), "{flags}");
    }
}

fn a_thousand_event_streams_are_served_and_leave_nothing(docker: &Docker<'_>) {
    let (host, before) = (docker.host, open_files(docker.host.pid()));
    let read_until = |mut stream: &std::os::unix::net::UnixStream, text: &str| {
        let (mut received, mut part) = (String::new(), [0; 1024]);
        while !received.contains(text) {
            let length = stream.read(&mut part).unwrap();
            assert!(length > 0, "the stream has ended without {text:?}: {received}");
            received += &String::from_utf8_lossy(&part[..length]);
        }
    };
    let streams =
        Vec::from_iter((0..1000).map(|_| host.send_to_api("GET /events HTTP/1.1\r\nHost: h1\r\n\r\n")));
    streams.iter().for_each(|stream| read_until(stream, "200 OK"));
    docker.sh("docker volume create seen-by-all").ok();
    streams.iter().for_each(|stream| read_until(stream, "seen-by-all"));
    docker.sh("docker volume rm seen-by-all").ok();
    drop(streams);
    wait("the streams to be closed", TIMEOUT, || match open_files(host.pid()) {
        open if open <= before + 8 => Ok(()),
        open => Err(format!("{open} files are open, {before} were")),
    });
}

fn exit_codes_and_mistakes_are_reported(docker: &Docker<'_>) {
    let ran = docker.sh("docker run --rm --name once -e A=1 -w /www -u 7 $IMG \
        sh -c 'echo $A $PWD $(id -u); echo e >&2; exit 3'");
    assert_eq!((ran.code, &*ran.stdout, &*ran.stderr), (3, "1 /www 7\n", "e\n"));
    let mistakes = [
        ("$IMG nothing", 127, "executable file not found"),
        ("--user nobody-here $IMG", 125, "nobody-here"),
        ("--storage-opt size=1g $IMG", 125, "HostConfig.StorageOpt"),
        ("--gpus device=none $IMG", 125, "nvidia.com/gpu=none is no CDI device"),
        ("--network missing $IMG", 125, "missing"),
        ("--link missing $IMG", 125, "No such container: missing"),
        ("--mount type=bind,source=/missing,target=/a $IMG", 125, "/missing"),
    ];
    for (arguments, code, text) in mistakes {
        // The name is free again each time.
        let failed = docker.sh(&format!("docker run --rm --name once {arguments}"));
        assert!(failed.code == code && failed.stderr.contains(text), "{failed}");
    }
}

fn a_container_goes_through_all_states(docker: &Docker<'_>) {
    let id = docker
        .sh("docker create --name life --label a=b --stop-timeout 0 $IMG \
            sh -c 'echo x >>/runs; wc -l </runs; sleep 1000'")
        .ok();
    assert!(docker.sh("docker create --name life $IMG").stderr.contains("is already in use by container"));
    let wait_output = |expected: &str| {
        wait("output", TIMEOUT, || {
            Some(docker.sh("docker logs life").ok()).filter(|logs| logs == expected).ok_or("other")
        });
    };
    docker.sh("docker start life").ok();
    wait_output("1");
    docker.sh("docker update --memory 32m --memory-swap 64m life").ok();
    docker.sh("docker restart life").ok();
    wait_output("1\n2");
    assert_eq!(docker.inspect(&id[..12])["HostConfig"]["Memory"], 32 << 20);
    assert!(docker.sh("docker rm life").stderr.contains("container is running"));
    docker.sh("docker pause life").ok();
    assert!(docker.sh("docker ps --filter label=a=b").ok().contains("(Paused)"));
    docker.sh("docker rename life death").ok();
    docker.sh("docker kill death").ok();
    assert_eq!(docker.sh("docker wait death").ok(), "137");
    docker.sh("docker rm death").ok();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let events = docker
        .sh(&format!(
            "docker events --since 1 --until {now} --filter container={id} --format {{{{.Action}}}}"
        ))
        .ok();
    let expected =
        "create start update kill kill die stop start restart pause rename unpause kill die destroy";
    assert_eq!(events.replace('\n', " "), expected);
}

fn policies_and_health_checks_apply(docker: &Docker<'_>) {
    docker.sh("docker run -d --name failing --restart on-failure:2 $IMG sh -c 'exit 5'").ok();
    let failed = docker.wait_state("failing", |container| container["State"]["Status"] == "exited");
    assert_eq!((&failed["RestartCount"], &failed["State"]["ExitCode"]), (&json!(2), &json!(5)));

    docker.sh("docker run -d --name looping --restart always $IMG sh -c 'exit 3'").ok();
    assert_eq!(docker.sh("docker wait looping").ok(), "3");
    docker.sh("docker rm --force looping").ok();

    docker
        .sh("docker run -d --name checked --health-cmd /ok --health-interval 200ms \
            --health-retries 1 $IMG")
        .ok();
    docker.wait_state("checked", |container| container["State"]["Health"]["Status"] == "unhealthy");
    docker.sh("docker exec checked sh -c 'echo true >/ok; chmod +x /ok'").ok();
    docker.wait_state("checked", |container| container["State"]["Health"]["Status"] == "healthy");
    docker.sh("docker rm --force checked").ok();
}

fn containers_outlive_swarmd(docker: &Docker<'_>) {
    let host = docker.host;
    docker.sh("docker run -d --name web --stop-timeout 0 -p 8080:80 $IMG").ok();
    docker.sh("docker run -d --name sidecar --network container:web $IMG sleep 1000").ok();
    docker.sh("docker run -d --name again --restart unless-stopped $IMG sleep 1000").ok();
    docker.sh("docker run -d --name gone --rm $IMG sleep 1000").ok();
    docker.sh("docker create --name unused --rm $IMG").ok();
    docker.sh("docker restart web").ok();
    let serves = |from: &dyn Fn() -> Output| {
        wait("a page", TIMEOUT, || Some(from()).filter(Output::succeeded).ok_or("none"));
    };
    serves(&|| docker.sh("docker exec sidecar wget -qO- http://127.0.0.1/"));
    let pid = |name: &str| docker.inspect(name)["State"]["Pid"].clone();
    let [web, again, gone] = ["web", "again", "gone"].map(pid);

    host.kill();
    host.sh(&format!("kill -9 {again} {gone}")).ok();
    host.sh(&format!("busybox wget -qO- http://{}:8080/", host.addr())).ok();
    host.start();
    docker.wait_state("again", |container| {
        container["State"]["Status"] == "running" && container["State"]["Pid"] != again
    });
    docker.wait_state("gone", |container| container["message"] == "No such container: gone");
    assert_eq!(docker.inspect("unused")["message"], "No such container: unused");
    assert_eq!(pid("web"), web);
    host.sh("busybox wget -qO- http://127.0.0.1:8080/").ok();
}
