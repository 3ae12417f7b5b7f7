//! Converts the images that the swarm holds.

use super::Error;
use super::scalar::{id, meta_in, meta_out, time_in, time_out};
use crate::image as wire;
use crate::model::{Holder, SwarmImage};

impl TryFrom<wire::SwarmImage> for SwarmImage {
    type Error = Error;

    fn try_from(image: wire::SwarmImage) -> Result<Self, Error> {
        let holder = |(node, holder): (String, wire::Holder)| {
            let since = time_in("holders.lacks_since", holder.lacks_since)?;
            Ok((node.into(), since.map_or(Holder::Has, |since| Holder::Lacks { since })))
        };
        Ok(Self {
            id: id("digest", image.digest)?,
            meta: meta_in(image.meta)?,
            repository: image.repository,
            tags: image.tags,
            stacks: image.stacks.into_iter().collect(),
            readers: image.readers.into_iter().collect(),
            platform: image.platform.unwrap_or_default().into(),
            holders: image.holders.into_iter().map(holder).collect::<Result<_, Error>>()?,
        })
    }
}

impl From<&SwarmImage> for wire::SwarmImage {
    fn from(image: &SwarmImage) -> Self {
        let holder = |holder: &Holder| match *holder {
            Holder::Lacks { since } => wire::Holder { lacks_since: time_out(since) },
            Holder::Has => wire::Holder::default(),
        };
        Self {
            digest: image.id.to_string(),
            meta: meta_out(&image.meta),
            repository: image.repository.clone(),
            tags: image.tags.clone(),
            stacks: image.stacks.iter().cloned().collect(),
            readers: image.readers.iter().cloned().collect(),
            platform: Some((&image.platform).into()),
            holders: image.holders.iter().map(|(node, state)| (node.to_string(), holder(state))).collect(),
        }
    }
}
