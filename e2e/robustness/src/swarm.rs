//! All that the operator needs of a swarm.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The only manager. It is drained, so it holds no data.
pub const MANAGER: Node = Node(1);
pub const WORKERS: [Node; 3] = [Node(2), Node(3), Node(4)];

/// The machine with the host name `h<number>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node(pub u8);

/// A running container.
pub struct Task {
    pub node: Node,
    pub service: String,
    /// The directories of its volumes.
    pub mounts: Vec<PathBuf>,
    /// The value of its label `version`.
    pub version: Option<usize>,
}

/// A line for `swarmctl` that somebody types after a delay.
pub struct Command {
    pub delay: Duration,
    pub line: String,
}

pub struct Output {
    /// A command that the operator has interrupted counts as failed.
    pub is_success: bool,
    pub stdout: String,
    pub stderr: String,
}

/// Something that happens to the machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    PowerOff(Node),
    PowerOn(Node),
    /// The node's tasks keep running.
    Isolate(Node),
    Reconnect(Node),
    LoseQuorum,
    RegainQuorum,
    /// The manager runs for 20 seconds with its clock 30 days ahead.
    WrongClock,
    /// All daemons stop for this long.
    Pause(Duration),
    SaveState,
    /// The manager starts from the saved state. No node that is away returns to the old manager.
    RestoreState,
}

pub trait Swarm {
    /// Runs `swarmctl` on the manager, without a terminal.
    fn swarmctl(&mut self, arguments: &[&str]) -> Output;

    /// Runs the commands side by side, and returns which of them have succeeded.
    fn overlap(&mut self, commands: &[Command]) -> Vec<bool>;

    fn cause(&mut self, event: Event);

    fn wait(&mut self, duration: Duration);

    fn now(&self) -> SystemTime;

    /// Returns whether time passes only in the calls of this trait.
    fn is_simulated(&self) -> bool;

    fn tasks(&mut self) -> Vec<Task>;

    /// The directory `volumes` in the node's data root.
    fn volumes(&self, node: Node) -> PathBuf;

    /// A directory that all nodes see.
    fn shared_folder(&self) -> &Path;

    /// An image whose containers run until they are stopped, or run `sh -c 'sleep <seconds>; exit <code>'`.
    fn image(&self) -> &str;
}

impl Node {
    pub fn named(hostname: &str) -> Option<Self> {
        hostname.strip_prefix('h')?.parse().ok().map(Self)
    }
}

impl fmt::Display for Node {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "h{}", self.0)
    }
}

impl Output {
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PowerOff(node) => write!(formatter, "# {node} loses power"),
            Self::PowerOn(node) => write!(formatter, "# {node} starts again"),
            Self::Isolate(node) => write!(formatter, "# {node} is cut off from the network"),
            Self::Reconnect(node) => write!(formatter, "# {node} is connected again"),
            Self::LoseQuorum => write!(formatter, "# the managers lose their quorum"),
            Self::RegainQuorum => write!(formatter, "# the managers have a quorum again"),
            Self::WrongClock => write!(formatter, "# the manager runs for 20s with its clock 30 days ahead"),
            Self::Pause(duration) => {
                write!(formatter, "# all daemons stop for {}", humantime::format_duration(*duration))
            }
            Self::SaveState => write!(formatter, "$ swarmctl swarm snapshot save state"),
            Self::RestoreState => {
                write!(formatter, "$ swarmctl swarm leave --force && swarmctl swarm snapshot restore state")
            }
        }
    }
}
