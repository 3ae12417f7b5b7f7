//! The steps that each call passes before it reaches its service: access and read consistency.
//!
//! They are a single layer, because axum allocates for each layer in every call.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use raft_store::Store;
use tonic::Status;
use tonic::service::Routes;

use crate::api::access::Guard;
use crate::api::consistency;

pub struct Middleware {
    pub guard: Guard,
    pub store: Store,
}

impl Middleware {
    pub fn wrap(self: &Arc<Self>, routes: Routes) -> Routes {
        let layer = from_fn_with_state(Arc::clone(self), Self::call);
        Routes::from(routes.into_axum_router().layer(layer)).prepare()
    }

    async fn call(State(steps): State<Arc<Self>>, request: Request, next: Next) -> Response {
        let serve = |request| consistency::serve(&steps.store, request, next);
        steps.guard.call(request, serve).await.unwrap_or_else(Status::into_http)
    }
}
