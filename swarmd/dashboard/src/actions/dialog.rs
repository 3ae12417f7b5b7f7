//! The dialog that precedes an action: its question, its fields, and the equivalent command.

use maud::{Markup, html};

use crate::address::Address;
use crate::parts::{source, text, with_commands};

#[derive(Default)]
pub struct Dialog {
    pub question: String,
    pub effect: String,
    pub fields: Vec<Field>,
    /// The arguments of `swarmctl`.
    pub command: Vec<String>,
    /// The action stops tasks or deletes something.
    pub is_destructive: bool,
    /// The address of details that the script loads once.
    pub preview: Option<Address>,
    /// The address that answers the form with a plan. The script shows that first, and again after each change.
    pub plan: Option<Address>,
    /// The page to show afterwards, if the action removes the current one.
    pub next: Option<Address>,
}

pub struct Field {
    name: &'static str,
    label: &'static str,
    hint: &'static str,
    control: Control,
    value: String,
    is_required: bool,
    is_narrow: bool,
}

enum Control {
    Text,
    Choice(Vec<String>),
    Hidden,
    Initial,
    Private,
    PrivateLine,
    File,
}

impl Dialog {
    pub(super) fn render(&self, label: &str, target: &Address, page: &Address) -> Markup {
        let parameters = self.fields.iter().map(|field| field.name).chain(["action", "on"]);
        let closed = parameters.fold(page.clone(), |address, name| address.with(name, ""));

        html! {
            dialog.card data-key=(target) aria-labelledby="question" {
                form data-submit="act" data-live action=(target) data-next=[&self.next] {
                    h2 #question { (text(&self.question)) }
                    p.muted { (with_commands(&self.effect)) }
                    @for field in &self.fields { (field.render()) }
                    @if let Some(preview) = &self.preview {
                        div.preview data-key=(preview) data-load=(preview) data-keep tabindex="0" role="region" aria-label="Preview" {
                            p.loading { "Working out the changes" }
                        }
                    }
                    @if let Some(plan) = &self.plan {
                        div.plan data-plan=(plan) data-keep role="status" aria-label="Plan" {}
                    }
                    div { small { "The same on the command line" } pre { "swarmctl " (text(&self.command.join(" "))) } }
                    p.error role="alert" data-keep {}
                    div.tools {
                        @if self.preview.is_some() { (source::values_link(page)) }
                        a.button data-cancel href=(closed) { "Cancel" }
                        @if self.plan.is_some() {
                            button.primary { span.before-plan { "Show the plan" } span.after-plan { "Deploy" } }
                        } @else {
                            button.primary.destructive[self.is_destructive] { (label) }
                        }
                    }
                }
            }
        }
    }
}

impl Field {
    pub fn text(name: &'static str, label: &'static str, value: &str) -> Self {
        Self {
            name,
            label,
            hint: "",
            control: Control::Text,
            value: value.into(),
            is_required: true,
            is_narrow: false,
        }
    }

    /// An empty option is shown as "None".
    pub fn choice(name: &'static str, label: &'static str, options: Vec<String>, value: &str) -> Self {
        Self { control: Control::Choice(options), ..Self::text(name, label, value) }
    }

    /// Ties the request to the state that the dialog has shown.
    pub fn hidden(name: &'static str, value: u64) -> Self {
        Self { control: Control::Hidden, ..Self::text(name, "", &value.to_string()) }
    }

    /// Ties the request to the state in which the dialog was opened. A refresh keeps the value.
    pub fn initial(name: &'static str, value: &str) -> Self {
        Self { control: Control::Initial, ..Self::text(name, "", value) }
    }

    /// Text of any length, which never enters an address.
    pub fn private(name: &'static str, label: &'static str, value: &str) -> Self {
        Self { control: Control::Private, ..Self::text(name, label, value) }
    }

    /// One line that may contain a credential.
    pub fn private_line(name: &'static str, label: &'static str) -> Self {
        Self { control: Control::PrivateLine, ..Self::text(name, label, "") }
    }

    pub fn file(name: &'static str, label: &'static str) -> Self {
        Self { control: Control::File, ..Self::text(name, label, "") }
    }

    #[must_use]
    pub fn optional(self) -> Self {
        Self { is_required: false, ..self }
    }

    /// Two such fields share a row.
    #[must_use]
    pub fn narrow(self) -> Self {
        Self { is_narrow: true, ..self }
    }

    #[must_use]
    pub fn hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }

    fn render(&self) -> Markup {
        let Self { name, label, hint, control, value, is_required, is_narrow } = self;
        // The focus begins where input is missing, so that nobody types a password over a name.
        let is_missing = *is_required && value.is_empty();

        let control = match control {
            Control::Hidden => return html! { input type="hidden" name=(name) value=(value); },
            Control::Initial => return html! { input type="hidden" name=(name) value=(value) data-keep; },
            Control::Text => html! {
                input name=(name) value=(value) required[*is_required] autofocus[is_missing] autocomplete="off" spellcheck="false";
            },
            Control::Choice(options) => html! {
                select name=(name) {
                    @for choice in options {
                        option data-key=(choice) value=(choice) selected[choice == value] { @if choice.is_empty() { "None" } @else { (text(choice)) } }
                    }
                }
            },
            // Browsers drop the first line break of a text area.
            Control::Private => html! {
                textarea name=(name) required[*is_required] autofocus[is_missing] data-private data-keep autocomplete="off" spellcheck="false" { "\n" (value) }
            },
            Control::PrivateLine => html! {
                input name=(name) required[*is_required] data-private data-keep autocomplete="off" autocapitalize="off" spellcheck="false";
            },
            Control::File => html! { input type="file" name=(name) required[*is_required] data-private; },
        };
        html! { label.narrow[*is_narrow] data-key=(name) { (label) (control) @if !hint.is_empty() { small { (with_commands(hint)) } } } }
    }
}
