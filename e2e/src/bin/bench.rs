//! Runs benchmarks for `make bench`, and writes their tables into the manual.
//!
//! `bench FOLDER NAME...` finds the executables in `FOLDER/build.json`, which holds cargo's messages. It keeps
//! each result in `FOLDER/<revision>/<name>.md`, and runs only the benchmarks that have none.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

use e2e::bench::page::{Measured, Page, last_table};
use e2e::bench::setup;
use serde_json::Value;

const PAGE: &str = "docs/reference/benchmarks.md";

fn main() -> ExitCode {
    match run_all() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run_all() -> Result<(), String> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let (folder, names) = arguments.split_first().ok_or("usage: bench FOLDER NAME...")?;
    check_names(names)?;

    let run = Run::prepare(Path::new(folder))?;
    println!("{}\nThe results are kept in {}.", run.setup, run.results.display());

    let run_began = Instant::now();
    let mut failed = Vec::new();
    for (number, name) in (1..).zip(names) {
        println!("\n[{number}/{}] {name}", names.len());
        let began = Instant::now();

        if let Err(error) = run.ensure_result(name).and_then(|result| publish(name, &result)) {
            eprintln!("{name} failed: {error}");
            failed.push(name.as_str());
        }
        println!("{name} took {}, the run {} so far", time_since(began), time_since(run_began));
    }

    if failed.is_empty() {
        Ok(())
    } else {
        Err(format!("these benchmarks failed, and the next run repeats them: {}", failed.join(" ")))
    }
}

fn check_names(names: &[String]) -> Result<(), String> {
    let text = read(PAGE.as_ref())?;
    let page = Page::parse(&text)?;
    match names.iter().find(|name| !page.has_table(name)) {
        Some(name) => Err(format!("{PAGE} has no table for {name}: run `make study NAME={name}`")),
        None => Ok(()),
    }
}

struct Run {
    /// Cargo's messages about what it has built.
    artifacts: Vec<Value>,
    /// The folder for this revision.
    results: PathBuf,
    setup: String,
}

impl Run {
    fn prepare(folder: &Path) -> Result<Self, String> {
        let revision = setup::revision()?;
        let results = folder.join(&revision);
        fs::create_dir_all(&results).map_err(cannot("create", &results))?;

        let messages = read(&folder.join("build.json"))?;
        let artifacts = messages.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        Ok(Self { artifacts, results, setup: setup::describe(&revision) })
    }

    /// Returns the benchmark's table and its setup, as two paragraphs.
    fn ensure_result(&self, name: &str) -> Result<String, String> {
        let file = self.results.join(format!("{name}.md"));
        if file.exists() {
            println!("Remove {} to measure this again.", file.display());
            return read(&file);
        }

        let result = format!("{}\n\n{}\n", self.measure(name)?, self.setup);
        fs::write(&file, &result).map_err(cannot("write", &file))?;
        Ok(result)
    }

    fn measure(&self, name: &str) -> Result<String, String> {
        let executable = self.executable(name).ok_or("cargo has not built it")?;
        // A pipe would stay open for as long as any daemon that a failed benchmark has left behind.
        let log = self.results.join(format!("{name}.log"));
        let output = File::create(&log).map_err(cannot("create", &log))?;

        let status = Command::new(executable).stdin(Stdio::null()).stdout(output).status();
        let status = status.map_err(cannot("run", executable))?;
        if !status.success() {
            return Err(format!("{status}; its output is in {}", log.display()));
        }
        last_table(&read(&log)?).ok_or(format!("there is no table in {}", log.display()))
    }

    fn executable(&self, name: &str) -> Option<&Path> {
        let mut named = self.artifacts.iter().filter(|artifact| artifact["target"]["name"] == name);
        named.find_map(|artifact| artifact["executable"].as_str()).map(Path::new)
    }
}

/// Reads the page anew each time, so that edits to its prose during a run are kept.
fn publish(name: &str, result: &str) -> Result<(), String> {
    let (table, setup) = result.trim_end().split_once("\n\n").ok_or("its result is incomplete")?;
    println!("{table}");

    let text = read(PAGE.as_ref())?;
    let mut page = Page::parse(&text)?;
    page.replace_table(name, Measured { table, setup });
    fs::write(PAGE, page.render()).map_err(cannot("write", PAGE.as_ref()))
}

fn read(file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(cannot("read", file))
}

fn cannot(verb: &str, path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("cannot {verb} {}: {error}", path.display())
}

fn time_since(start: Instant) -> String {
    let seconds = start.elapsed().as_secs();
    format!("{}:{:02}", seconds / 60, seconds % 60)
}
