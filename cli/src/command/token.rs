//! The `token` commands: access tokens for people and CI jobs.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use proto::account::{CreateTokenRequest, ListTokensRequest, ResumeTokenRequest, RevokeTokenRequest};
use proto::model::{AccessRole, Grant, Service, Token, TokenKind};
use serde_json::json;

use crate::client::resolve::Named as _;
use crate::client::{Answer as _, Client, idempotent, resolve};
use crate::output::format::ListFormat;
use crate::output::warning::{note, warn};
use crate::units;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    /// Create an access token, and print it this once
    Create(Create),
    /// List access tokens, and the sessions of the dashboard
    #[command(visible_alias = "list")]
    Ls(ListFormat),
    /// Revoke tokens, and end their streams and sessions
    #[command(visible_alias = "rm")]
    Revoke {
        /// The name or id of a token, the id of a session, or user:NAME for all sessions of a person
        #[arg(required = true, value_name = "TOKEN")]
        tokens: Vec<String>,
    },
    /// Let tokens work again that a restore has suspended
    Resume {
        /// Resume all of them
        #[arg(long, conflicts_with = "tokens")]
        all: bool,
        /// The name or id of a token
        #[arg(required_unless_present = "all", value_name = "TOKEN")]
        tokens: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub struct Rights {
    /// A viewer reads, an operator runs services, and an admin can do everything
    #[arg(long, ignore_case = true, value_parser = role())]
    role: AccessRole,
    /// Limit the role to this stack, which need not exist yet (repeatable)
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    stack: Vec<String>,
    /// Let an operator use "task exec" in its tasks, except those with power over their node
    #[arg(long)]
    allow_exec: bool,
}

impl Rights {
    pub fn into_grant(self) -> Grant {
        Grant { role: self.role, stacks: self.stack.into_iter().collect(), may_exec: self.allow_exec }
    }
}

#[derive(Debug, Args)]
pub struct Create {
    #[command(flatten)]
    rights: Rights,
    /// Lifetime, such as 30d or 12h [default: unlimited]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    expires: Option<Duration>,
    /// The name in the audit log, such as that of a person or a job
    name: Option<String>,
}

pub fn role() -> impl TypedValueParser<Value = AccessRole> {
    let find =
        |word: String| AccessRole::ALL.into_iter().find(|role| role.name().eq_ignore_ascii_case(&word));
    PossibleValuesParser::new(AccessRole::ALL.map(AccessRole::name))
        .map(move |word| find(word).expect("clap has checked it"))
}

impl Command {
    pub async fn run(self, client: &Client) -> Result<()> {
        match self {
            Self::Create(command) => command.run(client).await,
            Self::Ls(format) => print(list(client).await?, &format),
            Self::Revoke { tokens } => {
                let known = list(client).await?;
                resolve::for_each(&tokens, async |wanted| revoke(client, &known, wanted).await).await
            }
            Self::Resume { all, tokens } => {
                let known = list(client).await?;
                let tokens = if all { suspended_names(&known) } else { tokens };
                resolve::for_each(&tokens, async |wanted| resume(client, &known, wanted).await).await
            }
        }
    }
}

impl Create {
    async fn run(self, client: &Client) -> Result<()> {
        let grant = self.rights.into_grant();
        let request = CreateTokenRequest {
            name: self.name.unwrap_or_default(),
            grant: Some((&grant).into()),
            lifetime: self.expires.map(TryInto::try_into).transpose()?,
        };
        let issued = client.accounts().create_token(request).await.answer()?;
        let token = issued.token.unwrap_or_default();

        if token.grant != Some((&grant).into()) {
            client.accounts().revoke_token(RevokeTokenRequest { id: token.id }).await.answer()?;
            bail!("this manager runs a version without --allow-exec and several --stack: upgrade it first");
        }

        try_println!("{}", issued.secret)?;
        note(format_args!("Created token {}. Keep it now: it cannot be shown again.", token.name));
        warn_of_unknown_stacks(client, &grant).await;
        Ok(())
    }
}

/// The token exists by now, so a failed lookup must not fail the command.
async fn warn_of_unknown_stacks(client: &Client, grant: &Grant) {
    if grant.stacks.is_empty() {
        return;
    }
    let Ok(services) = Service::list(client, vec![], vec![]).await else { return };

    for stack in &grant.stacks {
        if !services.iter().any(|service| service.spec.annotations.stack() == Some(stack.as_str())) {
            warn(format_args!("there is no stack {stack} yet: check the name"));
        }
    }
}

async fn list(client: &Client) -> Result<Vec<Token>> {
    Ok(resolve::readable(
        "token",
        client.for_local_reads().accounts().list_tokens(ListTokensRequest {}).await.answer()?.tokens,
    ))
}

fn suspended_names(tokens: &[Token]) -> Vec<String> {
    tokens.iter().filter(|token| token.is_suspended).map(|token| token.name.clone()).collect()
}

/// Tells the user what a restore has done to the credentials of its snapshot.
pub async fn warn_after_restore(client: &Client) {
    note("The join tokens are new, and everybody is signed out of the dashboard.");

    let names = suspended_names(&list(client).await.unwrap_or_default());
    if !names.is_empty() {
        warn(format_args!(
            "these access tokens are suspended: {}. Resume each one that you have not revoked since the snapshot, \
             with \"swarmctl token resume TOKEN...\"",
            names.join(", ")
        ));
    }
}

fn print(mut tokens: Vec<Token>, format: &ListFormat) -> Result<()> {
    let now = SystemTime::now();
    tokens.retain(|token| token.kind == TokenKind::Api || !token.has_expired(now));
    tokens.sort_by_cached_key(|token| (token.name.clone(), token.meta.version));
    let row = |token: &Token| {
        let expires = match token.expires_at {
            Some(_) if token.has_expired(now) => "expired".into(),
            _ if token.is_suspended => "suspended".into(),
            None => "never".into(),
            Some(end) => humantime::format_rfc3339_seconds(end).to_string(),
        };
        let role = [token.grant.role.name(), if token.grant.may_exec { "+exec" } else { "" }].concat();
        json!({
            "ID": token.id.as_str(),
            "Name": token.name,
            "Kind": token.kind_name(),
            "Role": role,
            "Stack": token.grant.stack_list(),
            "Created": units::ago(token.meta.created_at, now),
            "Expires": expires,
            "LastUsed": token.last_used_at.map_or_else(|| "never".into(), |time| units::ago(time, now)),
        })
    };
    let columns = [
        ("ID", "ID"),
        ("NAME", "Name"),
        ("KIND", "Kind"),
        ("ROLE", "Role"),
        ("STACK", "Stack"),
        ("CREATED", "Created"),
        ("EXPIRES", "Expires"),
        ("LAST USED", "LastUsed"),
    ];
    format.print(&columns, &Vec::from_iter(tokens.iter().map(row)))
}

async fn revoke(client: &Client, known: &[Token], wanted: &str) -> Result<()> {
    if let Some(name) = wanted.strip_prefix("user:") {
        return end_sessions(client, known, name).await;
    }
    remove(client, &find(known, wanted).await?).await
}

async fn resume(client: &Client, known: &[Token], wanted: &str) -> Result<()> {
    let id = find(known, wanted).await?.id.to_string();
    client.accounts().resume_token(ResumeTokenRequest { id }).await.answer().map(drop)
}

async fn find(known: &[Token], wanted: &str) -> Result<Token> {
    let select = |names: Vec<String>, prefixes: Vec<String>| {
        let matches = |token: &&Token| {
            (token.kind == TokenKind::Api && names.contains(&token.name))
                || prefixes.iter().any(|prefix| token.id.as_str().starts_with(prefix))
        };
        std::future::ready(Ok(Vec::from_iter(known.iter().filter(matches).cloned())))
    };
    let token = resolve::find_with("token", wanted, |token: &Token| token.id.as_str(), select).await?;
    token.with_context(|| format!("no such token: {wanted}; see \"swarmctl token ls\""))
}

async fn end_sessions(client: &Client, known: &[Token], name: &str) -> Result<()> {
    let sessions = Vec::from_iter(known.iter().filter(|token| token.person.is_some() && token.name == name));
    ensure!(!sessions.is_empty(), "user {name} has no session; see \"swarmctl token ls\"");

    for session in sessions {
        remove(client, session).await?;
    }
    Ok(())
}

async fn remove(client: &Client, token: &Token) -> Result<()> {
    idempotent::remove(RevokeTokenRequest { id: token.id.to_string() }, async |request| {
        client.accounts().revoke_token(request).await
    })
    .await
}
