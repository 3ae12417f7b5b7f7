//! Encodes the options of containerd's runc shim.

use std::path::Path;

use containerd_api::runc::Options;
use prost::Message;
use prost_types::Any;

pub(super) fn options(binary: &Path, root: &Path) -> Any {
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let options = Options { binary_name: text(binary), root: text(root) };
    Any { type_url: "containerd.runc.v1.Options".to_owned(), value: options.encode_to_vec() }
}
