//! One nftables table of a fence.
//!
//! The map `current` sends Ethernet traffic to one of two *timers*. A timer is a chain that drops everything
//! unless its set has an element. `nft` writes the chains, and a renewal changes only elements.
//!
//! Invariant: the current timer ends before the deadline, wherever this thread is frozen.

use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc::ARPHRD_ETHER;

use crate::kernel::netlink::{NetlinkError, ignore};
use crate::kernel::nf_tables::{self, INET, NETDEV, TableName, Value};
use crate::kernel::nfnetlink::BlockingSocket;
use crate::kernel::nft::{self, TableError};
use crate::key::SandboxKey;

const PREFIX: &str = "swarmd_fence_";
const CURRENT: &str = "current";
const TIMERS: [&str; 2] = ["timer_a", "timer_b"];
/// The only key of the map and the sets. Loopback traffic does not match it.
const ETHERNET: [u8; 2] = ARPHRD_ETHER.to_ne_bytes();

/// The time that a timer has to reach the kernel. It ends up to this long before the deadline.
const WRITE_TIME: Duration = Duration::from_millis(250);
/// The kernel rounds a timeout down to its ticks, and takes zero for "never".
const MIN_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub enum Hooks {
    /// All packets of the sandbox's own namespace.
    Inside,
    /// The frames that arrive at the outer ends of the sandbox's veth pairs.
    Ports(Vec<String>),
}

pub struct Table {
    name: String,
    hooks: Hooks,
}

pub fn fenced_sandboxes(socket: &mut BlockingSocket) -> Result<Vec<SandboxKey>, TableError> {
    let tables = nf_tables::table_names(socket, NETDEV)?;
    Ok(tables.iter().filter_map(|table| table.strip_prefix(PREFIX)).map(SandboxKey::new).collect())
}

impl Table {
    pub fn new(sandbox: &SandboxKey, hooks: Hooks) -> Self {
        Self { name: format!("{PREFIX}{sandbox}"), hooks }
    }

    /// Works in the namespace of the calling thread.
    pub fn open_until(&self, socket: &mut BlockingSocket, deadline: Instant) -> Result<(), TableError> {
        // A new table passes everything until it has a current timer, so a running task loses no packet.
        if !self.is_intact(socket)? {
            nft::run_here(&self.script())?;
        }

        let table = self.for_netlink();
        let current = table.elements(socket, CURRENT)?.pop().map(|(_, timer)| timer);
        let [first, second] = TIMERS;
        let [used, spare] = if current == Some(Value::GoTo(first.into())) { TIMERS } else { [second, first] };
        // A packet can miss the map during a switch, so a closed fence is left alone.
        if current.is_some() && deadline <= Instant::now() && table.elements(socket, used)?.is_empty() {
            return Ok(());
        }

        self.set_timer(socket, spare, deadline, Instant::now)?;
        let mut switch = Vec::from_iter(current.map(|_| table.delete_element(CURRENT, &ETHERNET)));
        switch.push(table.add_element(CURRENT, &ETHERNET, &Value::GoTo(spare.into())));
        Ok(socket.commit(None, &switch)?)
    }

    /// A timeout counts from its arrival in the kernel, so one that has arrived late is written again.
    fn set_timer(
        &self,
        socket: &mut BlockingSocket,
        timer: &str,
        deadline: Instant,
        mut now: impl FnMut() -> Instant,
    ) -> Result<(), NetlinkError> {
        let table = self.for_netlink();
        loop {
            ignore(socket.commit(None, &[table.delete_element(timer, &ETHERNET)]), &[Errno::ENOENT])?;
            let timeout = deadline.saturating_duration_since(now() + WRITE_TIME);
            if timeout < MIN_TIMEOUT {
                return Ok(());
            }

            socket.commit(None, &[table.add_expiring_element(timer, &ETHERNET, timeout)])?;
            if now() + timeout <= deadline {
                return Ok(());
            }
        }
    }

    pub fn remove(&self, socket: &mut BlockingSocket) -> Result<(), TableError> {
        let table = self.for_netlink();
        if table.exists(socket)? {
            socket.commit(None, &[table.delete()])?;
        }
        Ok(())
    }

    /// Notices a flush, and the chain that older kernels delete together with its device.
    fn is_intact(&self, socket: &mut BlockingSocket) -> Result<bool, NetlinkError> {
        let chains = self.for_netlink().chains(socket)?;
        let has_all = chains.len() == TIMERS.len() + self.entrances().len();
        Ok(has_all && chains.values().all(|chain| !chain.comments.is_empty()))
    }

    fn script(&self) -> String {
        let family = if matches!(self.hooks, Hooks::Inside) { "inet" } else { "netdev" };
        let table = format!("table {family} {}", self.name);

        let mut objects = vec![format!("map {CURRENT} {{ type iface_type : verdict; }}")];
        for timer in TIMERS {
            let rules = format!("meta iiftype @{timer} accept; meta oiftype @{timer} accept; drop;");
            objects.push(format!("set {timer} {{ type iface_type; flags timeout; }}"));
            objects.push(format!("chain {timer} {{ {rules} }}"));
        }
        // The priority is ahead of connection tracking, and of all other tables of the driver.
        for (number, (hook, key)) in self.entrances().into_iter().enumerate() {
            let rules = format!("type filter hook {hook} priority -500; meta {key} vmap @{CURRENT};");
            objects.push(format!("chain entrance_{number} {{ {rules} }}"));
        }
        format!("add {table}\ndelete {table}\n{table} {{\n{}\n}}\n", objects.join("\n"))
    }

    /// Each base chain's hook, and the key with the type of the device there.
    fn entrances(&self) -> Vec<(String, &'static str)> {
        match &self.hooks {
            Hooks::Inside => vec![("prerouting".into(), "iiftype"), ("postrouting".into(), "oiftype")],
            Hooks::Ports(ports) => {
                ports.iter().map(|port| (format!(r#"ingress device "{port}""#), "iiftype")).collect()
            }
        }
    }

    fn for_netlink(&self) -> TableName<&str> {
        let family = if matches!(self.hooks, Hooks::Inside) { INET } else { NETDEV };
        TableName { family, name: &self.name }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::netns;

    #[tokio::test]
    async fn a_timer_that_reaches_the_kernel_after_a_freeze_is_withdrawn() {
        let namespace = netns::create_unnamed().await.unwrap();
        let checked = nf_tables::with_socket(Some(&namespace), |socket| {
            let table = Table::new(&"db".into(), Hooks::Inside);
            nft::run_here(&table.script()).unwrap();
            let start = Instant::now();
            let deadline = start + Duration::from_secs(3600);

            for (arrival, elements) in [(start, 1), (deadline, 0)] {
                let mut before_write = Some(start);
                table.set_timer(socket, TIMERS[0], deadline, || before_write.take().unwrap_or(arrival))?;
                assert_eq!(table.for_netlink().elements(socket, TIMERS[0])?.len(), elements);
            }
            Ok(())
        });
        checked.await.unwrap();
    }
}
