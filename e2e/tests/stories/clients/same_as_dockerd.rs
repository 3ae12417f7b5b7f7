//! Sends the same requests to the real dockerd and to swarmd, and compares the status codes and the shapes of the answers.
//!
//! An answer of swarmd may have more fields, since it follows a newer version of the API. Each other difference must be listed
//! in `docs/reference/docker-api-differences.md`, and each that is listed must occur.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::thread;
use std::time::UNIX_EPOCH;

use e2e::docker::Daemon;
use e2e::engine_api::exchange;
use e2e::{Host, Lab, TIMEOUT, wait};
use nix::sys::signal::Signal;
use serde_json::Value;

const REQUESTS: &str = "tests/stories/clients/same_as_dockerd/requests.txt";
const DIFFERENCES: &str = "../docs/reference/docker-api-differences.md";
/// The version of Debian 12's client.
const API_VERSION: &str = "v1.41";

/// A line of the list of requests.
#[derive(Default)]
struct Request<'a> {
    method: &'a str,
    path: &'a str,
    body: &'a str,
    /// The names and the pointers of the parts that later requests use.
    kept: Vec<(&'a str, &'a str)>,
    words: Vec<&'a str>,
    /// Pointers to the parts that both answers share.
    equal: Vec<&'a str>,
}

struct Answer {
    status: u16,
    text: String,
    json: Value,
}

/// A difference that the docs list. In each of its requests, `*` stands for any text.
struct Deliberate<'a> {
    requests: Vec<&'a str>,
    difference: &'a str,
    has_occurred: bool,
}

