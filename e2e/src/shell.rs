//! Runs command lines as a user types them on a host. This is the one way in which stories run commands.

use std::path::Path;
use std::time::Duration;

use crate::command::{self, Output};
use crate::engine_api::clients;
use crate::host::Host;
use crate::paths::program;
use crate::{TIMEOUT, registry, wait};

/// Begins the line with which the shell reports the command that has ended a script.
const FAILED: &str = "\nfailed command: ";

impl Host {
    /// Runs a POSIX shell script on this host, in the lab's folder, up to the first command that fails. In it, `swarmctl`
    /// and `docker` talk to this host's daemon, and `$IMG` is the test image.
    pub fn sh(&self, script: &str) -> Output {
        self.sh_within(command::TIMEOUT, script)
    }

    /// Like [`sh`](Self::sh), but kills the script after `bound`.
    pub fn sh_within(&self, bound: Duration, script: &str) -> Output {
        self.run_script(bound, None, &self.docker_socket(), script)
    }

    /// Like [`sh`](Self::sh), where `docker` is this one of the [`clients`].
    pub fn sh_with(&self, client: &str, script: &str) -> Output {
        self.run_script(command::TIMEOUT, Some(client), &self.docker_socket(), script)
    }

    /// Repeats a script until one of its outputs contains `part`, whatever its exit code is.
    #[track_caller]
    pub fn wait_output(&self, script: &str, part: &str) {
        wait(&format!("{part:?}"), TIMEOUT, || {
            let output = self.sh(script);
            if output.stdout.contains(part) || output.stderr.contains(part) { Ok(()) } else { Err(output) }
        });
    }

    /// Waits until the log of `swarmd` contains `part`.
    #[track_caller]
    pub fn wait_log(&self, part: &str) {
        wait(part, TIMEOUT, || self.read_log().contains(part).then_some(()).ok_or("it is not in the log"));
    }

    /// `swarmctl` for this host, for scripts that other programs run.
    pub fn ctl_line(&self) -> String {
        format!("{} -H {}", program("swarmctl"), self.socket())
    }

    pub(crate) fn run_script(
        &self,
        bound: Duration,
        client: Option<&str>,
        api: &Path,
        script: &str,
    ) -> Output {
        // `make demo` does not install Docker's client.
        let client = client.map(str::to_owned).or_else(|| script.contains("docker").then(clients)?.pop());
        let folders = [Some(program("swarmctl")), client].into_iter().flatten();
        let folders =
            folders.filter_map(|binary| Some(format!("{}:", Path::new(&binary).parent()?.display())));
        let folder = self.folder().display();
        let prelude = format!(
            "export PATH={}$PATH SWARMCTL_HOST={} DOCKER_HOST=unix://{} DOCKER_CONFIG={folder}/docker-config \
             IMG={}/web:latest; cd {folder}/..; trap 'printf \"{FAILED}%s\" \"$BASH_COMMAND\" >&2' ERR",
            String::from_iter(folders),
            self.socket(),
            api.display(),
            registry::ADDRESS,
        );
        // Bash, because it can name the command that has failed. The options make it behave as `sh` does.
        let arguments = ["--posix", "+B", "-O", "xpg_echo", "-ec", &format!("{prelude}\n{script}")];
        let mut output = self.inside(|| command::run_within(bound, "bash", &arguments));
        output.command = format!("{}$ {script}", self.name());
        if let Some((stderr, failed)) = output.stderr.rsplit_once(FAILED) {
            if script.contains('\n') {
                output.command = format!("{failed}` in `{}", output.command);
            }
            output.stderr = stderr.to_owned();
        }
        output
    }
}

/// Quotes a text as one word of a script.
pub fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}
