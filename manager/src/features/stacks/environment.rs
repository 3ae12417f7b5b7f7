//! Changes environment variables of a deployed stack, in an [edit](super::edit).

mod variables;

use proto::stack::{RolloutResponse, SetEnvironmentRequest};
use raft_store::Transaction;

use super::edit::{self, Edit};
use crate::error::Error;

pub fn set_environment(
    tx: &mut Transaction,
    request: &SetEnvironmentRequest,
) -> Result<RolloutResponse, Error> {
    let edit = Edit {
        description: variables::describe(request),
        is_atomic: false,
        other_way: "swarmctl service update --env-add",
    };
    edit::begin(tx, &request.name, edit, |spec| variables::apply(spec, request))
}
