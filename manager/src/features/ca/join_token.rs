//! Join tokens: made for the swarm's root certificate, and compared with what a new node shows.

use identity::{JoinToken, RootDigest};
use proto::model::{Cluster, Role, Sensitive};

use crate::error::Error;

/// Makes a new token for nodes that join a swarm with this root certificate.
pub fn generate(root: RootDigest) -> Result<Sensitive<String>, Error> {
    let token = JoinToken::generate(root).map_err(|error| Error::Internal(error.to_string()))?;
    Ok(Sensitive::new(token.to_string()))
}

/// The role that the token is for. Both tokens are always compared, and in constant time.
pub fn role_of(cluster: &Cluster, token: &str) -> Result<Role, Error> {
    let tokens = &cluster.root_ca.join_tokens;
    let matches = |known: &Sensitive<String>| {
        known.expose().parse::<JoinToken>().is_ok_and(|known| known.matches_text(token))
    };
    match (matches(&tokens.worker), matches(&tokens.manager)) {
        (_, true) => Ok(Role::Manager),
        (true, false) => Ok(Role::Worker),
        (false, false) => Err(Error::Denied(
            "the token is neither the worker's nor the manager's of this swarm: `swarmctl swarm join-token` \
             prints the current ones"
                .into(),
        )),
    }
}
