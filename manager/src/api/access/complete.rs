//! Completes a request that names no stack, if its token is limited to stacks. The result is checked like
//! any other request.
//!
//! A list then covers the token's stacks, and a new object joins the stack with whose name its own begins.

use prost::bytes::Bytes;
use proto::model::{Grant, STACK_LABEL};
use proto::stats::history_request::Subject;
use proto::{Payload, account, backup, operation, standby, stats, volume, wire};

/// Returns `None` for a malformed request.
pub(super) type Completer = fn(Bytes, &Grant) -> Option<Bytes>;

pub(super) trait Complete: Payload {
    fn complete(&mut self, grant: &Grant);
}

pub(super) fn encoded<R: Complete>(request: Bytes, grant: &Grant) -> Option<Bytes> {
    let mut request = R::from_bytes(request).ok()?;
    request.complete(grant);
    Some(request.into_bytes())
}

fn select_stacks(stack: &mut String, more_stacks: &mut Vec<String>, grant: &Grant) {
    if stack.is_empty() {
        let grant = account::Grant::from(grant);
        *stack = grant.stack;
        *more_stacks = grant.more_stacks;
    }
}

fn join_stack(object: &mut wire::Annotations, grant: &Grant) {
    let prefixes = grant.stacks.iter().filter(|stack| object.name.starts_with(&format!("{stack}_")));
    if let Some(stack) = prefixes.max_by_key(|stack| stack.len()) {
        object.labels.entry(STACK_LABEL.into()).or_insert_with(|| stack.clone());
    }
}

impl Complete for stats::Query {
    fn complete(&mut self, grant: &Grant) {
        select_stacks(&mut self.stack, &mut self.more_stacks, grant);
    }
}

impl Complete for wire::SubscribeLogsRequest {
    fn complete(&mut self, grant: &Grant) {
        if let Some(requests) = self.selector.as_mut().and_then(|selector| selector.access_log.as_mut()) {
            select_stacks(&mut requests.stack, &mut requests.more_stacks, grant);
        }
        if let Some(kept) = self.selector.as_mut().and_then(|selector| selector.kept.as_mut()) {
            select_stacks(&mut kept.stack, &mut kept.more_stacks, grant);
        }
    }
}

impl Complete for volume::ListRequest {
    fn complete(&mut self, grant: &Grant) {
        select_stacks(&mut self.stack, &mut self.more_stacks, grant);
    }
}

impl Complete for operation::ListRequest {
    fn complete(&mut self, grant: &Grant) {
        select_stacks(&mut self.stack, &mut self.more_stacks, grant);
    }
}

impl Complete for standby::ListRequest {
    fn complete(&mut self, grant: &Grant) {
        select_stacks(&mut self.stack, &mut self.more_stacks, grant);
    }
}

impl Complete for backup::ListRequest {
    fn complete(&mut self, grant: &Grant) {
        select_stacks(&mut self.stack, &mut self.more_stacks, grant);
    }
}

impl Complete for stats::HistoryRequest {
    fn complete(&mut self, grant: &Grant) {
        if let Some(Subject::Stack(stack)) = &mut self.subject {
            select_stacks(stack, &mut self.more_stacks, grant);
        }
    }
}

macro_rules! creations {
    ($($request:ident),+) => {$(
        impl Complete for wire::$request {
            fn complete(&mut self, grant: &Grant) {
                if let Some(object) = self.spec.as_mut().and_then(|spec| spec.annotations.as_mut()) {
                    join_stack(object, grant);
                }
            }
        }
    )+};
}

creations!(CreateServiceRequest, CreateNetworkRequest, CreateSecretRequest, CreateConfigRequest);
