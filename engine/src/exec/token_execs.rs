//! Remembers which access token has started an exec, so that its processes end with the token.
//!
//! The OCI runtime makes each exec the leader of a session, which also holds the jobs of a shell and outlives its leader.
//! A program that leaves the session, as a daemon does, is recognised by a variable in its environment. Each session has an
//! empty file, since it also outlives swarmd.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getsid};
use tokio::sync::Notify;

use crate::blocking::blocking;

/// The entry in the environment of a token's exec.
pub(super) fn variable(token: &str) -> String {
    format!("SWARMD_TOKEN_ID={token}")
}

/// A handle; all clones share the same records. The default has none, and takes none.
#[derive(Clone, Default)]
pub struct TokenExecs {
    folder: PathBuf,
    added: Arc<Notify>,
}

/// The processes that one exec has started.
struct Session {
    token: String,
    container: String,
    leader: Pid,
}

impl TokenExecs {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self { folder, added: Arc::default() }
    }

    pub(super) fn add(&self, token: &str, container: &str, leader: u32) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        fs::write(self.folder.join(format!("{token}.{container}.{leader}")), "")?;
        self.added.notify_one();
        Ok(())
    }

    /// Waits until some tokens have processes, and returns their ids. It forgets the sessions that have ended.
    pub async fn tokens(&self) -> BTreeSet<String> {
        loop {
            let tokens =
                self.visit(|session| session.has(session.leader) || session.members().next().is_some()).await;
            if !tokens.is_empty() {
                return tokens;
            }
            self.added.notified().await;
        }
    }

    /// Kills the processes of these tokens. A child that is born meanwhile is left to the next call.
    pub async fn kill(&self, tokens: Vec<String>) {
        self.visit(move |session| {
            if tokens.contains(&session.token) {
                // The process may have ended by now.
                session.members().for_each(|member| _ = kill(member, Signal::SIGKILL));
            }
            true
        })
        .await;
    }

    /// Keeps the sessions for which `keeps` is true, and returns their tokens.
    async fn visit(&self, keeps: impl Fn(&Session) -> bool + Send + 'static) -> BTreeSet<String> {
        // This spares a thread, which a node without such execs would start for nothing.
        if !self.folder.exists() {
            return BTreeSet::new();
        }

        let folder = self.folder.clone();
        blocking(move || {
            let mut tokens = BTreeSet::new();
            for file in fs::read_dir(folder).into_iter().flatten().flatten() {
                match file.file_name().to_str().and_then(Session::parse).filter(&keeps) {
                    Some(session) => _ = tokens.insert(session.token),
                    None => _ = fs::remove_file(file.path()),
                }
            }
            tokens
        })
        .await
    }
}

impl Session {
    fn parse(name: &str) -> Option<Self> {
        let (token, rest) = name.split_once('.')?;
        let (container, leader) = rest.rsplit_once('.')?;
        Some(Self {
            token: token.into(),
            container: container.into(),
            leader: Pid::from_raw(leader.parse().ok()?),
        })
    }

    fn members(&self) -> impl Iterator<Item = Pid> {
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).map(Pid::from_raw);
        pids.filter(|pid| self.has(*pid))
    }

    /// The kernel may give the number of an ended session to another one, so a member must also be in the container.
    fn has(&self, pid: Pid) -> bool {
        let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        let has_variable = || {
            let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            let wanted = variable(&self.token);
            environment.split(|byte| *byte == 0).any(|entry| entry == wanted.as_bytes())
        };
        cgroups.contains(&self.container) && (getsid(Some(pid)) == Ok(self.leader) || has_variable())
    }
}
