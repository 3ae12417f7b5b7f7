//! Asks a manager for the version to which the name of an image leads.

use proto::local::ResolveImageRequest;
use proto::model::SwarmImage;
use proto::wire::Platform;

use crate::client::{Client, explain};
use crate::image_name;

/// The number of images whose digests are looked up at a time.
pub const CONCURRENT_LOOKUPS: usize = 8;

#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    /// The name with its digest, if that is known.
    pub image: String,
    pub platforms: Vec<Platform>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    /// The registry refuses access. Waiting does not help.
    #[error("{0}")]
    Denied(String),
    /// The registry does not have the name or the tag.
    #[error("{0}")]
    Unknown(String),
    #[error("{0}")]
    Other(String),
}

/// The login with which the registry is asked.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Login {
    None,
    /// From the user's configuration of Docker.
    Given(String),
    /// From the deployed service. It may have expired, although the image is public.
    Stored(String),
}

impl Login {
    pub fn choose(given: Option<String>, stored: Option<&str>) -> Self {
        match (given, stored) {
            (Some(given), _) => Self::Given(given),
            (None, Some(stored)) => Self::Stored(stored.into()),
            (None, None) => Self::None,
        }
    }

    /// In the form of the API. It is empty for no login.
    pub fn text(&self) -> &str {
        match self {
            Self::None => "",
            Self::Given(login) | Self::Stored(login) => login,
        }
    }
}

pub async fn newest(client: &Client, image: &str, login: &Login) -> Result<Version, Failure> {
    match ask(client, image, login.text()).await {
        Err(Failure::Denied(_)) if matches!(login, Login::Stored(_)) => ask(client, image, "").await,
        outcome => outcome,
    }
}

async fn ask(client: &Client, image: &str, login: &str) -> Result<Version, Failure> {
    let request =
        ResolveImageRequest { image: image.into(), registry_auth: login.into(), digest_only: false };
    let answer = match Box::pin(client.node().resolve_image(request)).await {
        Ok(answer) => answer.into_inner(),
        Err(status) if status.metadata().contains_key(SwarmImage::DENIED_BY_REGISTRY) => {
            return Err(Failure::Denied(status.message().into()));
        }
        Err(status) if status.metadata().contains_key(SwarmImage::UNKNOWN_TO_REGISTRY) => {
            return Err(Failure::Unknown(status.message().into()));
        }
        Err(status) => return Err(Failure::Other(format!("{:#}", explain(status)))),
    };

    let image =
        if image.contains('@') { image.into() } else { image_name::with_digest(image, &answer.digest) };
    Ok(Version { image, platforms: answer.platforms })
}
