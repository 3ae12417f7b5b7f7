//! Renders pages from prepared answers of the manager, and checks their HTML.
//!
//! The stories cover what needs a browser or a manager: scripts, accessibility, and the rights of tokens.

mod administration;
mod delivery;
mod lists;
mod logs;
mod routes;
mod service;
mod site;
mod stack;

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::ready;
use std::sync::{Arc, Mutex};

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use proto::Payload;
use proto::account::{Grant, Role, WhoAmIResponse};
use proto::stats::{Condition, Severity};
use tonic::Status;
use tonic::body::Body;

use crate::{Site, router};

const MARKUP: &str = "<script>alert(1)</script>";
const ESCAPED: &str = "&lt;script&gt;alert(1)&lt;/script&gt;";

/// The answers by the end of their call's path. Any other call gets an empty message.
#[derive(Clone, Default)]
struct Answers {
    prepared: HashMap<&'static str, Result<Bytes, Status>>,
    /// A call that finds nothing the first time.
    missing_once: Arc<Mutex<Option<&'static str>>>,
}

impl Answers {
    fn for_role(role: Role) -> Self {
        Self::for_grant(Grant { role: role.into(), ..Grant::default() })
    }

    fn for_grant(grant: Grant) -> Self {
        let user = WhoAmIResponse { name: "ada".into(), grant: Some(grant), manager_addrs: Vec::new() };
        Self::default().with("WhoAmI", user)
    }

    fn with(mut self, call: &'static str, answer: impl Payload) -> Self {
        self.prepared.insert(call, Ok(answer.into_bytes()));
        self
    }

    fn failing(mut self, call: &'static str, status: Status) -> Self {
        self.prepared.insert(call, Err(status));
        self
    }

    fn missing_once(self, call: &'static str) -> Self {
        Self { missing_once: Arc::new(Mutex::new(Some(call))), ..self }
    }

    /// Requests the page at `address`, as the script of a logged-in browser does.
    async fn view(&self, address: &str) -> Rendered {
        self.logged_in(Request::get(format!("/view{address}"))).await
    }

    async fn logged_in(&self, request: http::request::Builder) -> Rendered {
        self.request(request.header(AUTHORIZATION, "Bearer token")).await
    }

    /// `fields` are the private ones.
    async fn post(&self, address: &str, fields: &'static str) -> Rendered {
        let request = Request::post(address).header(AUTHORIZATION, "Bearer token");
        self.send(request.body(Body::new(Full::<Bytes>::from(fields))).unwrap()).await
    }

    async fn request(&self, request: http::request::Builder) -> Rendered {
        self.send(request.body(Body::empty()).unwrap()).await
    }

    async fn send(&self, request: Request<Body>) -> Rendered {
        let response = router::answer(self.clone().into_site(), ([127, 0, 0, 1], 1).into(), request).await;

        let (head, body) = response.into_parts();
        let html = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
        assert!(!html.contains(MARKUP), "text has become markup: {html}");
        Rendered { status: head.status.as_u16(), headers: head.headers, html }
    }

    fn into_site(self) -> Site {
        let serve =
            move |call: axum::extract::Request| ready(Ok::<_, Infallible>(self.answer(call.uri().path())));
        let api = axum::Router::new().fallback_service(tower::service_fn(serve)).into();
        Site { api, other_origins: Arc::new(|| vec!["https://10.0.0.2:2378".into()]) }
    }

    fn answer(&self, path: &str) -> Response<Body> {
        if self.missing_once.lock().unwrap().take_if(|call| path.ends_with(*call)).is_some() {
            return Status::not_found("it is gone").into_http();
        }

        let prepared = self.prepared.iter().find(|(call, _)| path.ends_with(**call));
        let message = match prepared.map(|(_, answer)| answer.clone()).transpose() {
            Ok(message) => message.unwrap_or_default(),
            Err(status) => return status.into_http(),
        };

        let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from(0))]);
        Response::new(Body::new(Full::<Bytes>::from(frame).with_trailers(ready(Some(Ok(trailers))))))
    }
}

struct Rendered {
    status: u16,
    headers: HeaderMap,
    html: String,
}

impl Rendered {
    #[track_caller]
    fn has(&self, fragment: &str) -> &Self {
        assert!(self.html.contains(fragment), "{fragment} is missing in {}", self.html);
        self
    }

    #[track_caller]
    fn lacks(&self, fragment: &str) -> &Self {
        assert!(!self.html.contains(fragment), "{fragment} is in {}", self.html);
        self
    }

    /// The texts in each row of the page's tables, separated by `|`.
    fn rows(&self) -> Vec<String> {
        let rows = self.html.split("<tr><td").skip(1).map(|rest| rest.split_once("</tr>").unwrap().0);
        rows.map(|row| {
            let texts = row.split('<').map(|tag| tag.split_once('>').unwrap().1.trim());
            Vec::from_iter(texts.filter(|text| !text.is_empty())).join("|")
        })
        .collect()
    }
}

fn condition(severity: Severity, state: &str) -> Condition {
    Condition { severity: severity.into(), state: state.into(), ..Condition::default() }
}
