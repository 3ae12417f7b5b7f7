//! Tables, with their search field and their pages.

use maud::{Markup, html};

use super::{empty, number};
use crate::visit::Visit;

pub const ROWS: u32 = 50;

pub fn search(visit: &Visit, label: &str) -> Markup {
    html! {
        form.tools role="search" data-live {
            input type="search" name="q" value=(visit.address.get("q")) aria-label=(label) placeholder=(label) maxlength="200" autocomplete="off";
        }
    }
}

/// On a narrow screen, each row becomes a card in which the cells have their titles.
pub fn table<const N: usize>(titles: [&str; N], rows: impl IntoIterator<Item = [Markup; N]>) -> Markup {
    html! {
        div.card.table data-key="table" {
            table {
                thead { tr { @for title in titles { th scope="col" { (title) } } } }
                tbody {
                    @for row in rows {
                        tr { @for (title, cell) in titles.iter().zip(row) { td data-title=(title) { (cell) } } }
                    }
                }
            }
        }
    }
}

/// Shows one page of a list with links to the others, or says why the list is empty.
pub fn paged(
    visit: &Visit,
    size: u32,
    total: u32,
    content: &Markup,
    (nothing, advice): (&str, &str),
) -> Markup {
    let (page, last) = (visit.page(), total.div_ceil(size));
    let to = |page: u32| visit.address.with("page", &page.to_string());
    html! {
        @if total > 0 {
            (content)
        } @else if visit.address.get("q").is_empty() {
            (empty(nothing, advice))
        } @else {
            (empty("Nothing matches your search", "Try a shorter text."))
        }
        @if last > 1 || page > 1 {
            nav.pager aria-label="Pages" {
                span.muted { "Page " (page) " of " (last) " · " (number(total.into())) " in all" }
                @if page > 1 { a.button rel="prev" href=(to(last.min(page - 1))) { "Previous" } }
                @if page < last { a.button rel="next" data-key="next" href=(to(page + 1)) { "Next" } }
            }
        }
    }
}
