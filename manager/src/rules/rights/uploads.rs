//! Keeps a token's upload from changing a service that the token may not change.
//!
//! A service that names its image without a digest *follows* that name: its next task runs whichever image
//! has the name by then. So moving a name is a change to each of its followers.

use std::sync::Arc;

use proto::model::{AccessRole, Grant, Service};
use raft_store::Tables;

use super::fields::power_over_node;
use super::foreign::followed_name;
use super::refusal::needs_role;

/// `name` is a full name with a tag.
pub(crate) fn followers<'a>(tables: &'a Tables, name: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
    tables.services().iter().filter(move |service| followed_name(&service.spec).as_deref() == Some(name))
}

/// Checks whether a client may give `name` to another image.
pub(crate) fn check(tables: &Tables, grant: &Grant, name: &str) -> Result<(), String> {
    if grant.role == AccessRole::Admin {
        return Ok(());
    }

    for service in followers(tables, name) {
        if !grant.covers(service.spec.annotations.stack()) {
            // The token may not learn the service's name.
            return Err(refusal(name, "a service outside of the stack", grant));
        }
        if power_over_node(tables, &service.spec).is_some() {
            return Err(refusal(name, &format!("the privileged service {}", service.name()), grant));
        }
    }
    Ok(())
}

fn refusal(name: &str, follower: &str, grant: &Grant) -> String {
    let what = format!("{follower} finds its image by the name {name}, so replacing that image");
    let refusal = needs_role(&what, AccessRole::Admin, grant);
    format!("{refusal}: choose another name, or ask an admin to add a digest to that service's image")
}
