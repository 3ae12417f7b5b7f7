//! Git repositories for stacks to follow. Each has its own `git daemon` on the lab's bridge.

mod gitea;

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU16, Ordering};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

pub use self::gitea::Gitea;
use crate::command::{Background, netns_command, start_logged};
use crate::lab::Lab;
use crate::netns;
use crate::swarm::TIMEOUT;
use crate::wait::wait;

const HOST: &str = "192.168.77.1";
/// Keeps the settings of this machine's user out.
const ENVIRONMENT: &str = "export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1";

static NEXT_PORT: AtomicU16 = AtomicU16::new(9418);

/// The server reads the working copy's own `.git`, so a commit is also a push.
#[derive(Debug)]
pub struct Repository<'a> {
    lab: &'a Lab,
    name: String,
    port: u16,
    server: Option<Background>,
}

impl<'a> Repository<'a> {
    /// Makes the folder `name` in the lab's folder a repository with the branch `main`, and serves it.
    pub fn create(lab: &'a Lab, name: &str) -> Self {
        let port = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
        let mut repository = Self { lab, name: name.into(), port, server: None };

        fs::create_dir_all(repository.folder()).expect("the lab's folder is writable");
        repository
            .sh("git init -q -b main; git config user.name Tester; git config user.email test@example.com");
        repository.start_server();
        repository
    }

    pub fn url(&self) -> String {
        format!("git://{HOST}:{}/{}", self.port, self.name)
    }

    pub fn folder(&self) -> PathBuf {
        self.lab.folder().join(&self.name)
    }

    /// Runs a script in the working copy.
    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        self.lab.bridge_sh(&format!("{ENVIRONMENT}; cd {}; {script}", self.folder().display())).ok()
    }

    /// Commits all files, also to the remote `origin` if there is one. Returns the commit.
    #[track_caller]
    pub fn push(&self) -> String {
        self.commit("")
    }

    /// Like [`push`](Self::push), but replaces the last commit, which the repository then forgets.
    #[track_caller]
    pub fn force_push(&self) -> String {
        let commit = self.commit("--amend");
        self.sh("git reflog expire --expire=now --all; git prune");
        commit
    }

    #[track_caller]
    fn commit(&self, flags: &str) -> String {
        self.sh(&format!(
            "git add --all; git commit -q --allow-empty -m Change {flags}
             if [ -n \"$(git remote)\" ]; then git push -q --force origin HEAD; fi
             git rev-parse HEAD"
        ))
    }

    pub fn start_server(&mut self) {
        let mut command = netns_command(&self.lab.bridge_netns(), "sh");
        // Under `git daemon`, the server would be a child, and outlive its parent.
        command.args(["-c", r#"exec "$(git --exec-path)/git-daemon" "$@""#, "git-daemon"]);
        command.args(["--verbose", "--export-all", "--reuseaddr", &format!("--listen={HOST}")]);
        command
            .args([format!("--port={}", self.port), format!("--base-path={}", self.lab.folder().display())]);
        self.server = Some(Background(start_logged(&mut command, &self.log())));

        let connect = || TcpStream::connect((HOST, self.port));
        wait("git daemon", TIMEOUT, || netns::run_in(&self.lab.bridge_netns(), connect));
    }

    pub fn stop_server(&mut self) {
        self.server = None;
    }

    /// Leaves the requests that arrive during `work` unanswered until its end.
    pub fn while_server_hangs(&self, work: impl FnOnce()) {
        let server = Pid::from_raw(self.server.as_ref().expect("the server runs").0.id() as i32);
        kill(server, Signal::SIGSTOP).expect("the server runs");
        work();
        kill(server, Signal::SIGCONT).expect("the server runs");
    }

    /// Waits until some client has a connection to the server.
    pub fn wait_connection(&self) {
        let list = format!("ss -Htn state established sport = :{}", self.port);
        wait("a connection", TIMEOUT, || {
            (!self.lab.bridge_sh(&list).ok().is_empty()).then_some(()).ok_or("none")
        });
    }

    /// Waits for three more requests. If one stack follows the repository, a whole check has then begun and ended.
    pub fn wait_check(&self) {
        let count =
            || fs::read_to_string(self.log()).unwrap_or_default().matches("Request upload-pack").count();
        let wanted = count() + 3;
        wait("three requests", TIMEOUT, || (count() >= wanted).then_some(()).ok_or("there were fewer"));
    }

    fn log(&self) -> PathBuf {
        self.lab.host(1).log_file(&format!("git-{}.log", self.name))
    }
}
