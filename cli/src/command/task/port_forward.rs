//! `port-forward`: listens on this machine's loopback addresses, and carries each connection to a port of a task.
//!
//! Each connection looks up the task again, and gets a tunnel of its own. That lookup is only by name: once a service
//! `db` is gone, "db" may be the beginning of another one's id.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::num::NonZeroU16;
use std::str::FromStr;
use std::sync::Once;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use backon::{ConstantBuilder, Retryable as _};
use clap::Args;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt as _, future};
use proto::capabilities::Capability;
use proto::model::Task;
use proto::tunnel::MAX_CHUNK_BYTES;
use tokio::io::copy_bidirectional_with_sizes;
use tokio::net::{TcpListener, TcpStream};

use super::reach::{find_running, on_node};
use super::target;
use crate::client::engine_api::{EngineApi, Request};
use crate::client::{Client, resolve};
use crate::output::warning::warn;

/// A new connection waits half a minute for the task that replaces another.
const WAIT_FOR_TASK: ConstantBuilder =
    ConstantBuilder::new().with_delay(Duration::from_millis(500)).with_max_times(60);
/// Without it, a process that is out of file descriptors would spin.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);
const TOKEN_CHECK: Duration = Duration::from_secs(2);
/// Further connections wait, so that one forward cannot take all of a node's 128 tunnels.
const MAX_CONNECTIONS: usize = 100;

/// The connections that one listener accepts, each with the task's port.
type Connections = LocalBoxStream<'static, (TcpStream, NonZeroU16)>;

#[derive(Debug, Args)]
pub struct PortForward {
    /// A service, SERVICE.SLOT or a task
    task: String,
    /// The task's TCP port, after the port on this machine if that differs; 0 picks a free one
    #[arg(required = true, value_name = "[LOCAL:]PORT")]
    ports: Vec<Ports>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ports {
    local: u16,
    remote: NonZeroU16,
}

impl FromStr for Ports {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.strip_suffix("/tcp").unwrap_or(text);
        let (local, remote) = text.split_once(':').unwrap_or((text, text));
        let local = if local.is_empty() { Some(0) } else { local.parse().ok() };

        let ports = local.zip(remote.parse().ok()).map(|(local, remote)| Self { local, remote });
        ports.ok_or(
            "expected TCP ports such as 5432 or 15432:5432, and no address: only this machine may connect",
        )
    }
}

impl PortForward {
    pub async fn run(self, client: &Client) -> Result<()> {
        let task = find_running(client, &self.task).await?;
        check_node(client, &task).await?;
        let followed = followed_name(&self.task, &task);

        let mut connections = Vec::new();
        let mut routes = Vec::new();
        for &Ports { local, remote } in &self.ports {
            on_node(client, &task, async |api| request(api, &task, remote).call().await).await?;

            let listeners = listen(local).await.map_err(|error| explain(local, remote, &error))?;
            routes.push((listeners[0].local_addr()?, remote));
            connections.extend(listeners.into_iter().map(|listener| accept(listener, remote)));
        }
        for (address, remote) in routes {
            try_println!("Forwarding {address} to port {remote} of {followed}")?;
        }

        tokio::select! {
            () = serve(client, followed, connections) => Ok(()),
            Err(refusal) = until_refused(client) => Err(refusal),
        }
    }
}

/// Returns the name of the task's service if `wanted` means that, and otherwise the name of its slot.
fn followed_name<'a>(wanted: &str, task: &'a Task) -> &'a str {
    let service = &task.service_annotations.name;
    if service.eq_ignore_ascii_case(wanted) || task.service.as_str().starts_with(wanted) {
        return service;
    }
    task.annotations.name.rsplit_once('.').map_or(service, |(slot, _id)| slot)
}

