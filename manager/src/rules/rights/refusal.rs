//! The two sentences with which a token is refused.

use proto::model::{AccessRole, Grant};

pub(crate) fn needs_role(what: &str, role: AccessRole, grant: &Grant) -> String {
    format!("{what} needs the role {}, and this token has the role {}", role.name(), grant.role.name())
}

pub(crate) fn outside_of_stack(what: &str, grant: &Grant) -> String {
    let noun = if grant.stacks.len() > 1 { "stacks" } else { "stack" };
    format!("{what} is outside of {noun} {}, to which this token is limited", grant.stack_list())
}