#[test]
fn answers_differ_from_those_of_dockerd_only_as_documented() {
    let read = |path| std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
    let (list, docs) = (read(REQUESTS), read(DIFFERENCES));
    let lines = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let requests = Vec::from_iter(lines.map(Request::parse));

    let lab = Lab::new("same as dockerd", 2);
    let (theirs, ours) = thread::scope(|scope| {
        let theirs = scope.spawn(|| answers_of_dockerd(&lab, &requests));
        let host = lab.host(1);
        host.start();
        assert_version_satisfies_tools(host);
        let ours = send_all(&lab, host, &host.docker_socket(), &requests);
        (theirs.join().unwrap(), ours)
    });

    let (mut deliberate, mut faults) = (Deliberate::parse_all(&docs), BTreeSet::new());
    for ((request, theirs), ours) in requests.iter().zip(&theirs).zip(&ours) {
        let name = format!("{} {}", request.method, request.path.split('?').next().unwrap());
        for difference in request.differences(theirs, ours) {
            match deliberate.iter_mut().find(|listed| listed.covers(&name, &difference)) {
                Some(listed) => listed.has_occurred = true,
                None => drop(faults.insert(format!("{name} {:.70}: {difference}", request.body))),
            }
        }
    }
    let outdated = deliberate.iter().filter(|listed| !listed.has_occurred);
    faults.extend(
        outdated.map(|listed| format!("{:?}: {} is no difference", listed.requests, listed.difference)),
    );
    assert!(faults.is_empty(), "fix these, or update {DIFFERENCES}:\n{}", Vec::from_iter(faults).join("\n"));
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

fn answers_of_dockerd(lab: &Lab, requests: &[Request<'_>]) -> Vec<Answer> {
    let host = lab.host(2);
    let mut dockerd = Daemon::start(host);
    dockerd.wait_ready();
    let answers = send_all(lab, host, dockerd.socket_path().as_ref(), requests);
    dockerd.stop(Signal::SIGTERM);
    answers
}

fn send_all(lab: &Lab, host: &Host, socket: &Path, requests: &[Request<'_>]) -> Vec<Answer> {
    let mut variables = BTreeMap::from([("image", lab.web_image()), ("address", host.addr().to_string())]);
    let mut answers = Vec::new();
    for request in requests {
        variables.insert("now", format!("{:.9}", UNIX_EPOCH.elapsed().unwrap().as_secs_f64()));
        let fill = |text: &str| {
            variables
                .iter()
                .fold(text.to_owned(), |text, (name, value)| text.replace(&format!("${name}"), value))
        };
        let line = format!("{} /{API_VERSION}{}", request.method, fill(request.path).replace('"', "%22"));
        let body = fill(request.body);
        let answer = wait(&format!("{line} on {}", host.name()), TIMEOUT, || {
            let answer = Answer::parse(&exchange(socket, &line, &body));
            let is_whole = request.kept.iter().all(|(_, pointer)| answer.json.pointer(pointer).is_some());
            if is_whole || request.method != "GET" { Ok(answer) } else { Err(answer.text) }
        });
        for (name, pointer) in &request.kept {
            let part = answer.json.pointer(pointer).unwrap_or_else(|| panic!("{line}: {}", answer.text));
            variables.insert(name, part.as_str().unwrap().to_owned());
        }
        answers.push(answer);
    }
    answers
}

impl<'a> Request<'a> {
    fn parse(line: &'a str) -> Self {
        let mut parts = line.split(" => ");
        let mut words = parts.next().unwrap().splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let mut request = Self { method, path, body, ..Self::default() };
        for part in parts {
            match part.strip_prefix('"').and_then(|words| words.strip_suffix('"')) {
                Some(words) => request.words.push(words),
                None if part.starts_with('/') => request.equal.push(part),
                None => request.kept.push(part.split_once('=').unwrap()),
            }
        }
        request
    }

    fn differences(&self, theirs: &Answer, ours: &Answer) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for (daemon, answer) in [("dockerd", theirs), ("swarmd", ours)] {
            let missing = self.words.iter().filter(|words| !answer.text.contains(**words));
            found.extend(missing.map(|words| format!("{daemon} does not say {words:?} in {}", answer.text)));
        }
        if theirs.status != ours.status {
            found.insert(format!("{} → {}", theirs.status, ours.status));
            return found;
        }
        for pointer in &self.equal {
            let [wanted, given] = [theirs, ours].map(|answer| answer.json.pointer(pointer));
            if wanted.is_none() || wanted != given {
                found.insert(format!("{pointer} is {given:?}, not {wanted:?}"));
            }
        }
        // A stream of several messages is not one JSON value.
        if !theirs.json.is_null() {
            let (wanted, given) = (shape(&theirs.json), shape(&ours.json));
            let differs = |field: &String| match (wanted[field], given.get(field)) {
                (_, None) => true,
                (wanted, Some(given)) => wanted != "null" && wanted != *given,
            };
            let mut fields = Vec::from_iter(wanted.keys().filter(|field| differs(field)).cloned());
            // The fields within one that differs follow it in this order.
            fields.dedup_by(|inner, outer| {
                inner.strip_prefix(&**outer).is_some_and(|rest| rest.starts_with('.'))
            });
            found.extend(fields.iter().map(|field| field.trim_start_matches(['.', '*']).to_owned()));
        }
        found
    }
}

impl Answer {
    fn parse(whole: &str) -> Self {
        let (head, text) = whole.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();

        let mut json: Value = serde_json::from_str(text).unwrap_or_default();
        // dockerd lists a health check among the execs if it happens to be running.
        if json["State"]["Health"].is_object() {
            json["ExecIDs"] = Value::Null;
        }
        Self { status, text: text.to_owned(), json }
    }
}

/// The type of each field by its path, such as `.Mounts.*.Name`. `*` stands for the items of a list, and for an id as a key.
fn shape(json: &Value) -> BTreeMap<String, &'static str> {
    let (mut types, mut open) = (BTreeMap::new(), vec![(String::new(), json)]);
    while let Some((path, value)) = open.pop() {
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(items) => {
                open.extend(items.iter().map(|item| (format!("{path}.*"), item)));
                "list"
            }
            Value::Object(members) => {
                let is_id = |key: &str| key.len() == 64 && key.bytes().all(|digit| digit.is_ascii_hexdigit());
                for (key, member) in members {
                    open.push((format!("{path}.{}", if is_id(key) { "*" } else { key }), member));
                }
                "object"
            }
        };
        let known = types.entry(path).or_insert(kind);
        if *known == "null" {
            *known = kind;
        }
    }
    types
}

impl<'a> Deliberate<'a> {
    /// Reads the rows of the tables, whose first two columns have requests and differences as code.
    fn parse_all(docs: &'a str) -> Vec<Self> {
        let code = |cell: &'a str| Vec::from_iter(cell.split('`').skip(1).step_by(2));
        let mut all = Vec::new();
        for row in docs.lines().filter_map(|line| line.strip_prefix('|')) {
            let cells = Vec::from_iter(row.split('|').map(code));
            let listed = |difference| Self { requests: cells[0].clone(), difference, has_occurred: false };
            all.extend(cells[1].iter().copied().map(listed));
        }
        all
    }

    /// A field may be listed without the fields that it is within.
    fn covers(&self, request: &str, difference: &str) -> bool {
        let is_meant = |pattern: &&str| match pattern.split_once('*') {
            Some((start, end)) => request.starts_with(start) && request.ends_with(end),
            None => request == *pattern,
        };
        let outer = difference.strip_suffix(self.difference);
        self.requests.iter().any(is_meant)
            && outer.is_some_and(|outer| outer.is_empty() || outer.ends_with('.'))
    }
}
