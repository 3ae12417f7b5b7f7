//! Writes into a node which published ports its programs have, as it reports them.

use proto::convert::Within;
use proto::model::{Node, NodeId, TakenPort};
use proto::wire;
use raft_store::{Actor, Store, Tables};
use tonic::Status;

use crate::error::{Error, status};
use crate::infra::nodes::rate_limit::RateLimit;
use crate::rules::validate::limits;

/// The kernel keeps 15 bytes of the name of a program, and its process id follows.
const MAX_PROGRAM_BYTES: usize = 64;

pub async fn write(
    store: &Store,
    limit: &RateLimit,
    node: &NodeId,
    reported: Vec<wire::TakenPort>,
) -> Result<(), Status> {
    let reported = reported.into_iter().take(TakenPort::MAX_REPORTED).map(read);
    let taken_ports = reported.collect::<Result<Vec<_>, _>>()?;
    let changed = |tables: &Tables| {
        let node = tables.node(node).filter(|node| node.taken_ports != taken_ports)?;
        Some(Node { taken_ports: taken_ports.clone(), ..Node::clone(node) })
    };
    if changed(&store.view()).is_none() {
        return Ok(());
    }
    limit.wait(node).await?;
    let written = store.update(&Actor::System, |tx| {
        changed(tx).into_iter().for_each(|node| tx.update(node));
        Ok::<_, Error>(())
    });
    written.await.map_err(status)
}

/// The name of the program is shown in the terminals of operators.
fn read(mut taken: wire::TakenPort) -> Result<TakenPort, Error> {
    limits::shorten(&mut taken.program, MAX_PROGRAM_BYTES);
    taken.program = taken.program.replace(char::is_control, "?");
    Ok(TakenPort::try_from(taken).within("taken")?)
}
