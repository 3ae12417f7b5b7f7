//! Makes a containerd that the operator runs keep the shims of containers that have ended, and so their exit codes.
//!
//! From version 1.7 on, containerd removes such shims when it starts, except for those with the id of one of its
//! sandboxes. So each container is pinned by an empty sandbox record. The containerd that swarmd launches needs none, which
//! saves two writes to disk for each container: see [`exits`](crate::runtime::exits).

use containerd_api::sandboxes::{Sandbox, SandboxRuntime, StoreCreateRequest, StoreDeleteRequest};
use tonic::{Code, Status};

use crate::Error;
use crate::containerd::{Client, failed};

pub(super) struct Pins {
    pub(super) client: Client,
    /// False for the containerd that swarmd launches.
    pub(super) are_needed: bool,
}

impl Pins {
    pub(super) async fn pin_shim(&self, id: &str) -> Result<(), Error> {
        if !self.are_needed {
            return Ok(());
        }
        let runtime = Some(SandboxRuntime::default());
        let sandbox = Some(Sandbox { sandbox_id: id.to_owned(), runtime });
        let created = self.client.sandboxes().create(StoreCreateRequest { sandbox }).await;
        done(created, Code::AlreadyExists).map_err(failed("keep the container's shim"))
    }

    pub(super) async fn unpin_shim(&self, id: &str) -> Result<(), Error> {
        if !self.are_needed {
            return Ok(());
        }
        let deleted = self.client.sandboxes().delete(StoreDeleteRequest { sandbox_id: id.to_owned() }).await;
        done(deleted, Code::NotFound).map_err(failed("release the container's shim"))
    }
}

/// containerd 1.6 has no sandboxes, and keeps all shims.
fn done<T>(outcome: Result<T, Status>, if_repeated: Code) -> Result<(), Status> {
    match outcome {
        Err(status) if ![if_repeated, Code::Unimplemented].contains(&status.code()) => Err(status),
        _ => Ok(()),
    }
}
