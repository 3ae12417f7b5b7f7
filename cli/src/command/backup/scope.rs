//! The flags that choose the volumes of a backup.

use clap::Args;
use proto::model::BackupScope;

#[derive(Debug, Args)]
#[group(id = "scope", multiple = false)]
pub struct ScopeFlags {
    /// Only the volumes of this stack
    #[arg(long)]
    stack: Option<String>,
    /// Only the volumes of this service
    #[arg(long)]
    service: Option<String>,
    /// Only this volume
    #[arg(long)]
    volume: Option<String>,
}

impl ScopeFlags {
    pub fn scope(&self) -> BackupScope {
        match self {
            Self { stack: Some(name), .. } => BackupScope::Stack(name.as_str().into()),
            Self { service: Some(name), .. } => BackupScope::Service(name.clone()),
            Self { volume: Some(name), .. } => BackupScope::Volume(name.as_str().into()),
            Self { .. } => BackupScope::Everything,
        }
    }
}
