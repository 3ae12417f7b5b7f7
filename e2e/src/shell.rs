//! Runs command lines as a user types them on a host.

use crate::command::{Output, run};
use crate::engine_api::clients;
use crate::host::Host;
use crate::lab::Lab;
use crate::paths::program;

impl Host {
    /// The beginning of a shell's command line that runs `swarmctl` for this host.
    pub fn ctl_line(&self) -> String {
        format!("{} -H {}", program("swarmctl"), self.socket())
    }
}

impl Lab {
    /// Runs a script in the lab's folder, up to the first command that fails. In it, `swarmctl` and `docker` are clients of
    /// host `number`, and `$IMG` is the test image.
    pub fn shell(&self, number: usize, script: &str) -> Output {
        let host = self.host(number);
        let (ctl, docker) = (host.ctl_line(), clients().pop().unwrap_or_default());
        let (docker_socket, config) = (host.docker_socket(), host.folder().join("docker-config"));
        let prelude = format!(
            "swarmctl() {{ {ctl} \"$@\"; }}; docker() {{ {docker} -H unix://{} --config {} \"$@\"; }}; IMG={}; cd {}",
            docker_socket.display(),
            config.display(),
            self.web_image(),
            self.folder().display(),
        );
        Output { command: script.to_owned(), ..run("sh", &["-ec", &format!("{prelude}\n{script}")]) }
    }
}
