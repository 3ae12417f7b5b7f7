//! The processes of a container: the first one, and those that are executed in it later.

/// The first process of a container, or one that was executed in it.
#[derive(Debug, Clone, Copy)]
pub struct ProcessId<'a> {
    pub container: &'a str,
    /// Empty for the first process.
    pub exec: &'a str,
}

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TerminalSize {
    pub height: u16,
    pub width: u16,
}

/// For an empty field, the value of the container's first process applies.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExecConfig {
    pub command: Vec<String>,
    /// Changes to the container's variables: `NAME=value`, or `NAME` to remove one.
    pub env: Vec<String>,
    pub dir: String,
    pub user: String,
    /// Grants all capabilities.
    pub privileged: bool,
    pub tty: bool,
    pub size: Option<TerminalSize>,
    /// The streams that a client attaches to.
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    /// The id of the access token with which the process ends.
    pub token: Option<String>,
}
