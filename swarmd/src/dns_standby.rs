//! Runs the standby name server beside the daemon. See `docs/internals/self-healing.md`.

use std::path::PathBuf;

use engine::dns::standby;
use engine::network::Networks;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::config::Settings;

pub fn standby_paths(settings: &Settings) -> standby::Paths {
    standby::Paths {
        directory: settings.exec_root.join("dns"),
        netns_dir: settings.netns_dir(),
        daemon_socket: settings.socket.clone(),
    }
}

/// The task that keeps the standby name server up to date.
pub struct DnsStandby {
    feed: JoinSet<()>,
    hand_over: CancellationToken,
}

impl DnsStandby {
    pub fn start(networks: &Networks, paths: standby::Paths, cgroup: Option<PathBuf>) -> Self {
        let hand_over = CancellationToken::new();
        let resolver = networks.resolver().clone();
        let token = hand_over.clone();
        let feed = async move { resolver.feed_standby(&paths, cgroup.as_deref(), token).await };
        Self { feed: JoinSet::from_iter([feed]), hand_over }
    }

    pub async fn hand_over(self) {
        self.hand_over.cancel();
        self.feed.join_all().await;
    }
}
