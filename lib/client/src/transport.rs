//! The channels over which clients call a daemon.

use http::{HeaderValue, Request, Response};
use proto::{AUTHORIZATION, BEARER, capabilities};
use tonic::body::Body;
use tonic::service::interceptor::ResponseBody;
use tonic::transport::{Channel, Error};
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

/// A channel to the daemon that [reports the client's capabilities](proto::capabilities::reporting).
pub type Transport = BoxCloneSyncService<Request<Body>, Response<ResponseBody<Body>>, Error>;

pub fn transport(channel: Channel) -> Transport {
    Transport::new(capabilities::reporting(channel))
}

/// Sends an access token with each call.
pub fn with_token(channel: Channel, token: &str) -> Transport {
    // A manager refuses a header without a token.
    let mut header =
        HeaderValue::try_from(format!("{BEARER} {token}")).unwrap_or(HeaderValue::from_static(BEARER));
    header.set_sensitive(true);
    Transport::new(transport(channel).map_request(move |mut request: Request<Body>| {
        request.headers_mut().insert(AUTHORIZATION, header.clone());
        request
    }))
}
