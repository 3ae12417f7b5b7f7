//! Makes an image with one layer from the archive of a file system.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::manifest::digest_text;
use super::{Images, parse_tag};
use crate::Error;
use crate::blocking::blocking;

const BLOCK_BYTES: u64 = 512;

impl Images {
    /// `config` is the image's configuration without `rootfs`. Returns the id.
    pub async fn import(
        &self,
        archive: Box<dyn AsyncRead + Send + Unpin>,
        config: Value,
        tag: Option<&str>,
    ) -> Result<String, Error> {
        tag.map(parse_tag).transpose()?;
        let layer = self.store.receive(archive).await?;
        let wrapped = blocking(move || wrap(layer, config)).await;
        let unusable = |error: io::Error| Error::Archive { reason: error.to_string() };
        let id = self.load_one(wrapped.map_err(unusable)?).await?;
        if let Some(tag) = tag {
            self.tag(&id, tag).await?;
        }
        self.publish("import", &id, tag.unwrap_or(&id));
        Ok(id)
    }
}

/// Puts the layer into an archive as `docker save` writes it.
fn wrap(mut layer: File, mut config: Value) -> io::Result<Box<dyn AsyncRead + Send + Unpin>> {
    layer.rewind()?;
    if tar::Archive::new(&layer).entries_with_seek()?.any(|entry| entry.is_err()) {
        return Err(io::Error::other("it is no tar file, or it is damaged"));
    }
    config["rootfs"] = json!({ "type": "layers", "diff_ids": [digest(&mut layer)?] });
    let size_bytes = layer.metadata()?.len();
    let padding = vec![0; (size_bytes.next_multiple_of(BLOCK_BYTES) - size_bytes) as usize];
    let mut rest = tar::Builder::new(padding);
    for (name, json) in
        [("config", config), ("manifest.json", json!([{ "Config": "config", "Layers": ["layer"] }]))]
    {
        let text = json.to_string();
        rest.append(&header(name, text.len() as u64)?, text.as_bytes())?;
    }
    let start = Cursor::new(header("layer", size_bytes)?.as_bytes().to_vec());
    let start = AsyncReadExt::chain(start, tokio::fs::File::from_std(layer));
    Ok(Box::new(start.chain(Cursor::new(rest.into_inner()?))))
}

/// Leaves the file at its start.
fn digest(file: &mut File) -> io::Result<String> {
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 256 << 10]);
    file.rewind()?;
    while let length @ 1.. = file.read(&mut buffer)? {
        hash.update(&buffer[..length]);
    }
    file.rewind()?;
    Ok(digest_text(&hash.finalize()))
}

fn header(name: &str, size_bytes: u64) -> io::Result<tar::Header> {
    let mut header = tar::Header::new_gnu();
    header.set_path(name)?;
    header.set_size(size_bytes);
    header.set_cksum();
    Ok(header)
}
