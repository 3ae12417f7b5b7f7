//! Runs MinIO, a real S3 server, on the lab's bridge.

use std::fs;
use std::path::{Path, PathBuf};

use crate::command::{Background, netns_command, start_logged};
use crate::host::Host;
use crate::lab::Lab;
use crate::swarm::TIMEOUT;
use crate::wait::wait;

const HOST: &str = "192.168.77.1";
const PORT: u16 = 9000;

#[derive(Debug)]
pub struct S3 {
    _server: Background,
    endpoint: String,
    ca: Option<PathBuf>,
}

impl S3 {
    /// The server's keys, as an environment file.
    pub const CREDENTIALS: &str = "AWS_ACCESS_KEY_ID=lab-user\nAWS_SECRET_ACCESS_KEY=lab-s3-password\n";

    /// Starts a server with plain HTTP. It has the objects of an earlier one in this lab.
    pub fn start(lab: &Lab) -> Self {
        Self::serve(lab, None)
    }

    /// Starts a server with a certificate that only its own CA signs.
    pub fn start_with_tls(lab: &Lab) -> Self {
        let certs = lab.folder().join("s3-certs");
        fs::create_dir_all(&certs).expect("the lab's folder is writable");
        lab.bridge_sh(&format!(
            "cd {} && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 \
             -addext subjectAltName=IP:{HOST} -keyout private.key -out public.crt",
            certs.display()
        ))
        .ok();

        Self::serve(lab, Some(certs.join("public.crt")))
    }

    fn serve(lab: &Lab, ca: Option<PathBuf>) -> Self {
        let mut command = netns_command(&lab.bridge_netns(), "minio");
        command.args(["server", "--quiet", "--address", &format!("{HOST}:{PORT}"), "--certs-dir"]);
        command.arg(lab.folder().join("s3-certs")).arg(lab.folder().join("s3"));
        command.envs([("MINIO_ROOT_USER", "lab-user"), ("MINIO_ROOT_PASSWORD", "lab-s3-password")]);
        command.envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
        // This setting spares gigabytes of buffers.
        command.env("MINIO_CI_CD", "on").env("HOME", lab.folder());
        let server = Background(start_logged(&mut command, &lab.host(1).log_file("s3")));

        let endpoint = format!("{}://{HOST}:{PORT}", if ca.is_some() { "https" } else { "http" });
        wait("the S3 server", TIMEOUT, || {
            let answer = lab.bridge_sh(&format!("curl -fsSk --noproxy '*' {endpoint}/minio/health/cluster"));
            if answer.succeeded() { Ok(()) } else { Err(answer) }
        });
        Self { _server: server, endpoint, ca }
    }

    /// The URL of a bucket, which restic creates.
    pub fn url(&self) -> String {
        format!("s3:{}/backups", self.endpoint)
    }

    pub fn ca(&self) -> Option<&Path> {
        self.ca.as_deref()
    }

    /// Creates the secret `s3-keys` and a backup target, and returns its recovery key.
    #[track_caller]
    pub fn add_target(&self, manager: &Host, name: &str) -> String {
        manager.sh(&format!("printf '{}' | swarmctl secret create s3-keys -", Self::CREDENTIALS)).ok();

        let ca = self.ca().map(|path| format!("--ca-file {}", path.display())).unwrap_or_default();
        let add = format!("swarmctl backup target add {name} {} --secret s3-keys {ca}", self.url());
        manager.sh_within(4 * TIMEOUT, &add).ok().trim().into()
    }
}
