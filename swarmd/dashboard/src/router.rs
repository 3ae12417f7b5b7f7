//! Chooses the answer to a request. Only the empty document, the assets, the login and webhooks need no token.
//! A terminal gets its token later, as a message.

use std::net::SocketAddr;

use http::header::{AUTHORIZATION, HOST, ORIGIN};
use http::{HeaderMap, HeaderValue, Request};
use maud::Markup;
use proto::account::{LogInRequest, LogOutRequest};
use tonic::body::Body;
use tonic::{Code, Status};

use crate::actions::Form;
use crate::address::Address;
use crate::api::Api;
use crate::pages;
use crate::response::{self, Response, TEXT};
use crate::visit::Visit;
use crate::{Site, actions, assets, layout, log_stream, login, terminal, webhook};

pub async fn answer(site: Site, remote: SocketAddr, request: Request<Body>) -> Response {
    let (request, body) = request.into_parts();
    let (token, origin) = (request.headers.get(AUTHORIZATION).cloned(), foreign_origin(&request.headers));
    let is_visitor = token.is_none() && origin.is_none();

    let api = Api::new(site.api.clone(), remote, token, origin);
    let visitor = Api::of_visitor(site.api, remote);
    let (area, address) = Address::parse(&request.uri);
    let text = |text: String| response::ok(TEXT, text);
    let answered = match (request.method.as_str(), &*area) {
        ("GET" | "HEAD", "assets") => assets::find(&address.segments()),
        ("GET", "view") if is_visitor => Err(Status::unauthenticated("")),
        ("GET", "view") => view(api, address).await,
        ("GET", "preview") => Box::pin(pages::preview(&api, &address)).await.map(response::html),
        ("GET", "disk-usage") => pages::disks::usage(&api, &address).await.map(response::html),
        ("GET", "trace") => pages::trace::result(&api, &address).await.map(response::html),
        ("GET", "stream") => log_stream::open(api, address).await,
        ("GET", "download") => log_stream::download(api, address).await,
        ("GET", "terminal") if is_visitor => terminal::accept(&request.headers),
        // The API refuses and records a WebSocket of another origin.
        ("GET", "terminal") => {
            api.user().await.and(Err(Status::invalid_argument("send the token as a message")))
        }
        ("GET" | "HEAD", _) => {
            let others = (site.other_origins)().join(" ");
            Ok(response::with_origins(response::html(layout::document(&others)), &others))
        }
        ("POST", "act") => act(&api, address, body).await.map(text),
        ("POST", "plan") => plan(&api, address, body).await.map(response::html),
        ("POST", "hooks") => Box::pin(webhook::deliver(&visitor, &address, &request.headers, body)).await,
        ("POST", "oidc") if is_visitor => login::sign_in(&visitor, &address, body).await,
        ("POST", "session") => {
            api.accounts().log_in(LogInRequest {}).await.map(|it| text(it.into_inner().secret))
        }
        ("DELETE", "session") => api.accounts().log_out(LogOutRequest {}).await.map(|_| text(String::new())),
        // The API refuses and records a preflight request of another origin.
        _ => api.user().await.and(Err(Status::not_found("there is no such route"))),
    };

    match answered {
        Ok(response) => response,
        Err(error) if area == "view" && error.code() == Code::Unauthenticated => {
            response::failed(&error, response::html(login::page(&visitor).await))
        }
        Err(error) => response::failed(&error, text(error.message().into())),
    }
}

async fn view(api: Api, address: Address) -> Result<Response, Status> {
    let visit = Visit::new(api, address).await?;
    match pages::render(&visit).await {
        Ok(page) => Ok(response::html(layout::app(&visit, &page))),
        Err(error)
            if matches!(error.code(), Code::NotFound | Code::PermissionDenied | Code::InvalidArgument) =>
        {
            Ok(response::failed(&error, response::html(layout::app(&visit, &pages::error(&error)))))
        }
        Err(error) => Err(error),
    }
}

async fn act(api: &Api, address: Address, body: Body) -> Result<String, Status> {
    let form = Form::read(api, address, body).await?;
    Box::pin(actions::perform(api, &form)).await
}

async fn plan(api: &Api, address: Address, body: Body) -> Result<Markup, Status> {
    let form = Form::read(api, address, body).await?;
    actions::plan(api, &form).await
}

/// The origin of a request that another site has made the browser send.
fn foreign_origin(headers: &HeaderMap) -> Option<HeaderValue> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let is_own = match (text("sec-fetch-site"), text(ORIGIN.as_str())) {
        // The browser's own verdict also holds behind a proxy that changes the host.
        (Some(site), _) => ["same-origin", "none"].contains(&site),
        (None, Some(origin)) => {
            origin.split_once("://").is_some_and(|(_, host)| Some(host) == text(HOST.as_str()))
        }
        (None, None) => true,
    };
    (!is_own).then(|| headers.get(ORIGIN).cloned().unwrap_or(HeaderValue::from_static("unknown")))
}
