//! The names that each kind of object may have.

/// The longest label in DNS (RFC 1035, section 2.3.4).
const MAX_LABEL_LENGTH: usize = 63;

/// A name consists of ASCII letters and digits, with `marks` between them.
#[derive(Clone, Copy, Debug)]
pub struct NameRule {
    pub marks: &'static str,
    pub max_length: usize,
}

impl NameRule {
    /// Services are looked up by name in DNS, so their names follow the rules of DNS labels.
    pub const SERVICE: Self = Self { marks: "-_", max_length: MAX_LABEL_LENGTH };
    /// Secrets and configs have Docker's limit.
    pub const DATA: Self = Self { marks: "-_.", max_length: 64 };
    /// The rule for networks, aliases and all other names.
    pub const OBJECT: Self = Self { marks: "-_.", max_length: MAX_LABEL_LENGTH };

    pub fn allows(self, c: char) -> bool {
        c.is_ascii_alphanumeric() || self.marks.contains(c)
    }

    /// The error says what is allowed.
    pub fn check(self, name: &str) -> Result<(), String> {
        if name.is_empty() {
            return Err("a name is needed".into());
        }
        if name.len() > self.max_length {
            return Err(format!("at most {} characters are allowed", self.max_length));
        }
        if name.chars().all(|c| self.allows(c)) && name.trim_matches(|c| self.marks.contains(c)) == name {
            return Ok(());
        }
        let marks = Vec::from_iter(self.marks.chars().map(String::from));
        Err(format!("only letters, digits and, between them, {} are allowed", marks.join(" ")))
    }
}
