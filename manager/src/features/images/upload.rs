//! Receives an image from a client, and lets the swarm hold it under a name of the client's stack.
//!
//! Invariant: nothing of the image runs here, and no name outside of the stack changes, in the swarm or on this node.

use std::io;

use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::capabilities::Capability;
use proto::image::UploadRequest;
use proto::model::{ImageReference, NodeId, SwarmImage};
use raft_store::Tables;
use tonic::{Request, Status, Streaming};

use super::{Loaded, OwnImages, Owners, Pushed};
use crate::error::Error;
use crate::infra::caller;
use crate::rules::capabilities;
use crate::rules::rights::uploads;

/// The longest digest, and the longest name of an architecture or an operating system.
const MAX_WORD_BYTES: usize = 160;

/// An upload that is allowed, and whose archive has not been read yet.
pub(super) struct Upload {
    stack: String,
    name: ImageReference,
    build_digest: String,
    archive: Streaming<UploadRequest>,
}

impl Upload {
    pub async fn begin(request: Request<Streaming<UploadRequest>>, view: &Tables) -> Result<Self, Status> {
        let grant = caller::grant(&request);
        let (_, extensions, mut archive) = request.into_parts();
        let head = archive.message().await?.unwrap_or_default();

        caller::check_stack(&extensions, &head.stack)?;
        check_word("build_digest", &head.build_digest)?;
        capabilities::check(view, Capability::SwarmImages)?;

        let name = SwarmImage::name_in_stack(&head.stack, &head.name).parse().ok();
        let name = name
            .filter(|name: &ImageReference| name.tag.as_ref() == Some(&head.stack))
            .ok_or_else(|| Error::invalid("stack", &head.stack, "expected the name of a stack"))?;

        // The transaction is checked too, but by then the name has moved in this node's own image store.
        uploads::check(view, &grant, &name.with_tag()).map_err(Error::Denied)?;
        Ok(Self { stack: head.stack, name, build_digest: head.build_digest, archive })
    }

    /// Stores the image on `node`, which is the one with `images`.
    pub async fn load(self, images: &dyn OwnImages, node: NodeId) -> Result<Pushed, Error> {
        let archive = self.archive.map_ok(|part| part.data.into()).map_err(io::Error::other).boxed();
        let loaded = images.load(&self.name.with_tag(), archive).await;
        let Loaded { digest, platform } = loaded.map_err(Error::Precondition)?;

        check_word("the image's architecture", &platform.architecture)?;
        check_word("the image's os", &platform.os)?;
        let reference = ImageReference { digest: Some(digest), ..self.name };
        Ok(Pushed {
            reference,
            platform,
            node,
            build_digest: self.build_digest,
            owners: Owners::Including(self.stack),
        })
    }
}

pub(super) fn check_word(field: &str, word: &str) -> Result<(), Error> {
    if word.len() > MAX_WORD_BYTES {
        let reason = format!("it has more than {MAX_WORD_BYTES} bytes");
        return Err(Error::Refused { field: field.into(), reason });
    }
    Ok(())
}
