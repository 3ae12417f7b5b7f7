//! Reads a list of requests, and sends them to one daemon.
//!
//! A line has the method, the path, and perhaps a body. The path may begin with a version, such as `/v1.41`. Then follow,
//! each after ` => `:
//!
//! - `name=/pointer` keeps this part of the answer as `$name`. A GET is repeated until its answer has the part.
//! - `"words"`: both answers contain these words, which clients look for.
//! - `/pointer`: this part has the same value in both answers.
//!
//! `$image` is the test image in the `$registry`, `$address` is the host's, and `$now` the time of the request. `$archive`
//! is a tar archive with a Dockerfile. In the path of an update, `$current` is the object's present version.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use e2e::engine_api::exchange;
use e2e::{Host, Lab, TIMEOUT, wait};
use serde_json::Value;

use super::answer::Answer;

/// The newest version that both daemons have.
const API_VERSION: &str = "/v1.50";

#[derive(Default)]
pub struct Request<'a> {
    method: &'a str,
    version: &'a str,
    path: &'a str,
    body: &'a str,
    /// The names and the pointers of the parts that later requests use.
    kept: Vec<(&'a str, &'a str)>,
    pub words: Vec<&'a str>,
    /// Pointers to the parts that both answers share.
    pub equal: Vec<&'a str>,
}

pub struct Client<'a> {
    socket: PathBuf,
    variables: BTreeMap<&'a str, String>,
}

impl<'a> Request<'a> {
    pub fn parse_all(list: &'a str) -> Vec<Self> {
        list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(Self::parse).collect()
    }

    fn parse(line: &'a str) -> Self {
        let mut parts = line.split(" => ");
        let mut words = parts.next().unwrap().splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let (version, path) =
            if path.starts_with("/v1.") { path.split_at(API_VERSION.len()) } else { (API_VERSION, path) };

        let mut request = Self { method, version, path, body, ..Self::default() };
        for part in parts {
            match part.strip_prefix('"').and_then(|words| words.strip_suffix('"')) {
                Some(words) => request.words.push(words),
                None if part.starts_with('/') => request.equal.push(part),
                None => request.kept.push(part.split_once('=').unwrap()),
            }
        }
        request
    }

    /// The method and the path, without version and parameters.
    pub fn name(&self) -> String {
        format!("{} {}", self.method, self.path.split('?').next().unwrap())
    }
}

impl fmt::Display for Request<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{} {:.120}", self.method, self.version, self.path, self.body)
    }
}

impl<'a> Client<'a> {
    pub fn new(lab: &Lab, host: &Host, socket: PathBuf) -> Self {
        let pack = format!(
            "cd {}; echo \"FROM $IMG\nLABEL built=yes\" >Dockerfile; tar c Dockerfile",
            host.folder().display()
        );
        let variables = BTreeMap::from([
            ("image", lab.web_image()),
            ("registry", lab.image("").trim_end_matches('/').to_owned()),
            ("address", host.addr().to_string()),
            ("archive", host.sh(&pack).ok()),
        ]);
        Self { socket, variables }
    }

    pub fn send_all(mut self, requests: &[Request<'a>]) -> Vec<Answer> {
        requests.iter().map(|request| self.send(request)).collect()
    }

    fn send(&mut self, request: &Request<'a>) -> Answer {
        let what = format!("{request} at {}", self.socket.display());
        let answer = wait(&what, TIMEOUT, || {
            let answer = self.attempt(request);
            let is_whole = request.kept.iter().all(|(_, pointer)| answer.json.pointer(pointer).is_some());
            let is_early = request.method == "GET" && !is_whole;
            // The swarm has changed the object since it was read.
            let is_overtaken = request.path.contains("$current") && answer.text.contains("out of sequence");
            if is_early || is_overtaken { Err(answer.text) } else { Ok(answer) }
        });

        for (name, pointer) in &request.kept {
            let part = answer.json.pointer(pointer).and_then(Value::as_str);
            self.variables.insert(name, part.unwrap_or_else(|| panic!("{what}: {}", answer.text)).to_owned());
        }
        answer
    }

    fn attempt(&mut self, request: &Request<'_>) -> Answer {
        self.variables.insert("now", format!("{:.9}", UNIX_EPOCH.elapsed().unwrap().as_secs_f64()));
        if let Some((object, _)) = request.path.split_once("/update?version=$current") {
            let version = self.exchange("GET", object, "").json["Version"]["Index"].to_string();
            self.variables.insert("current", version);
        }

        self.exchange(request.method, &format!("{}{}", request.version, request.path), request.body)
    }

    fn exchange(&self, method: &str, path: &str, body: &str) -> Answer {
        let line = format!("{method} {}", self.fill(path).replace('"', "%22"));
        Answer::parse(&exchange(&self.socket, &line, &self.fill(body)))
    }

    fn fill(&self, text: &str) -> String {
        let replace =
            |text: String, (name, value): (&&str, &String)| text.replace(&format!("${name}"), value);
        self.variables.iter().fold(text.to_owned(), replace)
    }
}