async fn serve(client: &Client, followed: &str, connections: Vec<Connections>) {
    let open = Cell::new(0);
    let first_time = Once::new();

    let serve_one = async |(stream, port)| {
        open.update(|count| count + 1);
        if open.get() == MAX_CONNECTIONS {
            first_time.call_once(|| {
                warn(format_args!("{MAX_CONNECTIONS} connections are open: further ones wait"));
            });
        }

        if let Err(error) = Box::pin(carry(client, followed, stream, port)).await {
            warn(format_args!("{error:#}"));
        }
        open.update(|count| count - 1);
    };
    stream::select_all(connections).for_each_concurrent(MAX_CONNECTIONS, &serve_one).await;
}

async fn carry(client: &Client, followed: &str, mut local: TcpStream, port: NonZeroU16) -> Result<()> {
    let find = || async {
        let first = target::named_after(client, followed).await?.into_iter().next();
        first.with_context(|| format!("{followed} has no running task, so a connection was closed"))
    };
    let task = find.retry(WAIT_FOR_TASK).sleep(tokio::time::sleep).await?;

    on_node(client, &task, async |api| {
        let mut remote = request(api, &task, port).upgrade().await?;
        local.set_nodelay(true)?;
        // Programs reset connections all the time, and report it themselves if it matters.
        let _ =
            copy_bidirectional_with_sizes(&mut local, &mut remote, MAX_CHUNK_BYTES, MAX_CHUNK_BYTES).await;
        Ok(())
    })
    .await
}

fn request<'a>(api: &'a EngineApi, task: &Task, port: NonZeroU16) -> Request<'a> {
    api.post(&["containers", task.id.as_str(), "forward"]).query("port", port)
}

/// An older node would only say that it does not know the request.
async fn check_node(client: &Client, task: &Task) -> Result<()> {
    let Some(id) = &task.node else { return Ok(()) };
    let node = resolve::node(client, id.as_str()).await?;
    node.require(Capability::PortForwards)
        .map_err(|reason| anyhow!("cannot reach node {}: {reason}", node.name()))
}

/// `localhost` may mean either address, so a port that another program has on ::1 counts as taken.
async fn listen(port: u16) -> io::Result<Vec<TcpListener>> {
    let v4 = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;

    match TcpListener::bind((Ipv6Addr::LOCALHOST, v4.local_addr()?.port())).await {
        Ok(v6) => Ok(vec![v4, v6]),
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(error),
        Err(_) => Ok(vec![v4]),
    }
}

fn explain(local: u16, remote: NonZeroU16, error: &io::Error) -> anyhow::Error {
    anyhow!(
        "cannot listen on port {local}: {error}; choose another one with LOCAL:{remote}, or a free one with 0:{remote}"
    )
}

fn accept(listener: TcpListener, remote: NonZeroU16) -> Connections {
    let attempts = stream::poll_fn(move |context| listener.poll_accept(context).map(Some));
    let connections = attempts.filter_map(move |attempt| async move {
        match attempt {
            Ok((stream, _)) => Some((stream, remote)),
            Err(error) => {
                warn(format_args!("cannot accept a connection: {error}"));
                tokio::time::sleep(ACCEPT_PAUSE).await;
                None
            }
        }
    });
    connections.boxed_local()
}

/// The managers end the tunnels of a revoked token by themselves. This ends the command too, even if it is idle.
async fn until_refused(client: &Client) -> Result<Infallible> {
    if client.manager_host().is_none() {
        return future::pending().await;
    }

    loop {
        tokio::time::sleep(TOKEN_CHECK).await;
        if let Some(reason) = client.token_refusal().await {
            bail!(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_local_port_is_the_same_another_or_free() {
        for (text, local) in [("80", 80), ("8080:80", 8080), ("8080:80/tcp", 8080), ("0:80", 0), (":80", 0)] {
            assert_eq!(text.parse(), Ok(Ports { local, remote: 80.try_into().unwrap() }));
        }
        for text in ["", "0", "80:0", "53/udp", "0.0.0.0:80:80", "65536:80", "http"] {
            assert!(text.parse::<Ports>().is_err(), "{text}");
        }
    }
}
