//! Runs one program with a low priority and a cleared environment.
//!
//! Invariant: the program ends when its future is dropped, and on Linux also when this process dies.

use std::io::{self, PipeWriter};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use parking_lot::Mutex;
use rustix::process::{self, Pid, Signal};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, BufReader};
use tokio::net::unix::pipe::{Receiver, Sender};
use tokio::sync::oneshot;

use crate::complaints::{Complaints, Work};
use crate::error::{Error, ErrorKind};
use crate::private_file::PrivateFile;

const INHERITED: [&str; 7] =
    ["PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
/// The kernel derives the priority of disk access from it too.
const NICENESS: i32 = 10;
/// If memory runs out, the kernel should kill a backup rather than a database.
const OOM_SCORE_ADJUSTMENT: &str = "500";
/// The time in which an interrupted restic can remove its lock.
const GRACE: Duration = Duration::from_secs(5);
const MAX_LINE_BYTES: u64 = 1 << 20;
const MAX_OUTPUT_BYTES: usize = 1 << 30;

pub(crate) struct Call {
    pub(crate) command: Command,
    /// The program gets this signal if the call is abandoned.
    pub(crate) stop_signal: Signal,
    pub(crate) work: Work,
    files: Vec<PrivateFile>,
    /// The path of a private file with more complaints, which count if the program fails.
    pub(crate) log: Option<String>,
    /// Keeps an unfinished input open until the program has ended.
    open_input: Arc<Mutex<Option<PipeWriter>>>,
}

impl Call {
    pub(crate) fn new(program: &str) -> Self {
        let mut command = Command::new(program);
        command.env_clear().envs(INHERITED.iter().filter_map(|name| Some((name, env::var_os(name)?))));
        command.stdin(Stdio::null());
        bind_to_parent(&mut command);
        Self {
            command,
            stop_signal: Signal::KILL,
            work: Work::Other,
            files: Vec::new(),
            log: None,
            open_input: Arc::default(),
        }
    }

    /// Returns the path of a file that exists only during the call.
    pub(crate) fn private_file(&mut self, content: &[u8]) -> io::Result<String> {
        let file = PrivateFile::new(content)?;
        Ok(self.files.push_mut(file).path.clone())
    }

    /// Returns the work of copying `input` to the program, which never sees the end of an input that breaks off.
    pub(crate) fn feed<R: AsyncRead + Unpin>(
        &mut self,
        mut input: R,
    ) -> io::Result<impl Future<Output = Result<(), Error>> + use<R>> {
        let (stdin, writer) = io::pipe()?;
        self.command.stdin(stdin);
        let mut pipe = Sender::from_owned_fd(writer.try_clone()?.into())?;
        *self.open_input.lock() = Some(writer);

        let open_input = Arc::clone(&self.open_input);
        Ok(async move {
            match tokio::io::copy(&mut input, &mut pipe).await {
                Ok(_) => *open_input.lock() = None,
                // The program has ended, and its own error says more.
                Err(error) if error.raw_os_error() == Some(nix::libc::EPIPE) => {}
                Err(error) => return Err(error.into()),
            }
            Ok(())
        })
    }

    pub(crate) async fn output_into(self, mut output: impl AsyncWrite + Unpin) -> Result<(), Error> {
        self.run_with(|mut pipe| async move {
            tokio::io::copy(&mut pipe, &mut output).await?;
            Ok(())
        })
        .await
    }

    pub(crate) async fn output(self) -> Result<Vec<u8>, Error> {
        let mut output = Vec::new();
        let collect = |line: &[u8]| {
            if output.len() + line.len() > MAX_OUTPUT_BYTES {
                return Err(Error::new(ErrorKind::Other, "its output exceeds 1 GiB"));
            }
            output.extend_from_slice(line);
            Ok(())
        };
        self.run(collect).await?;
        Ok(output)
    }

    /// Hands each line of the output to `on_line`, with its line break.
    pub(crate) async fn run(self, on_line: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        #[cfg(debug_assertions)]
        if let Some(result) = crate::stand_in::run(&self.command, &self.files) {
            return read_lines(&result?[..], on_line).await;
        }
        self.run_with(|pipe| read_lines(pipe, on_line)).await
    }

    async fn run_with<F: Future<Output = Result<(), Error>>>(
        self,
        read_output: impl FnOnce(Receiver) -> F,
    ) -> Result<(), Error> {
        let Self { mut command, stop_signal, work, files: _files, log, open_input } = self;
        let (stdout, stdout_writer) = io::pipe()?;
        let (stderr, stderr_writer) = io::pipe()?;
        command.stdout(stdout_writer).stderr(stderr_writer);

        // SIGPIPE would end an interrupted restic before it has removed its lock.
        let open_pipes = [stdout.try_clone()?, stderr.try_clone()?];
        let (output_ended, wait_for_output) = mpsc::channel();
        let (report, status) = oneshot::channel();
        // The kernel kills the program when the thread that has started it ends, so that is none of the runtime's.
        thread::Builder::new().name("restic".into()).spawn(move || {
            let _ = report.send(supervise(command, stop_signal, &wait_for_output));
            drop((open_pipes, open_input));
        })?;

        let mut complaints = Complaints::about(work);
        let on_complaint = |line: &[u8]| complaints.note(&String::from_utf8_lossy(line));
        let stdout = Receiver::from_owned_fd(stdout.into())?;
        let stderr = Receiver::from_owned_fd(stderr.into())?;
        tokio::try_join!(read_output(stdout), read_lines(stderr, on_complaint))?;

        let _ = output_ended.send(());
        let status = status.await.map_err(io::Error::other)??;
        if status.success() || complaints.are_harmless() {
            return Ok(());
        }

        let log = log.map(fs::read).transpose()?.unwrap_or_default();
        String::from_utf8_lossy(&log).lines().try_for_each(|line| complaints.note(line))?;
        Err(complaints.into_error(status.code()))
    }
}

#[expect(unsafe_code, reason = "only the child can ask for a signal at its parent's death")]
fn bind_to_parent(command: &mut Command) {
    let parent = process::getpid();
    let prepare = move || {
        // Without a terminal, neither restic nor ssh can prompt.
        process::setsid()?;
        // This fails only if the priority is lower already.
        let _ = process::setpriority_process(None, NICENESS);
        #[cfg(target_os = "linux")]
        process::set_parent_process_death_signal(Some(Signal::KILL))?;
        if process::getppid() == Some(parent) { Ok(()) } else { Err(io::ErrorKind::Interrupted.into()) }
    };
    // SAFETY: the closure only makes system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(prepare) };
}

/// Starts the program and waits for its end. The call is abandoned if `output_ended` closes without a message.
fn supervise(
    mut command: Command,
    stop_signal: Signal,
    output_ended: &mpsc::Receiver<()>,
) -> Result<ExitStatus, Error> {
    let mut child = command.spawn().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::new(
            ErrorKind::NotInstalled,
            format!("{} is not in the PATH", command.get_program().display()),
        ),
        _ => error.into(),
    })?;
    // The command holds the pipes' writing ends.
    drop(command);
    let _ = fs::write(format!("/proc/{}/oom_score_adj", child.id()), OOM_SCORE_ADJUSTMENT);

    if output_ended.recv().is_err() {
        stop(&mut child, stop_signal)?;
    }
    Ok(child.wait()?)
}

fn stop(child: &mut Child, signal: Signal) -> io::Result<()> {
    process::kill_process(Pid::from_child(child), signal)?;

    let deadline = Instant::now() + GRACE;
    while child.try_wait()?.is_none() && Instant::now() < deadline {
        thread::sleep(GRACE / 100);
    }
    child.kill()
}

/// A very long line arrives in pieces.
async fn read_lines(
    pipe: impl AsyncRead + Unpin,
    mut on_line: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut reader = BufReader::new(pipe);
    let mut line = Vec::new();
    while (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await? > 0 {
        on_line(&line)?;
        line.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_inherits_only_the_path_and_the_proxies() {
        let output = String::from_utf8(Call::new("env").output().await.unwrap()).unwrap();
        assert!(output.lines().all(|line| INHERITED.contains(&line.split_once('=').unwrap().0)));
    }

    #[tokio::test]
    async fn a_missing_program_is_named() {
        let error = Call::new("no-such-restic").output().await.unwrap_err();
        assert_eq!(
            (error.kind, &*error.detail),
            (ErrorKind::NotInstalled, "no-such-restic is not in the PATH")
        );
    }
}
