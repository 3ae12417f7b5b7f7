//! Reads a target's URL, and sends a message in the form that its kind needs.

use std::time::Duration;

use proto::model::NotifyTarget;
use proto::notify::{Notification, TargetKind};
use proto::printable::abridged_to;
use reqwest::Url;

use super::mail::{self, MailServer};
use super::message::Message;
use super::{chat, webhook};

const MAX_URL_BYTES: usize = 2048;
const MAX_ERROR_BYTES: usize = 400;

const DISCORD_DOMAINS: [&str; 2] = ["discord.com", "discordapp.com"];
/// The domains of workflows, and of the older connectors.
const TEAMS_DOMAINS: [&str; 4] =
    ["powerplatform.com", "powerautomate.com", "logic.azure.com", "webhook.office.com"];
const MATTERMOST_ID_BYTES: usize = 26;

/// No variant repeats a part of the URL.
#[derive(Debug, thiserror::Error)]
pub enum InvalidUrl {
    #[error("it is longer than {MAX_URL_BYTES} bytes")]
    TooLong,
    #[error("it contains a space, a control character or #: percent-encode these, such as # as %23")]
    Unencoded,
    #[error("{0}: a URL such as https://HOST/PATH or smtp://HOST?from=ADDRESS&to=ADDRESS is needed")]
    Malformed(String),
    #[error(
        "it must begin with smtp:// or smtps:// for mail, and with https:// or http:// for the other types"
    )]
    Scheme,
    #[error("it must end with the topic, as in https://HOST/TOPIC")]
    NoTopic,
    #[error("it must end with /message and the application's token, as in https://HOST/message?token=TOKEN")]
    NoGotifyToken,
    #[error(transparent)]
    Mail(#[from] mail::InvalidUrl),
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the URL is not valid: {0}")]
    Url(#[from] InvalidUrl),
    #[error(transparent)]
    Webhook(#[from] webhook::Error),
    #[error(transparent)]
    Mail(#[from] mail::Error),
}

impl Error {
    /// The pause that the receiver has asked for.
    pub const fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Webhook(webhook::Error::Refused { retry_after, .. }) => *retry_after,
            _ => None,
        }
    }

    /// Returns whether some recipients have the message, so that it must not be sent again.
    pub const fn is_partial(&self) -> bool {
        matches!(self, Self::Mail(mail::Error::SomeRefused(_)))
    }

    /// A mail server chooses the length of its refusal.
    pub fn abridged(&self) -> String {
        abridged_to(&self.to_string(), MAX_ERROR_BYTES).into()
    }
}

/// Checks the URL of a new target, and infers its kind unless that is given.
pub fn check(url: &str, kind: Option<TargetKind>) -> Result<TargetKind, InvalidUrl> {
    let url = parse(url)?;
    let kind = kind.unwrap_or_else(|| infer_kind(&url));

    match (kind, url.scheme()) {
        (TargetKind::Mail, "smtp" | "smtps") => Ok(MailServer::parse(&url).map(|_| kind)?),
        (TargetKind::Mail, _) => Err(InvalidUrl::Scheme),
        (TargetKind::Ntfy, "http" | "https") if url.path().ends_with('/') => Err(InvalidUrl::NoTopic),
        (TargetKind::Gotify, "http" | "https") if !is_of_gotify(&url) => Err(InvalidUrl::NoGotifyToken),
        (_, "http" | "https") => Ok(kind),
        _ => Err(InvalidUrl::Scheme),
    }
}

/// Returns when the receiver has accepted the message. A heartbeat has no content.
pub async fn send(target: &NotifyTarget, notification: &Notification) -> Result<(), Error> {
    let url = parse(target.url.expose())?;
    let message = Message { target: &target.name, notification };

    match target.kind {
        TargetKind::Json => webhook::post_json(url, &message.for_programs()).await?,
        TargetKind::Slack => webhook::post_json(url, &chat::slack(message)).await?,
        TargetKind::Teams => webhook::post_json(url, &chat::teams(message)).await?,
        TargetKind::Discord => webhook::post_to_discord(url, &chat::discord(message)).await?,
        TargetKind::Mattermost => webhook::post_json(url, &chat::mattermost(message)).await?,
        TargetKind::Gotify => webhook::post_json(url, &chat::gotify(message)).await?,
        TargetKind::Ntfy => webhook::publish_to_ntfy(url, message).await?,
        TargetKind::Heartbeat => webhook::ping(url).await?,
        TargetKind::Mail => MailServer::parse(&url).map_err(InvalidUrl::Mail)?.send(message).await?,
    }
    Ok(())
}

fn parse(url: &str) -> Result<Url, InvalidUrl> {
    if url.len() > MAX_URL_BYTES {
        return Err(InvalidUrl::TooLong);
    }
    if url.contains(|c: char| c.is_whitespace() || c.is_control() || c == '#') {
        return Err(InvalidUrl::Unencoded);
    }
    Url::parse(url).map_err(|error| InvalidUrl::Malformed(error.to_string()))
}

fn infer_kind(url: &Url) -> TargetKind {
    let host = url.host_str().unwrap_or_default();
    let is_in = |domains: &[&str]| domains.iter().any(|it| host == *it || host.ends_with(&format!(".{it}")));

    if url.scheme().starts_with("smtp") {
        TargetKind::Mail
    } else if host.starts_with("ntfy.") {
        TargetKind::Ntfy
    } else if host == "hooks.slack.com" || url.path().ends_with("/slack") {
        TargetKind::Slack
    } else if is_in(&DISCORD_DOMAINS) {
        TargetKind::Discord
    } else if is_in(&TEAMS_DOMAINS) {
        TargetKind::Teams
    } else if is_of_mattermost(url) {
        TargetKind::Mattermost
    } else if is_of_gotify(url) {
        TargetKind::Gotify
    } else {
        TargetKind::Json
    }
}

fn is_of_mattermost(url: &Url) -> bool {
    let id = url.path().rsplit_once("/hooks/").unwrap_or_default().1;
    id.len() == MATTERMOST_ID_BYTES
        && id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

fn is_of_gotify(url: &Url) -> bool {
    url.path().ends_with("/message") && url.query_pairs().any(|(name, _)| name == "token")
}
