//! Gives the images of an archive their names.

use std::collections::HashMap;

use tokio::io::AsyncRead;

use super::archive::{self, StoredImage};
use super::{Requester, Shared, Store, labels};
use crate::Error;
use crate::image::name::Name;

/// An image that was in an archive.
pub(crate) struct Loaded {
    pub id: String,
    /// Its full names; there may be none.
    pub names: Vec<String>,
}

impl Store {
    /// Tasks find images only by name, so those without one are left out.
    pub(crate) async fn load(
        &self,
        archive: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<Vec<Loaded>, Error> {
        let mut images = self.load_for(Requester::Swarm, archive).await?;
        images.retain(|image| !image.names.is_empty());
        match images.is_empty() {
            true => Err(Error::Archive { reason: "no image in it has a name; save it by name".to_owned() }),
            false => Ok(images),
        }
    }

    pub(crate) async fn load_for_user(
        &self,
        archive: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<Vec<Loaded>, Error> {
        match self.load_for(Requester::User, archive).await? {
            images if images.is_empty() => Err(Error::Archive { reason: "it has no image".to_owned() }),
            images => Ok(images),
        }
    }

    /// Gives the only image of an archive no other name than `name` with its digest. Returns the digest.
    pub(crate) async fn load_as(
        &self,
        name: &str,
        archive: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<String, Error> {
        let shared = &self.shared;
        let lease = self.leases.take(&shared.client).await?;
        let loaded = match archive::load(lease.client(), &shared.snapshotter, &shared.scratch, archive).await
        {
            Ok(images) => shared.name_only_image(images, name).await,
            Err(error) => Err(error),
        };
        lease.release().await;
        loaded
    }

    /// Saves any archive as a plain file without a name, within the limits of a load.
    pub(crate) async fn receive(
        &self,
        archive: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<std::fs::File, Error> {
        archive::spool(&self.shared.scratch, archive).await
    }

    async fn load_for(
        &self,
        requester: Requester,
        archive: Box<dyn AsyncRead + Send + Unpin>,
    ) -> Result<Vec<Loaded>, Error> {
        let shared = &self.shared;
        let lease = self.leases.take(&shared.client).await?;
        let loaded = match archive::load(lease.client(), &shared.snapshotter, &shared.scratch, archive).await
        {
            Ok(images) => shared.name_all(images, requester).await,
            Err(error) => Err(error),
        };
        lease.release().await;
        loaded
    }
}

impl Shared {
    async fn name_only_image(&self, mut images: Vec<StoredImage>, name: &str) -> Result<String, Error> {
        // An OCI layout has an entry for each name of an image.
        images.dedup_by(|a, b| a.target.digest == b.target.digest);
        let [StoredImage { target, .. }] = &images[..] else {
            return Err(Error::Archive { reason: format!("it has {} images instead of one", images.len()) });
        };

        let name = Name::parse(&format!("{name}@{}", target.digest))?;
        let labels = labels::of_swarm(labels::new(&name, true), &self.names_of(&target.digest).await?);
        self.write_name(name.full(), target.clone(), labels).await?;
        Ok(target.digest.clone())
    }

    async fn name_all(&self, images: Vec<StoredImage>, requester: Requester) -> Result<Vec<Loaded>, Error> {
        let mut loaded = Vec::new();
        for StoredImage { names, target } in images {
            let id = target.digest.clone();
            for name in &names {
                self.set_name(name.clone(), target.clone(), HashMap::new(), requester).await?;
            }
            if names.is_empty() && requester == Requester::User && self.names_of(&id).await?.is_empty() {
                self.write_name(Name::of_id(&id), target, HashMap::new()).await?;
            }
            loaded.push(Loaded { id, names });
        }
        Ok(loaded)
    }
}
