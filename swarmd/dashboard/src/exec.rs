//! Runs a command in a task, and streams its output as HTML, with one element on each line.
//!
//! The command gets a terminal, but no input. With a terminal, programs print each line at once, and the
//! children of a shell end with it.

mod lines;

use std::convert::Infallible;
use std::time::Duration;

use docker_json::answer::common::Created;
use docker_json::answer::process;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame};
use maud::{Markup, html};
use proto::model::Task;
use proto::printable;
use proto::stats::Severity;
use serde_json::json;
use swarm_client::shell_word;
use tokio::io::AsyncReadExt as _;
use tonic::Status;
use tonic::body::Body;

use self::lines::Lines;
use crate::actions::Form;
use crate::address::Address;
use crate::api::{Api, Result};
use crate::node_api::NodeApi;
use crate::parts::badge;
use crate::response::{self, Response, TEXT};

/// The audit log has room for all of such a command.
pub const MAX_COMMAND_BYTES: usize = 2000;
/// Nobody could press a key for a pager.
const NO_PAGER: &str = "PAGER=cat";
const ROWS_AND_COLUMNS: [u16; 2] = [50, 120];
const CHUNK_BYTES: usize = 8 << 10;
/// Limits a stream to 500 KB a second, so that a flood of output cannot keep the manager busy.
const TIME_PER_BYTE: Duration = Duration::from_micros(2);

/// The command line that does the same, up to the command itself.
pub fn swarmctl(task: &str) -> String {
    format!("swarmctl task exec -t -e {NO_PAGER} {}", shell_word(task))
}

pub async fn answer(api: &Api, address: Address, body: Body) -> Result<Response> {
    let form = Form::read(api, address, body).await?;

    match form.address.segments()[..] {
        [task] => run(node_of(api, task).await?, task, command(&form)?).await,
        [task, exec] => {
            let kill = Address::new(&["exec", exec, "kill"]).with("signal", form.get("signal"));
            node_of(api, task).await?.post::<()>(&kill, None).await?;
            Ok(response::ok(TEXT, ""))
        }
        _ => Err(Status::not_found("there is no such route")),
    }
}

async fn node_of(api: &Api, task: &str) -> Result<NodeApi> {
    let node = api.get::<Task>(task).await?.node;
    let node = node.ok_or_else(|| Status::failed_precondition("this task has no node yet"))?;
    Ok(NodeApi::new(api, node.as_str()))
}

fn command(form: &Form) -> Result<Vec<String>> {
    let typed = form.bytes("command");
    let line =
        typed.as_ref().and_then(|bytes| str::from_utf8(bytes.expose()).ok()).unwrap_or_default().trim();
    if !(1..=MAX_COMMAND_BYTES).contains(&line.len()) {
        return Err(Status::invalid_argument(format!("a command must have 1 to {MAX_COMMAND_BYTES} bytes")));
    }

    match form.get("shell") {
        "" => shlex::split(line).ok_or_else(|| Status::invalid_argument("the command has an unclosed quote")),
        shell @ ("sh" | "bash") => Ok(vec![shell.into(), "-c".into(), line.into()]),
        other => Err(Status::invalid_argument(format!("{other:?} is not a shell: expected sh or bash"))),
    }
}

async fn run(node: NodeApi, task: &str, command: Vec<String>) -> Result<Response> {
    let config =
        json!({ "Cmd": command, "Env": [NO_PAGER], "Tty": true, "AttachStdout": true, "AttachStderr": true });
    let exec: Created = node.post(&Address::new(&["containers", task, "exec"]), Some(config)).await?;

    let terminal = json!({ "Tty": true, "ConsoleSize": ROWS_AND_COLUMNS });
    let mut output = node.attach(&Address::new(&["exec", &exec.id, "start"]), terminal).await?;

    let heading = html! {
        p.command data-stop=(Address::new(&["exec", task, &exec.id])) {
            span.muted { (swarmctl(task)) }
            @for word in &command { " " (printable::line(&shell_word(word))) }
        }
        "\n"
    };

    let frame = |lines: Markup| Ok::<_, Infallible>(Frame::data(Bytes::from(lines.into_string())));
    let frames = async_stream::stream! {
        yield frame(heading);

        let mut lines = Lines::default();
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = output.read(&mut chunk).await {
            let pause = TIME_PER_BYTE * (lines.unfinished_bytes() + length) as u32;
            yield frame(lines.render(&chunk[..length]));
            tokio::time::sleep(pause).await;
        }

        let result = result(&node, &exec.id).await;
        yield frame(html! { (lines.finish()) p.exit { (result) } "\n" });
    };
    Ok(response::with_body(TEXT, StreamBody::new(frames).boxed_unsync()))
}

async fn result(node: &NodeApi, exec: &str) -> Markup {
    let state = node.get::<process::Exec>(&Address::new(&["exec", exec, "json"])).await;

    match state.ok().and_then(|state| state.exit_code) {
        Some(0) => badge(Severity::Healthy, "exit code 0"),
        Some(code) => badge(Severity::Critical, &format!("exit code {code}")),
        None => badge(Severity::Warning, "disconnected: it may still run"),
    }
}
