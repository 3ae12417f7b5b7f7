//! The command line client `swarmctl`. Its binary is in the package `swarmd`.
//!
//! Each verb has a file, `command/<object>/<verb>.rs`, with its flags and a method `run`. A command reads flags and files through
//! `input`, calls the daemon through `client`, and prints through `output`: as a table, as JSON in Docker's format,
//! or through a template. `progress` follows a service until it has converged.
//!
//! ```text
//! swarmctl service scale web=3
//!   command/service/scale.rs   parses `web=3`
//!   client/resolve.rs          finds the service by its name, its id, or the beginning of its id
//!   client/idempotent.rs       sends the update, and repeats it safely if the leader changes
//!   progress/                  waits until three tasks run
//! ```
//!
//! Commands for the swarm use gRPC. Commands for this machine's containers use Docker's API, as Docker's client does. The daemon
//! validates both, so a command checks only the syntax of its flags.
//!
//! Clap builds only the flags of the command that runs (`defer`), which shortens each start. A doc comment on a struct of flags
//! would then replace the description of the command, so these structs have plain comments.

#![deny(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "they panic if a write fails: see `output::stdout`"
)]

#[macro_use]
mod output;

mod build;
mod client;
mod command;
mod digest;
mod exit;
mod filter;
#[cfg(test)]
mod fixtures;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod import;
mod input;
#[cfg(target_os = "linux")]
mod job;
mod node_choice;
mod progress;
mod provision;
mod session;
mod trust;
mod units;

use std::env;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory as _, Parser};
use proto::printable;
use swarm_client::image_name;

use crate::client::host::HostOptions;
use crate::client::refusal::Refusal;
use crate::command::Command;
use crate::exit::Exit;
use crate::output::warning::{Lines, note};
use crate::progress::interrupt::Interrupted;

/// Manages a swarm: its nodes, networks and services, and the containers of this machine.
#[derive(Debug, Parser)]
#[command(name = "swarmctl", version, propagate_version = true, disable_help_subcommand = true)]
pub struct Cli {
    #[command(flatten)]
    host: HostOptions,

    #[command(subcommand)]
    command: Command,
}

/// Exit code if the reader of the output is gone: 128 + 13, as a shell reports a program that SIGPIPE has
/// ended.
const BROKEN_PIPE_EXIT_CODE: u8 = 141;
/// Exit code if the user has interrupted the waiting: 128 + 2, as a shell reports a program that SIGINT has ended.
const INTERRUPTED_EXIT_CODE: u8 = 130;

/// Runs the command that the process was started with.
pub fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    if job::is_invoked() {
        return job::main();
    }
    run_own_command_line()
}

/// The connections have a thread of their own. A manager closes one whose pings get no answer, and a command may block for
/// minutes, while it builds an image, packs a folder or asks a question.
#[tokio::main(worker_threads = 1)]
async fn run_own_command_line() -> ExitCode {
    run(env::args_os().collect()).await
}

/// Runs a command line, whose first word is the name of the program.
pub async fn run(line: Vec<OsString>) -> ExitCode {
    let arguments = Vec::from_iter(line.iter().skip(1).map(|word| word.to_string_lossy().into_owned()));
    let result = match Cli::try_parse_from(line) {
        Ok(cli) => Box::pin(cli.command.run(&cli.host, Cli::command)).await,
        Err(error) => {
            let code = report_usage_error(&error, &arguments);
            // The usual codes could be taken for those of the container's program.
            return if error.use_stderr() && is_run(&arguments) { exit::NOT_STARTED.into() } else { code };
        }
    };
    result.map_or_else(|error| report_error(&error, &arguments), |()| ExitCode::SUCCESS)
}

fn report_error(error: &anyhow::Error, arguments: &[String]) -> ExitCode {
    let (error, code) = match error.downcast_ref::<Exit>() {
        Some(Exit { code, cause: None }) => return (*code).into(),
        Some(Exit { code, cause: Some(cause) }) => (cause, (*code).into()),
        None => (error, ExitCode::FAILURE),
    };
    if is_broken_pipe(error) {
        return BROKEN_PIPE_EXIT_CODE.into();
    }
    if let Some(interrupted) = error.downcast_ref::<Interrupted>() {
        // The terminal has printed ^C in the present line.
        let _ = writeln!(std::io::stderr(), "\n{interrupted}");
        return INTERRUPTED_EXIT_CODE.into();
    }
    // If standard error cannot be written either, the exit code is all that is left.
    let _ = writeln!(std::io::stderr(), "Error: {}", describe(error, arguments));
    code
}

/// Shows an error with its causes. Where the daemon names a field, the text has the flag that sets it.
fn describe(error: &anyhow::Error, arguments: &[String]) -> String {
    let root = all_commands();
    let (_, command) = input::unsupported::find_command(&root, arguments.iter());
    let causes = error.chain().map(|cause| {
        let with_flag = cause.downcast_ref::<Refusal>().and_then(|refusal| refusal.in_terms_of(command));
        let text = with_flag
            .or_else(|| cause.downcast_ref().map(filter::describe))
            .unwrap_or_else(|| cause.to_string());
        if cause.is::<Lines>() { text } else { printable::line(&text).into_owned() }
    });
    causes.collect::<Vec<_>>().join(": ")
}

