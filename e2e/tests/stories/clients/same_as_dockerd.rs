//! Sends the same requests to the real dockerd and to swarmd, and compares the answers.
//!
//! Each difference must be listed in `docs/reference/docker-api-differences.md`, and each that is listed must occur. The
//! lists of requests are beside this file, and `request` describes their form.

mod answer;
mod deliberate;
mod request;

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;

use e2e::docker::Daemon;
use e2e::{Host, Lab};
use nix::sys::signal::Signal;

use answer::Answer;
use deliberate::Deliberate;
use request::{Client, Request};

const LISTS: [&str; 4] = ["machine", "tools", "versions", "swarm"];
const DIFFERENCES: &str = "../docs/reference/docker-api-differences.md";
const ENDPOINTS: &str = "../docs/reference/docker-api.md";

#[test]
fn answers_differ_from_those_of_dockerd_only_as_documented() {
    let lists = read_lists();
    let requests = Request::parse_all(&lists);

    let lab = Lab::new("same as dockerd", 2);
    let (theirs, ours) = thread::scope(|scope| {
        let theirs = scope.spawn(|| answers_of_dockerd(&lab, &requests));
        let ours = answers_of_swarmd(&lab, &requests);
        (theirs.join().unwrap(), ours)
    });

    let docs = read(DIFFERENCES);
    let mut deliberate = Deliberate::parse_all(&docs);
    let mut faults = BTreeSet::new();
    for ((request, theirs), ours) in requests.iter().zip(&theirs).zip(&ours) {
        for difference in answer::differences(request, theirs, ours) {
            match deliberate.iter_mut().find(|listed| listed.covers(&request.name(), &difference.name)) {
                Some(listed) => listed.has_occurred = true,
                None => drop(faults.insert(format!("{request}: {}: {}", difference.name, difference.detail))),
            }
        }
    }

    let outdated = deliberate.iter().filter(|listed| !listed.has_occurred);
    faults.extend(outdated.map(|listed| format!("{listed} is no difference")));
    assert!(faults.is_empty(), "fix these, or update {DIFFERENCES}:\n{}", Vec::from_iter(faults).join("\n"));
}

#[test]
fn each_endpoint_of_the_manual_gets_a_request() {
    let lists = read_lists();
    let sent = Vec::from_iter(Request::parse_all(&lists).iter().map(Request::name));

    let mut missing = Vec::new();
    for row in read(ENDPOINTS).lines() {
        let ["", methods, paths, ..] = Vec::from_iter(row.split('|').map(str::trim))[..] else { continue };
        for path in paths.split(", ").filter_map(|path| path.strip_prefix("`/")?.split(['`', '?']).next()) {
            let path = path.replace("{id}", "*").replace("{name}", "*");
            let endpoints = methods.split(", ").map(|method| format!("{method} /{path}"));
            missing
                .extend(endpoints.filter(|endpoint| !sent.iter().any(|it| deliberate::fits(endpoint, it))));
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn read_lists() -> String {
    LISTS.map(|name| read(&format!("tests/stories/clients/same_as_dockerd/{name}.txt"))).concat()
}

fn answers_of_dockerd(lab: &Lab, requests: &[Request<'_>]) -> Vec<Answer> {
    let host = lab.host(2);
    let mut dockerd = Daemon::start(host);
    dockerd.wait_ready();

    let answers = Client::new(lab, host, dockerd.socket_path().into()).send_all(requests);
    dockerd.stop(Signal::SIGTERM);
    answers
}

fn answers_of_swarmd(lab: &Lab, requests: &[Request<'_>]) -> Vec<Answer> {
    let host = lab.host(1);
    host.launch_with_defaults_and(&["--insecure-registry", lab.image("").trim_end_matches('/')]);
    host.wait_ready();
    assert_version_satisfies_tools(host);

    Client::new(lab, host, host.docker_socket()).send_all(requests)
}

/// cAdvisor needs three numbers from 1.0.0 on, and Testcontainers at least 1.6.0.
fn assert_version_satisfies_tools(host: &Host) {
    for (request, field) in [("GET /version", "Version"), ("GET /info", "ServerVersion")] {
        let (_, answer) = host.request(request, "");
        let version = answer[field].as_str().unwrap();
        let numbers = Vec::from_iter(version.split('.').map(|number| number.parse::<u32>().unwrap()));
        assert!(numbers.len() == 3 && numbers >= vec![1, 6, 0], "{request}: {version}");
    }
}
