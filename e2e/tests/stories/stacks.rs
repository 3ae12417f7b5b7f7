//! Compose projects and stacks.
//!
//! The public functions of the modules below share swarms, which `side_by_side` forms.

pub mod commands;
mod config;
pub mod data;
pub mod deploys;
pub mod docker_client;
mod example;
pub mod failures;
pub mod git;
pub mod images;
mod import;
mod lives;
mod logs;
pub mod machines;
pub mod mistakes;
pub mod one_node;
pub mod one_offs;
pub mod order;
pub mod outdated;
mod postgres;
mod settings;
pub mod turns;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use e2e::{Lab, Output, TIMEOUT, TaskRow, wait};

/// Comes before each project. With `<<: *quick`, a service has the test image, and a deploy waits neither for a task that ignores
/// its signal nor for the whole monitor time.
const PRELUDE: &str =
    "x-quick: &quick {image: $IMG, stop_grace_period: 0s, deploy: {update_config: {monitor: 1s}}}\n";

/// A folder with a Compose project, which the first host deploys.
struct Project<'a> {
    lab: &'a Lab,
    name: &'a str,
}

impl<'a> Project<'a> {
    fn new(lab: &'a Lab, name: &'a str, text: &str) -> Self {
        let project = Self { lab, name };
        project.set(text);
        project
    }

    /// Writes `compose.yaml`. The first line of `text` is empty, and its second line has the indentation that all lines lose.
    fn set(&self, text: &str) {
        let indentation = &text[..text.len() - text.trim_start().len()];
        self.write("compose.yaml", &format!("{PRELUDE}{}", text.replace(indentation, "\n").trim()));
    }

    fn path(&self, file: &str) -> PathBuf {
        self.lab.folder().join(self.name).join(file)
    }

    fn write(&self, file: &str, text: &str) {
        fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        fs::write(self.path(file), text).unwrap();
    }

    #[track_caller]
    fn edit(&self, file: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.path(file)).unwrap();
        assert!(text.contains(old), "{file} lacks {old:?}");
        self.write(file, &text.replace(old, new));
    }

    /// Runs a script in the project's folder.
    fn sh(&self, script: &str) -> Output {
        self.lab.host(1).sh(&format!("cd {}; {script}", self.name))
    }

    /// Returns the output, with the warnings.
    #[track_caller]
    fn deploy(&self, flags: &str) -> String {
        self.sh(&format!("swarmctl stack deploy {flags} 2>&1")).ok()
    }

    #[track_caller]
    fn remove(self) {
        self.sh(&format!("swarmctl stack rm {}", self.name)).ok();
    }

    /// Returns the ids of all tasks, including those that have ended.
    fn task_ids(&self) -> BTreeSet<String> {
        self.sh(&format!("swarmctl stack ps -q {}", self.name)).ok().lines().map(String::from).collect()
    }

    /// Returns the first running task of a service.
    #[track_caller]
    fn task(&self, service: &str) -> TaskRow {
        let running = self.lab.host(1).running(&format!("{}_{service}", self.name));
        running.into_iter().next().unwrap_or_else(|| panic!("no task of {service} runs"))
    }

    #[track_caller]
    fn exec(&self, service: &str, script: &str) -> Output {
        self.lab.enter(&self.task(service)).sh(script)
    }

    /// Returns a variable of the main process of a service's task.
    #[track_caller]
    fn variable(&self, service: &str, name: &str) -> String {
        self.exec(service, &format!("tr '\\0' '\\n' </proc/1/environ | sed -n 's/^{name}=//p'")).ok()
    }

    /// Waits until the lines of all tasks of a service, in alphabetical order, are these.
    #[track_caller]
    fn wait_lines(&self, service: &str, expected: &[&str]) {
        wait(&format!("{service} to print {expected:?}"), TIMEOUT, || {
            let output = self.sh(&format!("swarmctl service logs --raw {}_{service} | sort", self.name));
            if Vec::from_iter(output.stdout.lines()) == expected { Ok(()) } else { Err(output) }
        });
    }

    fn history(&self) -> Vec<String> {
        let format = "{{.Revision}} {{.Status}} {{.Description}}";
        let history = self.sh(&format!("swarmctl stack history --format '{format}' {}", self.name)).ok();
        history.lines().map(String::from).collect()
    }
}

/// Waits until a request gets a page with `part`. Other nodes learn of a task a moment after it runs.
#[track_caller]
fn wait_page(part: &str, request: impl Fn() -> Output) {
    wait(&format!("a page with {part:?}"), TIMEOUT, || {
        let answer = request();
        if answer.stdout.contains(part) { Ok(()) } else { Err(answer) }
    });
}
