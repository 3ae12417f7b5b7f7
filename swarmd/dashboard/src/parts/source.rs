//! Shows files and their differences, and the switch that reveals the values which may be passwords.

use maud::{Markup, html};
use proto::printable;
use stack_file::{Hunk, Mark, Values};

use super::text;
use crate::address::Address;
use crate::visit::Visit;

const MAX_LINES: usize = 5000;

/// Pages are often on a shared screen, so even an admin has to ask for the values.
pub fn values(visit: &Visit) -> Values {
    if visit.is_operator() { requested_values(&visit.address) } else { Values::Hidden }
}

pub fn requested_values(address: &Address) -> Values {
    if address.get("values") == "shown" { Values::Shown } else { Values::Hidden }
}

pub fn values_switch(visit: &Visit) -> Markup {
    html! { @if visit.is_operator() { (values_link(&visit.address)) } }
}

pub fn values_link(page: &Address) -> Markup {
    let (next, label) = match requested_values(page) {
        Values::Hidden => ("shown", "Show values"),
        Values::Shown => ("", "Hide values"),
    };
    html! { a.button data-key="values" href=(page.with("values", next)) { (label) } }
}

pub fn plain(file: &str) -> Markup {
    listing(file.lines().map(|line| html! { p { (printable::line(line)) } }))
}

pub fn yaml(file: &str) -> Markup {
    listing(file.lines().map(|line| {
        let key = line.split_once(": ").map(|(key, _)| key).or(line.strip_suffix(':'));
        // A line of a script may contain a colon too.
        let key = key.filter(|key| !key.trim_start_matches([' ', '-']).contains(' ')).unwrap_or_default();
        html! { p { b { (key) } (line[key.len()..]) } }
    }))
}

pub fn diff(hunks: &[Hunk]) -> Markup {
    listing(hunks.iter().flat_map(|hunk| {
        let lines = hunk.lines.iter().map(|line| match line.mark {
            Mark::Kept => html! { p { (line) } },
            Mark::Removed => html! { del.critical { (line) } },
            Mark::Added => html! { ins.healthy { (line) } },
        });
        std::iter::once(html! { p.place { (text(&hunk.place)) } }).chain(lines)
    }))
}

fn listing(mut lines: impl Iterator<Item = Markup>) -> Markup {
    html! {
        div.card.source data-key="source" {
            @for line in lines.by_ref().take(MAX_LINES) { (line) }
            @if lines.next().is_some() { p.place { "This is only the beginning. swarmctl prints all lines." } }
        }
    }
}
