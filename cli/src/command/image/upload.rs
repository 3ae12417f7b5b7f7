//! Sends an image to a manager, which lets the swarm hold it under a name of one stack. A token of that stack may do so.

use std::io::Write;

use anyhow::{Result, bail};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use proto::image::UploadRequest;
use tonic::Code;

use super::swarm::Held;
use crate::client::{Answer as _, Client, body};
use crate::output::warning::note;
use crate::units;

pub struct Upload<'a> {
    pub stack: &'a str,
    pub name: &'a str,
    pub build_digest: &'a str,
}

impl Upload<'_> {
    /// `write` writes an archive with one image. It may block.
    pub async fn send(
        self,
        client: &Client,
        write: impl FnOnce(&mut dyn Write) -> Result<()> + Send + 'static,
    ) -> Result<Held> {
        let head = UploadRequest {
            stack: self.stack.into(),
            name: self.name.into(),
            build_digest: self.build_digest.into(),
            data: Vec::new(),
        };

        let answer = body::send(write, async |parts: BoxStream<'static, Vec<u8>>| {
            let parts = parts.map(|data| UploadRequest { data, ..UploadRequest::default() });
            match client.images().upload(stream::iter([head]).chain(parts)).await {
                Err(status) if status.code() == Code::Unimplemented => {
                    bail!("this manager runs a version that takes no uploads: upgrade it")
                }
                answer => answer.answer(),
            }
        });
        let answer = Box::pin(answer).await?;
        Ok(Held { image: answer.reference, platform: answer.platform.unwrap_or_default() })
    }

    /// Announces the upload, and returns a bar for its bytes. Only a terminal shows the bar.
    pub fn show_progress(&self, size_bytes: u64) -> Result<ProgressBar> {
        note(format_args!("uploading {} ({})", self.name, units::size(size_bytes)));

        let style = ProgressStyle::with_template("  {bar:40} {decimal_bytes}/{decimal_total_bytes}")?;
        Ok(ProgressBar::new(size_bytes).with_style(style).with_finish(ProgressFinish::AndClear))
    }
}
