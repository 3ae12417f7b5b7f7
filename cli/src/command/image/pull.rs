//! `pull`: fetches an image from its registry.

use std::io;

use anyhow::{Result, ensure};
use clap::Args;
use console::Term;
use docker_json::answer::image::Message;

use crate::client::engine_api::{EngineApi, Request};
use crate::input::registry_auth;
use crate::output::warning::warn;
use crate::{image_name, units};

#[derive(Debug, Args)]
pub struct Pull {
    /// Platform of the image, such as linux/amd64
    #[arg(long)]
    platform: Option<String>,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
    #[arg(value_name = "NAME[:TAG|@DIGEST]")]
    image: String,
}

impl Pull {
    pub async fn run(self, api: &EngineApi) -> Result<()> {
        pull(api, &self.image, self.platform.as_deref(), (!self.quiet).then(Term::stdout)).await?;
        Ok(try_println!("{}", self.image)?)
    }
}

/// Pulls with the user's login for the registry, and shows the progress on `output`.
pub async fn pull(api: &EngineApi, image: &str, platform: Option<&str>, output: Option<Term>) -> Result<()> {
    let (repository, version) = image_name::split(image);
    let request = api.post(&["images", "create"]).query("fromImage", repository).query("tag", version);
    transfer(request.optional("platform", platform), image, output).await
}

/// Sends the request for a pull or a push.
pub(super) async fn transfer(mut request: Request<'_>, image: &str, output: Option<Term>) -> Result<()> {
    match registry_auth::find(image) {
        Ok(Some(login)) => request = request.header("X-Registry-Auth", &login),
        Ok(None) => {}
        Err(error) => warn(format!("continuing without a login: {error:#}")),
    }
    let mut progress = output.map(|output| Progress { output, has_counter: false });
    let show = |message: Message| {
        if let Some(progress) = &mut progress {
            progress.show(&message)?;
        }
        ensure!(message.error.is_empty(), "{}", message.error);
        Ok(())
    };
    request.send().await?.for_each_line(show).await
}

struct Progress {
    output: Term,
    /// The last line shows the bytes of a layer, and the next message replaces it.
    has_counter: bool,
}

impl Progress {
    fn show(&mut self, message: &Message) -> io::Result<()> {
        if std::mem::take(&mut self.has_counter) {
            self.output.clear_line()?;
        }
        let status = &message.status;
        if status.is_empty() {
            return Ok(());
        }
        let line = match message.id.as_str() {
            "" => status.clone(),
            id => format!("{id}: {status}"),
        };
        let line = proto::printable::line(&line);
        let bytes = message.progress_detail.clone().unwrap_or_default();
        match [bytes.current, bytes.total].map(|bytes| bytes.map(units::size)) {
            [None, None] => self.output.write_line(&line),
            [Some(current), Some(total)] if self.output.is_term() => {
                self.has_counter = true;
                self.output.write_str(&format!("{line} {current}/{total}"))
            }
            _ => Ok(()),
        }
    }
}
