//! Writes a message in the JSON that each chat or push service documents.
//!
//! Invariant: names and causes, which users choose, become neither markup nor mentions.

use serde_json::{Value, json};

use super::message::Message;

/// Discord takes 2,000 characters, also on its webhooks in Slack's form.
const MAX_DISCORD_BYTES: usize = 1900;
/// Mattermost splits a post at 4,000 characters in its older databases, and Teams takes 28 KB with all the card's JSON.
const MAX_BYTES: usize = 3900;
/// Gotify's app plays a sound from 4 on, and interrupts from 8 on.
const GOTIFY_WARNING: u8 = 5;
const GOTIFY_CRITICAL: u8 = 8;

pub fn slack(message: Message<'_>) -> Value {
    let text = code_block(message, MAX_DISCORD_BYTES, escape_for_slack);
    json!({ "text": text, "unfurl_links": false, "unfurl_media": false })
}

pub fn discord(message: Message<'_>) -> Value {
    json!({ "content": code_block(message, MAX_DISCORD_BYTES, escape), "allowed_mentions": { "parse": [] } })
}

pub fn mattermost(message: Message<'_>) -> Value {
    json!({ "text": code_block(message, MAX_BYTES, escape) })
}

/// An Adaptive Card. Unlike a `TextBlock`, a `TextRun` has no Markdown, but not every client shows its line breaks.
pub fn teams(message: Message<'_>) -> Value {
    let block = |text: &str, weight, spacing| {
        let run = json!({ "type": "TextRun", "text": text, "weight": weight });
        json!({ "type": "RichTextBlock", "spacing": spacing, "inlines": [run] })
    };

    let mut body = vec![block(&message.title(), "Bolder", "None")];
    for paragraph in message.text(MAX_BYTES).split("\n\n") {
        let spacings = std::iter::once("Medium").chain(std::iter::repeat("None"));
        body.extend(paragraph.lines().zip(spacings).map(|(line, spacing)| block(line, "Default", spacing)));
    }

    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": body,
    });
    let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card });
    json!({ "type": "message", "attachments": [attachment] })
}

pub fn gotify(message: Message<'_>) -> Value {
    json!({
        "title": message.title(),
        "message": message.text(MAX_BYTES),
        "priority": if message.is_critical() { GOTIFY_CRITICAL } else { GOTIFY_WARNING },
        "extras": { "client::display": { "contentType": "text/plain" } },
    })
}

fn code_block(message: Message<'_>, max_bytes: usize, escape: fn(&str) -> String) -> String {
    let title = escape(&message.title());
    let text = message.escaped_text(max_bytes.saturating_sub(title.len()), escape);
    format!("```\n{title}\n\n{text}```")
}

/// Keeps a text from ending its code block, and from mentioning anybody.
fn escape(text: &str) -> String {
    text.replace('`', "'").replace('@', "@\u{200b}").replace("<!", "<\u{200b}!")
}

/// Slack makes links even in a code block.
fn escape_for_slack(text: &str) -> String {
    escape(&text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"))
}
