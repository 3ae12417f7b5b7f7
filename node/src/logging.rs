//! The daemon's own log, on standard error.

use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt;

use crate::config::{LogFormat, LogLevel};

/// Libraries log only warnings and errors, since their debug output is of no use to operators.
pub fn start(level: LogLevel, format: LogFormat) {
    let ours = match level {
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    };
    let crates =
        ["node", "proto", "identity", "raft_store", "manager", "netdriver", "engine", "engine_api", "worker"];
    let floor = if level == LogLevel::Error { "error" } else { "warn" };
    // openraft warns of each heartbeat that is not answered. The store logs once that a manager is unreachable.
    let raft = if level == LogLevel::Debug { "warn" } else { "error" };
    let libraries = format!("{floor},openraft={raft}");
    let filter = crates.iter().fold(libraries, |filter, name| format!("{filter},{name}={ours}"));
    let log = fmt().with_env_filter(EnvFilter::new(filter)).with_writer(std::io::stderr);
    match format {
        LogFormat::Text => log.with_ansi(false).init(),
        LogFormat::Json => log.json().init(),
    }
}
