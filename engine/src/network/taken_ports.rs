//! Lists the programs of the host that have a published port, or a port of the proxy.

use std::sync::Arc;

use netdriver::{HostPort, Port, Restriction, Transport};
use proto::model::TakenPort;
use tokio::sync::watch;

use super::published_ports::taken_port;
use crate::kernel::Kernel;

pub(super) async fn follow(
    kernel: Arc<dyn Kernel>,
    mut of_proxy: watch::Receiver<Vec<u16>>,
    all: watch::Sender<Vec<TakenPort>>,
) {
    let (sender, mut published) = watch::channel(Vec::new());
    let report = |taken| _ = sender.send_replace(taken);
    let merge = async {
        while tokio::select! { changed = published.changed() => changed, changed = of_proxy.changed() => changed }.is_ok() {
            let (numbers, mut taken) = (of_proxy.borrow().clone(), Vec::new());
            for number in numbers {
                taken.push(holder(&*kernel, number).await);
            }
            taken.extend(published.borrow().iter().cloned());
            all.send_replace(taken.into_iter().take(TakenPort::MAX_REPORTED).map(taken_port).collect());
        }
    };
    tokio::join!(kernel.follow_programs(&report), merge);
}

async fn holder(kernel: &dyn Kernel, number: u16) -> netdriver::TakenPort {
    let port = Port { number, transport: Transport::Tcp };
    let found = kernel
        .find_taken_port(&[HostPort { port, target: number, restriction: Restriction::default() }])
        .await;
    found.unwrap_or(netdriver::TakenPort { port, address: None, program: None, missing_address: None })
}
