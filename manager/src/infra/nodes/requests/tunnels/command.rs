//! Sends a node a command that may run for hours, and reads its events.
//!
//! Both ends send keepalives, because the pings of a connection prove only that the next manager is alive.

use std::io;

use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use proto::capabilities::Capability;
use proto::copy::{Command, Event};
use proto::frames::{self, KEEPALIVE, KEEPALIVE_INTERVAL, MAX_COMMAND_BYTES};
use proto::model::NodeId;
use proto::requests::Purpose;
use tokio::time::sleep;
use tokio_util::io::StreamReader;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{Destination, NodeEnd, Tunnels};
use crate::infra::chunks;

/// Ends when the node has finished, or after an error if the tunnel breaks. Dropping it cancels the command.
pub type Events = BoxStream<'static, Result<Event, Status>>;

impl Tunnels {
    pub async fn command(&self, node: &NodeId, command: &Command) -> Result<Events, Status> {
        let node = self.node(node)?;
        let name = node.name().to_owned();
        let unable = |reason| Status::unimplemented(format!("cannot use node {name}: {reason}"));
        node.require(Capability::VolumeCopies).map_err(unable)?;

        let NodeEnd { from_node, to_node, held } =
            self.connect(&node, Destination::Internal(Purpose::Command), false).await?;

        // The transport polls the keepalives, so they flow even while the caller reads no event.
        let dropped = CancellationToken::new();
        let keepalives =
            stream::repeat(KEEPALIVE_INTERVAL).then(sleep).flat_map(|()| chunks::split(&KEEPALIVE));
        let outgoing = chunks::split(&frames::encode(command)).chain(keepalives);
        // If the node has gone already, its chunks say so.
        let _ = to_node.send(outgoing.take_until(dropped.clone().cancelled_owned()).boxed());

        let incoming = self.forward(from_node, "it".into(), Some(Box::new((held, dropped.drop_guard()))));
        let bytes = incoming.map_ok(|chunk| chunk.data).map_err(|status| io::Error::other(status.message()));
        let events = stream::try_unfold(StreamReader::new(bytes.boxed()), |mut reader| async move {
            let event = frames::read::<Event>(&mut reader, MAX_COMMAND_BYTES).await?;
            io::Result::Ok(event.map(|event| (event, reader)))
        });
        let lost = move |error| Status::unavailable(format!("lost contact with node {name}: {error}"));
        Ok(events.map_err(lost).boxed())
    }
}
