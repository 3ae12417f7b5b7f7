//! Names the parts of a problem, alike in `swarmctl status`, metrics and notifications.

use crate::stats::{Condition, Problem, ProblemCode, Severity};

impl Problem {
    pub fn code(&self) -> ProblemCode {
        self.condition.as_ref().map(Condition::code).unwrap_or_default()
    }

    pub fn severity(&self) -> Severity {
        self.condition.as_ref().map(Condition::severity).unwrap_or_default()
    }

    /// A word or two, such as "down".
    pub fn state(&self) -> &str {
        self.condition.as_ref().map_or("", |condition| &condition.state)
    }

    pub fn cause(&self) -> &str {
        self.condition.as_ref().map_or("", |condition| &condition.reason)
    }

    /// The remedy as plain text, with its commands in quotes.
    pub fn remedy(&self) -> String {
        self.condition.as_ref().map(|condition| condition.remedy.replace('`', "\"")).unwrap_or_default()
    }

    /// Such as "node h2: down".
    pub fn headline(&self) -> String {
        format!("{} {}: {}", self.kind, self.name, self.state())
    }

    /// The fields of the problem in JSON.
    pub fn fields(&self) -> [(&'static str, String); 9] {
        [
            ("Code", self.code().name()),
            ("Severity", self.severity().name().into()),
            ("Kind", self.kind.clone()),
            ("ID", self.id.clone()),
            ("Name", self.name.clone()),
            ("Stack", self.stack.clone()),
            ("State", self.state().into()),
            ("Cause", self.cause().into()),
            ("Remedy", self.remedy()),
        ]
    }
}

impl ProblemCode {
    /// Such as `node_down`.
    pub fn name(self) -> String {
        self.as_str_name().trim_start_matches("PROBLEM_CODE_").to_lowercase()
    }
}

impl Severity {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Healthy => "healthy",
            Self::Changing => "changing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}
