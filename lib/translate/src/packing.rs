//! Packs a folder of the project: into a config if it fits, and otherwise later into an image.

use std::io::{self, ErrorKind, Write};

use folder_copy::{Access, Folder, Index, MAX_SMALL_BYTES, Tree};
use proto::model::{DataKind, FILES_DIGEST_LABEL, FILES_IMAGE_LABEL, FILES_UNTRACKED_LABEL};
use proto::stack::DeployStackRequest;

/// The part of a request's secrets and configs that archives may take.
pub(crate) const BUDGET_BYTES: usize = 2400 << 10;
/// With a larger index, only the node finds a conflict, and not the plan.
const MAX_INDEX_BYTES: usize = 1 << 20;

/// A folder that is too large for a config. The caller packs it, lets the swarm hold it, and calls [`attach`](Self::attach).
pub struct LargeFolder {
    pub name: String,
    /// As in the project.
    pub path: String,
    pub folder: Folder,
    pub(crate) access: Access,
}

impl LargeFolder {
    /// Lets the mounts of the folder refer to the image with its archive.
    pub fn attach(&self, request: &mut DeployStackRequest, image: &str, index: &Index) {
        let services = request.spec.iter_mut().flat_map(|spec| &mut spec.services);
        let tasks = services.filter_map(|service| service.spec.as_mut()?.task.as_mut());
        let volumes = tasks
            .flat_map(|task| &mut task.container_mut().mounts)
            .filter_map(|it| it.volume_options.as_mut());
        for labels in
            volumes.map(|it| &mut it.labels).filter(|it| it.get(FILES_IMAGE_LABEL) == Some(&self.name))
        {
            labels.insert(FILES_IMAGE_LABEL.into(), image.into());
            labels.insert(FILES_DIGEST_LABEL.into(), index.digest(self.access));
            if self.access == Access::ReadOnly && self.folder.has_untracked_files() {
                labels.insert(FILES_UNTRACKED_LABEL.into(), self.name.clone());
            }
        }

        let encoded = index.encode();
        let others: usize = request.folders.iter().map(|folder| folder.index.len()).sum();
        let own = request.folders.iter_mut().find(|folder| folder.name == self.name);
        if let Some(own) = own.filter(|_| others + encoded.len() <= MAX_INDEX_BYTES) {
            own.index = encoded;
        }
    }
}

/// Returns `None` if the archive does not fit into a config.
pub(crate) fn pack_small(folder: &Folder, tree: &dyn Tree) -> io::Result<Option<Vec<u8>>> {
    if folder.unpacked_bytes() > MAX_SMALL_BYTES {
        return Ok(None);
    }
    match folder.pack(tree, Limited(Vec::new())) {
        Err(error) if error.kind() == ErrorKind::FileTooLarge => Ok(None),
        packed => packed.map(|Limited(archive)| Some(archive)),
    }
}

/// Takes at most the bytes of a config.
struct Limited(Vec<u8>);

impl Write for Limited {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > DataKind::Config.max_bytes() {
            return Err(ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
