//! The commands of the tutorials in `docs/start/` work as printed, and print what the pages show.
//!
//! The lab's hosts stand for the machines, and its web server for nginx. `make machine` covers the page on installation,
//! and `stacks::import` the one on Docker's swarm.

use e2e::{Host, Lab, Output, TIMEOUT, wait};
use regex::Regex;

use crate::golden::without_variable_parts;

const FIRST_SWARM: &str = include_str!("../../../docs/start/first-swarm.md");
const NETWORKS: &str = include_str!("../../../docs/start/networks.md");
/// Commands with one of these words only read. A reader would repeat them until the swarm has caught up.
const QUERIES: [&str; 6] = ["ls", "ps", "curl", "exec", "trace", "ip"];

pub struct Step {
    host: usize,
    pub command: &'static str,
    /// The lines of output, without those that the page shortens.
    shown: Vec<&'static str>,
}

impl Step {
    /// Checks that `output` has the lines that the page shows.
    pub fn compare(&self, lab: &Lab, output: &Output) -> Result<(), String> {
        let printed = format!("{}{}", output.stdout, output.stderr).replace(&lab.web_image(), "nginx:alpine");
        let printed = comparable_lines(&printed);
        let shown = comparable_lines(&self.shown.join("\n"));

        let is_error = |line: &&str| line.contains("bad address") || line.starts_with("Error: ");
        match shown.iter().find(|line| !printed.contains(line)) {
            Some(missing) => Err(format!("{output}\nlacks the line {missing:?}")),
            None if output.succeeded() || self.shown.iter().any(is_error) => Ok(()),
            None => Err(output.to_string()),
        }
    }
}

#[test]
fn the_tutorials_work_as_printed() {
    let lab = Lab::new("tutorials", 3);
    lab.hosts().iter().for_each(Host::launch);
    lab.hosts().iter().for_each(Host::wait_ready);
    for page in [FIRST_SWARM, NETWORKS] {
        let steps = steps(page);
        assert!(steps.len() > 5, "the page has lost its commands");
        steps.iter().for_each(|step| follow(&lab, step));
    }
}

pub fn steps(page: &'static str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let blocks = page.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    for line in blocks.flat_map(str::lines) {
        match line.strip_prefix("node").and_then(|rest| rest.split_once("$ ")) {
            Some((host, command)) => {
                steps.push(Step { host: host.parse().unwrap(), command, shown: Vec::new() });
            }
            None if line.contains('…') || line.is_empty() => {}
            None => steps.last_mut().unwrap().shown.push(line),
        }
    }
    steps
}

pub fn follow(lab: &Lab, step: &Step) {
    let command = in_lab(lab, step.command);
    let attempt = || step.compare(lab, &lab.host(step.host).sh(&command));
    if step.command.split(' ').any(|word| QUERIES.contains(&word)) {
        wait(step.command, TIMEOUT, attempt);
    } else {
        attempt().unwrap_or_else(|error| panic!("{error}"));
    }
}

fn in_lab(lab: &Lab, command: &str) -> String {
    let command =
        Regex::new(r"\bnode(\d)").unwrap().replace_all(command, "h$1").replace("nginx:alpine", "$IMG");
    let token = Regex::new(r"SWMTKN-\S+").unwrap();
    token.replace(&command, |_: &regex::Captures<'_>| lab.host(1).token("worker")).into()
}

/// Leaves out what the swarm chooses: ids, the nodes of tasks, and the last number of an address.
fn comparable_lines(text: &str) -> Vec<String> {
    let text = without_variable_parts(text);
    let text = Regex::new(r"\b(node|h)\d\b").unwrap().replace_all(&text, "<node>");
    let text = Regex::new(r"(10\.0\.\d+)\.\d+").unwrap().replace_all(&text, "$1.<number>");
    text.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect()
}
