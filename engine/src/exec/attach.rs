//! Attaches a client to the first process of a container.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;

use super::streams::{self, InputReceiver, OutputSender};
use super::{Error, Processes, Streams, Target};
use crate::logs::live::{Output, STALL_TIMEOUT};
use crate::logs::{LogQuery, hold_end};
use crate::runtime::containerd::Containerd;
use crate::runtime::{ProcessId, TerminalSize};

#[derive(Debug, Clone, Copy)]
pub struct AttachOptions {
    /// Sends the log first.
    pub logs: bool,
    /// Sends the output from now on, until the container ends. One that does not run is waited for.
    pub stream: bool,
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

impl Processes {
    /// Once this has returned, the client misses no output. The output of a run ends only once `exit_recorded` has
    /// returned.
    pub async fn attach(
        &self,
        target: &Target,
        options: AttachOptions,
        exit_recorded: impl Future<Output = ()> + Send + 'static,
    ) -> Result<Streams, Error> {
        target.check_not_paused()?;
        let (streams, input, client) = Streams::new(options.stream && options.stdin && target.open_stdin);
        let live = if options.stream {
            Some(self.runtime.stdio.attach(&target.id, target.is_running).await)
        } else {
            None
        };
        target.events.publish(&self.events, "attach", &[]);
        let (runtime, target) = (self.runtime.clone(), target.clone());
        self.spawn(async move {
            if options.logs {
                let query =
                    LogQuery { stdout: options.stdout, stderr: options.stderr, ..LogQuery::default() };
                streams::send_output(
                    &mut runtime.stdio.logged_output(&target.id, query),
                    &client,
                    pending::<()>(),
                )
                .await;
            }
            if let Some(live) = live {
                let live = live.map(|live| live.ok().map(|output| hold_end(output, exit_recorded)));
                serve(&runtime, &target, options, live, input, client).await;
            }
        });
        Ok(streams)
    }

    /// Records that a client has typed the detach keys.
    pub fn report_detach(&self, target: &Target, exec: Option<&str>) {
        match exec {
            Some(id) => target.events.publish(&self.events, "exec_detach", &[("execID", id.to_owned())]),
            None => target.events.publish(&self.events, "detach", &[]),
        }
    }

    pub async fn resize(&self, target: &Target, size: TerminalSize) -> Result<(), Error> {
        self.runtime.stdio.resize(ProcessId { container: &target.id, exec: "" }, size).await?;
        target.events.publish(
            &self.events,
            "resize",
            &[("height", size.height.to_string()), ("width", size.width.to_string())],
        );
        Ok(())
    }
}

async fn serve(
    runtime: &Containerd,
    target: &Target,
    options: AttachOptions,
    live: impl Future<Output = Option<Output>>,
    input: InputReceiver,
    client: OutputSender,
) {
    // A client may send all its input and leave before the start.
    let left = client
        .closed()
        .then(|()| tokio::time::sleep(if input.is_some() { STALL_TIMEOUT } else { Duration::ZERO }));
    let live = tokio::select! {
        live = live => live,
        () = left => None,
    };
    let Some(live) = live else { return };
    let process = ProcessId { container: &target.id, exec: "" };
    // The end of a terminal's input would hang the terminal up.
    let mut input = pin!(streams::send_input(runtime, process, input, target.stdin_once && !target.tty));
    let mut live = streams::select(live, options.stdout, options.stderr);
    let has_more_input = {
        let mut output = pin!(streams::send_output(&mut live, &client, runtime.control.exit_code(process)));
        tokio::select! {
            () = &mut output => true,
            () = &mut input => { output.await; false }
        }
    };
    drop(live);
    if has_more_input && client.is_closed() {
        // The input that a client has sent before it left is delivered, unless the container does not take it.
        let _ = tokio::time::timeout(STALL_TIMEOUT, input).await;
    }
}
