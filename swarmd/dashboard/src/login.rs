//! The login page, and the two steps of a sign-in through OIDC, which the managers carry out.

use std::collections::HashMap;
use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use maud::{Markup, html};
use proto::oidc::sign_in_client::SignInClient;
use proto::oidc::{BeginRequest, FinishRequest, GetOfferRequest};
use serde_json::json;
use tonic::Status;
use tonic::body::Body;

use crate::address::Address;
use crate::api::{Api, Result};
use crate::layout::brand;
use crate::parts::text;
use crate::response::{self, Response, TEXT};

const MAX_BODY_BYTES: usize = 16 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The form for tokens appears whatever becomes of the provider.
pub async fn page(visitor: &Api) -> Markup {
    let offer = SignInClient::new(visitor.transport()).get_offer(GetOfferRequest {}).await;
    let provider = offer.map(|offer| offer.into_inner().provider).unwrap_or_default();

    html! {
        main.centered data-key="login" {
            div.card.login {
                (brand())
                h1 { "Log in" }
                @if !provider.is_empty() {
                    form data-submit="sign-in" data-key="provider" {
                        button.primary { "Sign in with " (text(&provider)) }
                        p.error role="alert" data-keep {}
                    }
                    p.divider { "or" }
                }
                form data-submit="log-in" {
                    p { "Run " code { "swarmctl dashboard" } " and open the link that it prints, or paste an access token." }
                    label { "Access token" input type="password" name="token" required autocomplete="current-password" placeholder="SWMAPI-1-…"; }
                    p.error role="alert" data-keep {}
                    button.primary[provider.is_empty()] { "Log in" }
                }
            }
        }
    }
}

pub async fn sign_in(visitor: &Api, address: &Address, body: Body) -> Result<Response> {
    let mut fields = read_fields(body).await?;
    let mut field = |name: &str| fields.remove(name).unwrap_or_default();
    let mut client = SignInClient::new(visitor.transport());

    match address.segments()[..] {
        ["begin"] => {
            let begun = client.begin(BeginRequest { origin: field("origin") }).await?.into_inner();
            let answer = json!({ "url": begun.url, "verifier": begun.verifier });
            Ok(response::ok("application/json", answer.to_string()))
        }
        ["finish"] => {
            let request = FinishRequest {
                origin: field("origin"),
                verifier: field("verifier"),
                callback_query: field("query"),
            };
            Ok(response::ok(TEXT, client.finish(request).await?.into_inner().secret))
        }
        _ => Err(Status::not_found("there is no such route")),
    }
}

async fn read_fields(body: Body) -> Result<HashMap<String, String>> {
    match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect()).await {
        Ok(Ok(body)) => Ok(form_urlencoded::parse(&body.to_bytes()).into_owned().collect()),
        _ => Err(Status::invalid_argument("the request is incomplete, or has more than 16 KiB")),
    }
}