fn is_run(arguments: &[String]) -> bool {
    input::unsupported::find_command(&all_commands(), arguments.iter()).1.get_name() == "run"
}

/// The whole command line, with the deferred flags of all commands.
fn all_commands() -> clap::Command {
    let mut root = Cli::command();
    root.build();
    root
}

/// Reports a command line that clap refuses. An invalid value is reported like an error of the daemon, in one
/// line and with exit code 1. For everything else, clap prints the usage and chooses the exit code.
fn report_usage_error(error: &clap::Error, arguments: &[String]) -> ExitCode {
    if is_invalid_value(error) {
        note(format_args!("Error: {}", input::invalid_value::explain(error)));
        return ExitCode::FAILURE;
    }
    if let Some(text) = input::unsupported::explain(error, &all_commands(), arguments) {
        note(format_args!("Error: {text}"));
        return u8::try_from(error.exit_code()).map_or(ExitCode::FAILURE, ExitCode::from);
    }
    match error.print() {
        Ok(()) => u8::try_from(error.exit_code()).map_or(ExitCode::FAILURE, ExitCode::from),
        Err(error) => report_error(&error.into(), arguments),
    }
}

fn is_invalid_value(error: &clap::Error) -> bool {
    let value = match error.get(ContextKind::InvalidValue) {
        Some(ContextValue::String(value)) => value.as_str(),
        _ => "",
    };
    error.kind() == ErrorKind::ValueValidation
        || (error.kind() == ErrorKind::InvalidValue && !value.is_empty())
}

/// Returns whether the reader of the output is gone. A broken connection to the daemon does not count:
/// `client::explain` replaces its I/O error with a message.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let io = error.chain().find_map(|cause| cause.downcast_ref::<std::io::Error>());
    io.is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_has_a_flag_twice() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_values_in_an_error_cannot_add_lines() {
        assert_eq!(describe(&anyhow::anyhow!("a\nb\x1b").context("c"), &[]), r"c: a\nb\u{1b}");
        assert_eq!(describe(&Lines(vec!["a\nb".into(), "c".into()]).into(), &[]), "a\\nb\nc");
    }

    #[test]
    fn arguments_after_the_image_belong_to_its_program() {
        let line = [
            "swarmctl",
            "service",
            "create",
            "--detach=false",
            "--name",
            "db",
            "etcd",
            "--name",
            "n1",
            "-q",
            "x",
        ];
        let parsed = format!("{:?}", Cli::try_parse_from(line).unwrap());
        assert!(parsed.contains(r#"image: ["etcd", "--name", "n1", "-q", "x"]"#), "{parsed}");
        assert!(parsed.contains("Detach { detach: false }, quiet: false"), "{parsed}");
        assert!(Cli::try_parse_from(&line[..6]).is_err(), "an image is needed");
        let attached =
            ["swarmctl", "service", "create", "-eKEY=value", "-uroot", "-w/app", "-d=false", "etcd", "-x"];
        let parsed = format!("{:?}", Cli::try_parse_from(attached).unwrap());
        assert!(
            parsed.contains(r#"image: ["etcd", "-x"]"#) && parsed.contains(r#"env: ["KEY=value"]"#),
            "{parsed}"
        );
        let unknown =
            Cli::try_parse_from(["swarmctl", "service", "create", "--replicsa", "2", "etcd"]).unwrap_err();
        assert_eq!(unknown.kind(), ErrorKind::UnknownArgument);
    }

    #[test]
    fn flags_take_the_values_for_yes_and_no_that_docker_takes() {
        for (value, detach) in [("1", true), ("TRUE", true), ("t", true), ("0", false), ("False", false)] {
            let (detached, read_only) = (format!("--detach={value}"), format!("--read-only={value}"));
            let parsed =
                Cli::try_parse_from(["swarmctl", "service", "create", &detached, &read_only, "etcd"]);
            let parsed = format!("{:?}", parsed.unwrap());
            assert!(parsed.contains(&format!("detach: {detach}")), "{parsed}");
            assert!(parsed.contains(&format!("read_only: Some({detach})")), "{parsed}");
        }
    }

    #[test]
    fn invalid_values_are_distinguished_from_usage_errors() {
        let is_invalid_value = |arguments: &[&str]| {
            let arguments = [&["swarmctl"], arguments].concat();
            is_invalid_value(&Cli::try_parse_from(arguments).unwrap_err())
        };
        assert!(is_invalid_value(&["service", "create", "--limit-memory", "much", "nginx"]));
        assert!(is_invalid_value(&["service", "create", "--mode", "sideways", "nginx"]));
        assert!(is_invalid_value(&["secret", "create", "--template-driver", "jinja", "db", "-"]));
        assert!(!is_invalid_value(&["service", "dance"]));
        assert!(!is_invalid_value(&["service", "create", "--name"]));
        assert!(!is_invalid_value(&["node", "ls", "--no-such-flag"]));
    }
}
