//! The scripts, styles and the icon, which are part of the binary.

use crate::api::{Result, missing};
use crate::response::{self, Response};

macro_rules! assets {
    ($($content_type:literal: $($name:literal),+;)+) => {
        &[$($(($name, $content_type, include_str!(concat!("../assets/", $name)))),+),+]
    };
}

const ASSETS: &[(&str, &str, &str)] = assets! {
    "text/javascript; charset=utf-8": "app.js", "console.js", "controls.js", "dom.js", "forms.js", "keyboard.js", "logs.js",
        "oidc.js", "plan.js", "regions.js", "session.js", "view.js";
    "text/css; charset=utf-8": "base.css", "layout.css", "parts.css", "source.css", "logs.css", "network.css", "console.css";
    "image/svg+xml": "icon.svg";
};

pub fn find(path: &[&str]) -> Result<Response> {
    let (_, content_type, text) =
        ASSETS.iter().find(|(name, ..)| [*name] == path).ok_or_else(|| missing("asset", &path.join("/")))?;
    Ok(response::ok(content_type, *text))
}

pub fn stylesheets() -> impl Iterator<Item = &'static str> {
    ASSETS.iter().map(|(name, ..)| *name).filter(|name| name.ends_with(".css"))
}
