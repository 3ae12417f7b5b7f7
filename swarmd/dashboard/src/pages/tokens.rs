//! Shows admins the tokens, the sessions, and the groups that can sign in through OIDC.

use std::cmp::Reverse;
use std::time::SystemTime;

use maud::{Markup, html};
use proto::account::ListTokensRequest;
use proto::model::{Grant, OidcProvider, Token, TokenKind};
use proto::oidc::GetRequest;
use proto::oidc::providers_client::ProvidersClient;
use proto::stats::Severity;
use swarm_client::MAX_ANSWER_BYTES;

use super::Page;
use crate::actions::{self, token::Revoke};
use crate::api::{Result, model};
use crate::parts::list::{ROWS, paged, search, table};
use crate::parts::{ago, badge, chips, empty, rough_duration, section, text, with_commands};
use crate::visit::Visit;

const HOW_TO_CREATE: &str = "Create a token with `swarmctl token create --role operator --expires 30d NAME`. \
                             A session cannot do that, since the token would outlive it.";

pub async fn page(visit: &Visit) -> Result<Page> {
    let mut accounts = visit.api.accounts().max_decoding_message_size(MAX_ANSWER_BYTES);
    let listed = accounts.list_tokens(ListTokensRequest {}).await?.into_inner().tokens;
    let provider =
        ProvidersClient::new(visit.api.transport()).get(GetRequest {}).await?.into_inner().provider;

    let now = SystemTime::now();
    let mut tokens: Vec<Token> = listed.into_iter().map(model).collect::<Result<_>>()?;
    tokens.retain(|token| token.kind == TokenKind::Api || !token.has_expired(now));
    tokens.retain(|token| visit.searches_for(&format!("{} {}", token.name, token.grant)));
    tokens.sort_by_cached_key(|it| (it.kind != TokenKind::Api, it.name.clone(), Reverse(it.meta.version)));

    let rows = visit.page_of(&tokens, ROWS).map(|token| row(visit, token, now));
    let table = table(["Name", "Role", "Stacks", "Created", "Expires", "Actions"], rows);
    let groups = match provider {
        Some(provider) => groups(visit, &model(provider)?),
        None => empty(
            "No provider",
            "`swarmctl oidc set` lets people sign in with the accounts that they already have.",
        ),
    };

    let body = html! {
        (paged(visit, ROWS, tokens.len() as u32, &table, ("No tokens", "")))
        p.muted { (with_commands(HOW_TO_CREATE)) }
        (section("Sign-in through OIDC", &groups))
    };
    Ok(Page { title: "Tokens".into(), tools: search(visit, "Search tokens"), body })
}

fn row(visit: &Visit, token: &Token, now: SystemTime) -> [Markup; 6] {
    let origin = match (&token.person, token.kind) {
        (Some(person), _) => format!("Signed in as a member of {}", person.groups.join(", ")),
        (None, TokenKind::Api) => "Access token".into(),
        (None, TokenKind::Login) => "Unused link".into(),
        (None, TokenKind::Session) => "Session".into(),
    };
    let expires = match token.expires_at.map(|end| end.duration_since(now)) {
        None => html! { "never" },
        Some(Ok(left)) => html! { "in " (rough_duration(left)) },
        Some(Err(_)) => badge(Severity::Idle, "expired"),
    };

    [
        html! { (text(&token.name)) small { (text(&origin)) } },
        role(&token.grant),
        stacks(&token.grant),
        ago(token.meta.created_at),
        expires,
        actions::row_controls::<Revoke>(visit, token),
    ]
}

fn groups(visit: &Visit, provider: &OidcProvider) -> Markup {
    let matching =
        provider.groups.iter().filter(|(group, grant)| visit.searches_for(&format!("{group} {grant}")));
    let rows =
        Vec::from_iter(matching.map(|(group, grant)| [html! { (text(group)) }, role(grant), stacks(grant)]));

    html! {
        p.muted {
            "People sign in at " code { (text(&provider.issuer)) } ". Give a group a role with "
            code { "swarmctl oidc grant --role viewer GROUP" } "."
        }
        @if !rows.is_empty() { (table(["Group", "Role", "Stacks"], rows)) }
    }
}

fn role(grant: &Grant) -> Markup {
    html! { (grant.role.name()) @if grant.may_exec { small { "may run commands" } } }
}

fn stacks(grant: &Grant) -> Markup {
    html! { @if grant.is_for_whole_swarm() { "all" } @else { (chips(grant.stacks.iter().cloned())) } }
}
