//! Reads a blob from its file in containerd's content store. That takes a fraction of the CPU time that containerd's API does.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use containerd_api::introspection::PluginsRequest;
use futures_util::{StreamExt as _, stream};

use crate::blocking::blocking;
use crate::containerd::Client;
use crate::services::Bytes;

const PART_BYTES: u64 = 256 << 10;

/// Returns `None` if this process does not see the file, as with a containerd in another mount namespace.
pub(super) async fn open(client: &Client, digest: &str) -> Option<File> {
    let digits =
        digest.strip_prefix("sha256:").filter(|digits| digits.bytes().all(|it| it.is_ascii_hexdigit()))?;
    let filters = vec!["type==io.containerd.content.v1".to_owned()];
    let plugins = client.introspection().plugins(PluginsRequest { filters }).await.ok()?.into_inner().plugins;
    let root = plugins.iter().find_map(|plugin| plugin.exports.get("root"))?;
    let path = Path::new(root).join("blobs/sha256").join(digits);
    blocking(move || File::open(path).ok()).await
}

/// A file that is too short ends the stream early.
pub(super) fn parts(file: File, bytes: Range<u64>) -> Bytes {
    let (file, end) = (Arc::new(file), bytes.end);
    let next = move |offset: u64| {
        let file = file.clone();
        blocking(move || read(&file, offset, PART_BYTES.min(end - offset)))
    };
    let parts = stream::iter(bytes.step_by(PART_BYTES as usize)).then(next);
    parts.map(|part| part.map(Into::into).map_err(|error| format!("cannot read it: {error}"))).boxed()
}

fn read(mut file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut part = Vec::with_capacity(length as usize);
    file.seek(SeekFrom::Start(offset))?;
    file.take(length).read_to_end(&mut part).map(|_| part)
}
