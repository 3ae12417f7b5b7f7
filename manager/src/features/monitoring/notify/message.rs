//! Writes a notification as text or JSON.
//!
//! Invariant: names and causes, which users choose, add no line and no markup to a message.

use proto::model::id;
use proto::notify::{Notice, Notification};
use proto::printable::{abridged_to, line};
use proto::stats::{Problem, Severity};
use serde_json::{Value, json};

const MAX_TITLE_BYTES: usize = 240;
/// Room for the lines that follow the problems.
const FOOTER_BYTES: usize = 250;

pub fn new_id() -> String {
    id::encode(rand::random())
}

#[derive(Clone, Copy)]
pub struct Message<'a> {
    /// The name of the target, by which people tell their swarms apart.
    pub target: &'a str,
    pub notification: &'a Notification,
}

impl Message<'_> {
    pub fn is_critical(self) -> bool {
        self.notification.begun.iter().any(|problem| problem.severity() == Severity::Critical)
    }

    pub fn title(self) -> String {
        let Notification { begun, ended, notices, total_begun, total_ended, total_notices, .. } =
            self.notification;
        let (first, total) = match (begun.first(), ended.first()) {
            (Some(problem), _) => (problem.headline(), *total_begun),
            (None, Some(problem)) => (format!("Resolved: {}", problem.headline()), *total_ended),
            (None, None) if let Some(notice) = notices.first() => (headline(notice), *total_notices),
            (None, None) => ("Test message".into(), 1),
        };

        let more = if total > 1 { format!(", and {} more", total - 1) } else { String::new() };
        abridged_to(&line(&format!("[{}] {first}{more}", self.target)), MAX_TITLE_BYTES).into()
    }

    /// Describes as many problems as fit.
    pub fn text(self, max_bytes: usize) -> String {
        self.escaped_text(max_bytes, str::to_owned)
    }

    pub fn for_programs(self) -> Value {
        let notification = self.notification;
        let list =
            |problems: &[Problem]| Value::from_iter(problems.iter().map(|it| Value::from_iter(it.fields())));
        let notice =
            |Notice { code, stack, text }: &Notice| json!({ "Code": code, "Stack": stack, "Text": text });
        json!({
            "ID": notification.id,
            "Time": self.time(),
            "Target": self.target,
            "Title": self.title(),
            "Test": notification.is_test,
            "Problems": list(&notification.begun),
            "Resolved": list(&notification.ended),
            "TotalProblems": notification.total_begun,
            "TotalResolved": notification.total_ended,
            "TotalOpen": notification.total_open,
            "Dropped": notification.dropped,
            "Notices": Value::from_iter(notification.notices.iter().map(notice)),
            "TotalNotices": notification.total_notices,
        })
    }

    pub fn escaped_text(self, max_bytes: usize, escape: fn(&str) -> String) -> String {
        let Notification { begun, ended, total_begun, total_ended, total_open, dropped, .. } =
            self.notification;
        if self.notification.is_test {
            return "This is a test. The swarm's problems will arrive here.\n".into();
        }

        let ends = ended.iter().map(|problem| format!("RESOLVED {}\n\n", line(&problem.headline())));
        let notices =
            self.notification.notices.iter().map(|it| format!("NOTICE {}\n\n", line(&headline(it))));
        let mut text = String::new();
        let mut omitted = total_begun + total_ended + self.notification.total_notices;
        for paragraph in
            begun.iter().map(describe).chain(ends).chain(notices).map(|paragraph| escape(&paragraph))
        {
            if text.len() + paragraph.len() + FOOTER_BYTES <= max_bytes {
                text += &paragraph;
                omitted = omitted.saturating_sub(1);
            }
        }

        if omitted > 0 {
            text += &format!("Further changes: {omitted}.\n");
        }
        if *dropped > 0 {
            text += &format!("Earlier messages that could not be delivered: {dropped}.\n");
        }
        text + &format!("Open problems at {}: {total_open}. See \"swarmctl status\".\n", self.time())
    }

    fn time(self) -> String {
        prost_types::Timestamp { nanos: 0, ..self.notification.time.unwrap_or_default() }.to_string()
    }
}

fn headline(notice: &Notice) -> String {
    format!("stack {}: {}", notice.stack, notice.text)
}

fn describe(problem: &Problem) -> String {
    format!(
        "{} {}\nCause: {}\nRemedy: {}\n\n",
        problem.severity().name().to_uppercase(),
        line(&problem.headline()),
        line(problem.cause()),
        line(&problem.remedy())
    )
}
