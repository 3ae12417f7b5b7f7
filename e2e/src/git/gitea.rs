//! Runs Gitea, a real forge, with HTTPS and SSH. Its repositories are private.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::{HOST, Repository};
use crate::command::{Background, netns_command, start_logged};
use crate::lab::Lab;
use crate::shell::quoted;
use crate::swarm::TIMEOUT;
use crate::wait::wait;

const LOGIN: &str = "tester:lab-password";
const WEB_PORT: u16 = 3000;
const SSH_PORT: u16 = 2222;

#[derive(Debug)]
pub struct Gitea<'a> {
    lab: &'a Lab,
    /// Such as `https://192.168.77.1:3000`.
    origin: String,
    _server: Option<Background>,
}

impl<'a> Gitea<'a> {
    /// The part of `app.ini` that is the same wherever Gitea runs.
    pub const SETTINGS: &'static str = include_str!("app.ini");
    /// Prepares the database of `app.ini` in the present folder, unless it exists, and becomes the server.
    pub const START: &'static str = "export GITEA_WORK_DIR=$(pwd) HOME=$(pwd)
        if [ ! -e data/gitea.db ]; then
            gitea -c app.ini migrate
            gitea -c app.ini admin user create --username tester --password lab-password --email test@example.com \
                --must-change-password=false
        fi
        exec gitea -c app.ini web";

    /// Starts a server on the lab's bridge, with a certificate that only its own CA signs.
    pub fn start(lab: &'a Lab) -> Self {
        let folder = lab.folder().join("gitea");
        let settings = format!(
            "{}PROTOCOL = https\nCERT_FILE = {1}/cert.pem\nKEY_FILE = {1}/key.pem\nDOMAIN = {HOST}\n\
             START_SSH_SERVER = true\nSSH_PORT = {SSH_PORT}\nSSH_SERVER_HOST_KEYS = {1}/host_key\n",
            Self::SETTINGS,
            folder.display()
        );
        let written = fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join("app.ini"), settings));
        written.expect("the lab's folder is writable");

        let new_key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        lab.bridge_sh(&format!(
            "cd {}; ssh-keygen -q -t ed25519 -N '' -f host_key
             {new_key} -subj /CN=ca -keyout ca-key.pem -out ca.pem
             {new_key} -subj /CN=gitea -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca-key.pem \
                 -addext subjectAltName=IP:{HOST} -addext basicConstraints=CA:FALSE",
            folder.display()
        ))
        .ok();

        let mut command = netns_command(&lab.bridge_netns(), "sh");
        command.args(["-ec", Self::START]).current_dir(&folder);
        let server = Background(start_logged(&mut command, &lab.host(1).log_file("gitea.log")));
        Self { _server: Some(server), ..Self::at(lab, &format!("https://{HOST}:{WEB_PORT}")) }
    }

    /// Waits for a server that somebody else has started with [`START`](Self::START).
    pub fn at(lab: &'a Lab, origin: &str) -> Self {
        wait("Gitea", 2 * TIMEOUT, || {
            let answer = lab.bridge_sh(&format!("curl -fsSk --noproxy '*' {origin}/api/healthz"));
            if answer.succeeded() { Ok(()) } else { Err(answer) }
        });
        Self { lab, origin: origin.into(), _server: None }
    }

    pub fn ca(&self) -> PathBuf {
        self.lab.folder().join("gitea/ca.pem")
    }

    /// Creates a repository of the same name, to which `repository` then pushes. Returns its address.
    pub fn host(&self, repository: &Repository<'_>) -> String {
        self.call("POST", "user/repos", &json!({ "name": repository.name, "private": true }));

        let url = format!("{}/tester/{}.git", self.origin, repository.name);
        let with_login = url.replace("://", &format!("://{LOGIN}@"));
        repository.sh(&format!("git remote add origin {with_login}; git config http.sslVerify false"));
        url
    }

    pub fn ssh_url(&self, repository: &Repository<'_>) -> String {
        format!("ssh://git@{HOST}:{SSH_PORT}/tester/{}.git", repository.name)
    }

    /// The server's public keys, as `ssh-keyscan` prints them.
    pub fn host_keys(&self) -> String {
        self.lab.bridge_sh(&format!("ssh-keyscan -p {SSH_PORT} {HOST}")).ok()
    }

    /// Creates an access token for repositories.
    pub fn token(&self, name: &str) -> String {
        let token = self.call(
            "POST",
            "users/tester/tokens",
            &json!({ "name": name, "scopes": ["write:repository"] }),
        );
        token["sha1"].as_str().expect("a new token has its secret").into()
    }

    /// Calls the API as the user `tester`, who owns all repositories.
    #[track_caller]
    pub fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        let answer = self.lab.bridge_sh(&format!(
            "curl -sSk --fail-with-body --noproxy '*' -u {LOGIN} -X {method} --json {} {}/api/v1/{path}",
            quoted(&body.to_string()),
            self.origin
        ));
        serde_json::from_str(&answer.ok()).unwrap_or_default()
    }
}
