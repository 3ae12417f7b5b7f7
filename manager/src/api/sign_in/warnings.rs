//! Warns about changes to the provider that are valid, but probably not what the admin means.

use proto::model::{Grant, OidcProvider};
use raft_store::Tables;

pub(super) fn of_dropped(before: &OidcProvider, after: &OidcProvider) -> Vec<String> {
    let lists = [
        ("--dashboard-url", &before.dashboard_urls, &after.dashboard_urls),
        ("--scope", &before.scopes, &after.scopes),
    ];

    let mut warnings = Vec::new();
    for (flag, before, after) in lists {
        for dropped in before.iter().filter(|value| !after.contains(value)) {
            warnings.push(format!(
                "{dropped} was removed, since {flag} replaces the list: repeat the flag to keep it"
            ));
        }
    }
    warnings
}

pub(super) fn of_grant(tables: &Tables, group: &str, grant: &Grant) -> Vec<String> {
    let unknown = grant.stacks.iter().filter(|stack| !has_stack(tables, stack));
    let mut warnings =
        Vec::from_iter(unknown.map(|stack| format!("there is no stack {stack} yet: check the name")));

    // An LDAP name such as `cn=ops,dc=example` is one group.
    if group.contains(',') && !group.contains('=') {
        warnings.push(format!(
            "{group:?} counts as one group: for several, revoke it and grant each one its role"
        ));
    }
    warnings
}

/// A stack from Docker's client exists only in the labels of its services.
fn has_stack(tables: &Tables, name: &str) -> bool {
    tables.stacks().by_name(name).is_some()
        || tables.services().iter().any(|service| service.spec.annotations.stack() == Some(name))
}
