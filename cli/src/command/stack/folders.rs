//! The project's folders in a deploy: asks which of them the swarm has, and sends those that are too large for the request.

use std::io::{BufReader, BufWriter, Write as _};

use anyhow::{Context as _, Result};
use compose::Project;
use folder_copy::Index;
use proto::local::InfoRequest;
use proto::model::Volume;
use proto::stack::DeployStackRequest;
use proto::volume::ListRequest;
use tempfile::NamedTempFile;
use tonic::Code;
use translate::{Folders, LargeFolder};

use super::held_layer::{LayerImage, hold_layer};
use crate::client::{Answer as _, Client, resolve};
use crate::input::compose_files::LocalFiles;
use crate::output::warning::note;

/// Returns what the swarm knows about the project's folders, and the id of this machine's node if it is one.
pub async fn recall(client: &Client, project: &Project, in_place: bool) -> Result<(Folders, String)> {
    let mut folders = Folders::default();
    folders.wants_in_place = in_place;
    folders.is_on_node = client.is_local();
    let mut node_id = String::new();
    if client.is_local() {
        node_id = client.node().info(InfoRequest::QUICK).await.answer()?.node_id;
    }
    if !in_place && !translate::mounts_own_files(project) {
        return Ok((folders, node_id));
    }

    let stack = project.root().text_of("name").unwrap_or_default().into();
    let listed = match client.volumes().list(ListRequest { stack, ..ListRequest::default() }).await {
        // A manager of 0.3.0 knows no folders, and places none. It refuses calls that it does not know.
        Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
            folders.is_on_node = false;
            return Ok((folders, String::new()));
        }
        listed => listed.answer()?,
    };
    let volumes: Vec<Volume> =
        resolve::model(listed.volumes.into_iter().filter_map(|it| it.volume).collect())?;
    volumes.iter().for_each(|volume| folders.remember(volume));
    Ok((folders, node_id))
}

/// A dry run only works out the references.
pub async fn send(client: &Client, large: &[LargeFolder], request: &mut DeployStackRequest) -> Result<()> {
    for folder in large {
        note(format_args!("packing {}", folder.path));
        let (archive, index) = pack(folder).with_context(|| format!("cannot pack {}", folder.path))?;
        let reference = if request.dry_run {
            LayerImage::read(archive.path())?.reference(&request.name, &folder.name)
        } else {
            Box::pin(hold_layer(client, &request.name, &folder.name, archive.path())).await?
        };
        folder.attach(request, &reference, &index);
    }
    Ok(())
}

fn pack(large: &LargeFolder) -> Result<(NamedTempFile, Index)> {
    // The usual /tmp may be in memory.
    let directory = std::env::var_os("TMPDIR").unwrap_or_else(|| "/var/tmp".into());
    let archive = NamedTempFile::new_in(directory)?;
    large.folder.pack(&LocalFiles, BufWriter::new(archive.as_file()))?.flush()?;

    let index = Index::of_archive(BufReader::new(archive.reopen()?))?;
    Ok((archive, index))
}
