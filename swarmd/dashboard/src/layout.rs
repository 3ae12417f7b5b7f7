//! The frame around the pages: the document and the navigation.

use maud::{DOCTYPE, Markup, html};
use proto::model::AccessRole;

use crate::assets;
use crate::pages::Page;
use crate::parts::{expander, icon, text};
use crate::visit::Visit;

/// Path, title, and the outline of the icon.
type Section = (&'static str, &'static str, &'static str);

#[rustfmt::skip]
const GROUPS: [(&str, &[Section]); 4] = [
    ("", &[
        ("", "Overview", "M2 10h4l2-6 4 12 2-6h4"),
        ("logs", "Logs", "M3 5h14M3 10h9M3 15h12"),
        ("events", "Events", "M11 2L4 11h5v7l7-9h-5z"),
    ]),
    ("Applications", &[
        ("stacks", "Stacks", "M10 3l7 3.5-7 3.5-7-3.5zM3 10l7 3.5 7-3.5M3 13.5l7 3.5 7-3.5"),
        ("services", "Services", "M10 2.5l6.5 3.5v8L10 17.5 3.5 14V6zM3.5 6L10 9.5 16.5 6M10 9.5v8"),
        ("routes", "Routes", "M2 10h6l4-5h6M8 10l4 5h6M15.5 2.5L18 5l-2.5 2.5M15.5 12.5L18 15l-2.5 2.5"),
        ("secrets", "Secrets", "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3M10 12v2"),
        ("configs", "Configs", "M4.5 2.5h7l4 4v11h-11zM11.5 2.5v4h4M7.5 10.5h5M7.5 13.5h5"),
        ("images", "Images", "M10 2.5a7.5 7.5 0 1 0 0 15 7.5 7.5 0 0 0 0-15zM10 8a2 2 0 1 0 0 4 2 2 0 0 0 0-4z"),
    ]),
    ("Data", &[
        ("volumes", "Volumes", "M4 5c0-3 12-3 12 0s-12 3-12 0v10c0 3 12 3 12 0V5M4 10c0 3 12 3 12 0"),
        ("backups", "Backups", "M2.5 4h15v4h-15zM4 8v8.5h12V8M8 11.5h4"),
        ("operations", "Operations", "M3 6.5h13M13 3.5l3 3-3 3M17 13.5H4M7 10.5l-3 3 3 3"),
    ]),
    ("Swarm", &[
        ("nodes", "Nodes", "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.5M6 14h.5"),
        ("disks", "Disk space", "M2.5 11L5 4h10l2.5 7v5h-15zM2.5 11h15M14 13.5h.5"),
        ("networks", "Networks", "M8 3h4v4H8zM2 13h4v4H2zM14 13h4v4h-4zM10 7v3M4 13v-3h12v3"),
        ("tokens", "Tokens", "M6.5 10a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7zM9 11l7.5-7.5M14 6l2.5 2.5"),
        ("audit", "Audit log", "M10 2.5l6 2V10c0 3.5-2.5 6-6 7.5C6.5 16 4 13.5 4 10V4.5zM7.5 10l2 2 3-4"),
    ]),
];

/// The same for every address. `other_origins` are separated by spaces.
pub fn document(other_origins: &str) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" data-other-origins=(other_origins) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "swarmd" }
                link rel="icon" href="/assets/icon.svg";
                @for name in assets::stylesheets() { link rel="stylesheet" href={ "/assets/" (name) }; }
                script type="module" src="/assets/app.js" {}
            }
            body {
                div #connection role="alert" {}
                div #app {
                    main.centered {
                        h1.loading { "Loading the swarm" }
                        noscript { "The dashboard needs JavaScript." }
                    }
                }
                div #notice role="status" {}
            }
        }
    }
}

pub fn app(visit: &Visit, page: &Page) -> Markup {
    let grant = &visit.user.grant;
    html! {
        header.sidebar {
            a.skip href="#main" { "Skip to the content" }
            (brand())
            (navigation(visit))
            (expander("More"))
            div.account {
                p { strong { (text(&visit.user.name)) } small { (grant.role.name()) @if !grant.is_for_whole_swarm() { " of " (grant.stack_list()) } } }
                button.plain data-command="theme" aria-label="Switch between light and dark" title="Light or dark" {
                    (icon("M16.5 11.5A7 7 0 1 1 8.5 3a6 6 0 0 0 8 8.5z"))
                }
                button.plain data-command="log-out" aria-label="Log out" title="Log out" { (icon("M8 3H4v14h4M8 10h9M14 7l3 3-3 3")) }
            }
        }
        main #main tabindex="-1" data-key=(visit.address.segments().join("/")) {
            div.heading { h1 { (text(&page.title)) } (page.tools) }
            (page.body)
        }
    }
}

fn navigation(visit: &Visit) -> Markup {
    let current = match visit.address.segments()[..] {
        [] => "",
        ["tasks", ..] => "services",
        [first, ..] => first,
    };
    let is_allowed = |path: &str| match path {
        "nodes" | "disks" => visit.sees_nodes(),
        "tokens" | "audit" => visit.user.grant.role == AccessRole::Admin,
        "secrets" | "configs" => visit.is_operator(),
        _ => true,
    };

    html! {
        nav aria-label="Sections" {
            @for (group, sections) in GROUPS {
                @if !group.is_empty() { small { (group) } }
                @for (path, title, outline) in sections.iter().filter(|(path, ..)| is_allowed(path)) {
                    a href={ "/" (path) } aria-current=[(*path == current).then_some("page")] { (icon(outline)) (title) }
                }
            }
        }
    }
}

pub fn brand() -> Markup {
    html! { a.brand href="/" { img src="/assets/icon.svg" alt="" width="26" height="26"; "swarmd" } }
}
