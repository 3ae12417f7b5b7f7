//! Creates a stack from a repository or from a pasted file. The same call first runs dry, for the plan.

mod file;
mod repository;

use maud::{Markup, html};
use proto::stats::Query;

use super::{Dialog, Field, Form};
use crate::address::Address;
use crate::api::{Api, Result};
use crate::parts::{sentence, source};

pub struct Subject {
    /// The names of the secrets that a source can choose from. They are read only for its dialog.
    pub secrets: Vec<String>,
}

#[derive(Clone, Copy)]
pub enum Action {
    Repository,
    File,
}

struct Plan {
    title: String,
    warnings: Vec<String>,
    /// The plan, as `stack diff` prints it.
    changes: String,
}

impl super::Action for Action {
    type Object = Subject;
    const ALL: &[(Self, &str, &str)] =
        &[(Self::Repository, "repository", "New from Git"), (Self::File, "file", "New from a file")];

    fn target(_: &Subject) -> [&str; 2] {
        ["new-stack", "any"]
    }

    fn dialog(self, subject: &Subject, input: &Address) -> Option<Dialog> {
        let name = input.get("name");
        let mut dialog = match self {
            Self::Repository => repository::dialog(&subject.secrets, input),
            Self::File => file::dialog(input),
        };

        dialog.fields.insert(0, Field::text("name", "Name of the stack", name));
        dialog.plan = Some(Address::new(&["plan", "new-stack", input.get("action")]));
        dialog.next = Some(Address::new(&["stacks", name]));
        Some(dialog)
    }
}

impl Action {
    pub(super) async fn plan(self, api: &Api, form: &Form) -> Result<Markup> {
        let name = form.get("name");
        let Plan { title, mut warnings, changes } = match self {
            Self::Repository => repository::plan(api, form).await?,
            Self::File => file::plan(api, form).await?,
        };

        if api
            .summaries()
            .list_stacks(Query { stack: name.into(), ..Query::default() })
            .await?
            .get_ref()
            .total
            > 0
        {
            warnings.insert(0, format!("stack {name} exists already, so this deploy changes it"));
        }
        Ok(html! {
            h3 { (title) }
            @for warning in &warnings { p.callout.warning { (sentence(warning)) } }
            (source::plain(changes.trim_end()))
        })
    }

    pub(super) async fn perform(self, api: &Api, form: &Form) -> Result<String> {
        match self {
            Self::Repository => repository::follow(api, form).await,
            Self::File => file::deploy(api, form).await,
        }
    }
}
