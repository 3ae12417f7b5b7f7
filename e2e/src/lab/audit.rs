//! Checks a lab's swarm at the end of every story: subnets must not overlap, addresses and VXLAN identifiers
//! must not be in use twice, every address must belong to a network, and no node may have had to repair its
//! kernel.
//!
//! The check reads the swarm as any client does, through a manager. It reads one object after the other while
//! the swarm keeps changing, so it counts a problem only when a second read shows it again.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use serde_json::Value;

use crate::host::Host;

/// A manager that can answer does so well within this time.
const TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPTS: usize = 3;
/// A command is one argument of the shell, which Linux limits to 128 KiB.
const IDS_PER_COMMAND: usize = 1000;

/// States in which a task no longer holds its addresses.
const ENDED: [&str; 6] = ["complete", "shutdown", "failed", "rejected", "remove", "orphaned"];

/// Returns the problems in the swarm, as the first manager that answers shows it; none if no manager answers.
pub(crate) fn problems(hosts: &[Host]) -> Vec<String> {
    let Some(manager) =
        hosts.iter().find(|host| host.is_started() && read(host, "swarmctl node ls").is_some())
    else {
        return Vec::new();
    };
    let mut seen: Option<Vec<String>> = None;
    for _ in 0..ATTEMPTS {
        let Some(swarm) = Swarm::read(manager) else { continue };
        let problems = swarm.problems();
        if problems.is_empty() || seen.as_ref() == Some(&problems) {
            return problems;
        }
        seen = Some(problems);
    }
    Vec::new()
}

/// Returns the repairs that nodes have made to their own kernels since they started. Only the nodes
/// themselves should change anything there, so a repair means a bug. A node that does not answer in time is
/// skipped.
pub(crate) fn repairs(hosts: &[Host]) -> Vec<String> {
    let of = |host: &Host| {
        let output = host.sh_within(TIMEOUT, "swarmctl network audit --format json");
        let audit: Option<Value> = serde_json::from_str(&output.stdout).ok();
        let audit = audit.or_else(|| read(host, "swarmctl info")?.into_iter().next())?;
        let count = audit["NetworkMended"].as_u64()?;
        (count > 0).then(|| format!("{} repaired its network: {audit}\n{}", host.name(), repair_log(host)))
    };
    hosts.iter().filter(|host| host.is_started()).filter_map(of).collect()
}

fn repair_log(host: &Host) -> String {
    let log = host.read_log();
    log.lines().filter(|line| line.contains("the node's network, which")).collect::<Vec<_>>().join("\n")
}

/// The swarm's objects as `swarmctl` shows them.
#[derive(Debug, Default)]
struct Swarm {
    networks: Vec<Value>,
    services: Vec<Value>,
    /// The rows of `task ls`. One answer holds them all, so they belong to one moment.
    tasks: Vec<Value>,
}

fn read(host: &Host, command: &str) -> Option<Vec<Value>> {
    let output = host.sh_within(TIMEOUT, &format!("{command} --format json"));
    let values = serde_json::Deserializer::from_str(&output.stdout).into_iter::<Value>();
    let values: Vec<Value> = values.collect::<Result<_, _>>().ok().filter(|_| output.succeeded())?;
    let flat = |value| if let Value::Array(list) = value { list } else { vec![value] };
    Some(values.into_iter().flat_map(flat).collect())
}

/// Reads each object in detail; returns none if one was removed in between.
fn read_all(host: &Host, object: &str) -> Option<Vec<Value>> {
    let rows = read(host, &format!("swarmctl {object} ls"))?;
    let ids: Vec<&str> = rows.iter().filter_map(|row| row["ID"].as_str()).collect();
    let inspect = |ids: &[&str]| read(host, &format!("swarmctl {object} inspect {}", ids.join(" ")));
    Some(ids.chunks(IDS_PER_COMMAND).map(inspect).collect::<Option<Vec<_>>>()?.concat())
}

impl Swarm {
    fn read(manager: &Host) -> Option<Self> {
        Some(Self {
            networks: read_all(manager, "network")?,
            services: read_all(manager, "service")?,
            tasks: read(manager, "swarmctl task ls")?,
        })
    }

    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        let given: Vec<&Value> =
            self.networks.iter().filter(|network| network["ConfigOnly"] != true).collect();
        let subnets: Vec<IpNet> =
            given.iter().flat_map(|network| texts(&network["IPAM"]["Config"], "Subnet")).collect();
        for (position, subnet) in subnets.iter().enumerate() {
            let overlaps = |other: &&IpNet| subnet.contains(*other) || other.contains(subnet);
            problems.extend(
                subnets[position + 1..].iter().filter(overlaps).map(|o| format!("{subnet} overlaps {o}")),
            );
        }
        let vnis = given.iter().filter_map(|network| {
            let options = network["Options"].as_object()?;
            let vni = options.iter().find(|(name, _)| name.ends_with("vxlanid_list"))?.1.as_str()?;
            Some((vni.to_owned(), name(network)))
        });
        problems.extend(duplicates(vnis));
        let in_use: Vec<(IpNet, String)> = self.in_use(&given).collect();
        for (address, holder) in &in_use {
            let of = |subnet: &&IpNet| **subnet == address.trunc() && is_host(subnet, address.addr());
            if !subnets.iter().any(|subnet| of(&subnet)) {
                problems.push(format!("{holder} has {address}, which is in no network"));
            }
        }
        problems.extend(duplicates(
            in_use.into_iter().map(|(address, holder)| (address.addr().to_string(), holder)),
        ));
        problems
    }

    /// Returns each address in use, with its mask and its holder.
    fn in_use<'a>(&'a self, networks: &'a [&Value]) -> impl Iterator<Item = (IpNet, String)> + 'a {
        let live = self.tasks.iter().filter(|task| !ENDED.iter().any(|ended| task["State"] == *ended));
        let tasks = live.flat_map(|task| {
            let addresses = task["Addresses"].as_str().unwrap_or_default().split(", ");
            addresses.filter_map(|address| Some((address.parse().ok()?, format!("task {}", task["ID"]))))
        });
        let services = self.services.iter().flat_map(|service| {
            let vips = texts(&service["Endpoint"]["VirtualIPs"], "Addr");
            vips.into_iter().map(|vip: IpNet| (vip, format!("service {}", service["ID"])))
        });
        let gateways = networks.iter().flat_map(|network| {
            let configs = network["IPAM"]["Config"].as_array().into_iter().flatten();
            let gateway = |config: &Value| {
                let (subnet, gateway): (IpNet, IpAddr) =
                    (text(&config["Subnet"])?, text(&config["Gateway"])?);
                Some((
                    IpNet::new(gateway, subnet.prefix_len()).ok()?,
                    format!("gateway of {}", name(network)),
                ))
            };
            configs.filter_map(gateway).collect::<Vec<_>>()
        });
        tasks.chain(services).chain(gateways)
    }
}

fn is_host(subnet: &IpNet, address: IpAddr) -> bool {
    let has_reserved_addresses = subnet.max_prefix_len() - subnet.prefix_len() >= 2;
    let broadcast = address.is_ipv4() && address == subnet.broadcast();
    !has_reserved_addresses || (address != subnet.network() && !broadcast)
}

/// Names the values that have more than one holder.
fn duplicates(pairs: impl Iterator<Item = (String, String)>) -> Vec<String> {
    let mut holders: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (what, holder) in pairs {
        holders.entry(what).or_default().push(holder);
    }
    let duplicates = holders.into_iter().filter(|(_, holders)| holders.len() > 1);
    duplicates.map(|(what, holders)| format!("{what} is used by {}", holders.join(" and "))).collect()
}

fn name(network: &Value) -> String {
    format!("network {}", network["Name"])
}

fn text<T: std::str::FromStr>(value: &Value) -> Option<T> {
    value.as_str()?.parse().ok()
}

/// Returns `member` of each object in a list; objects without it are skipped.
fn texts<T: std::str::FromStr>(list: &Value, member: &str) -> Vec<T> {
    list.as_array().into_iter().flatten().filter_map(|object| text(&object[member])).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(id: &str, state: &str, addresses: &str) -> Value {
        json!({ "ID": id, "State": state, "Addresses": addresses })
    }

    fn swarm() -> Swarm {
        let option = "com.docker.network.driver.overlay.vxlanid_list";
        let network = |name: &str, vni: &str, subnet: &str, gateway: &str| {
            let config = json!([{ "Subnet": subnet, "Gateway": gateway }]);
            json!({ "Name": name, "IPAM": { "Config": config }, "Options": { option: vni } })
        };
        Swarm {
            networks: vec![
                network("a", "4097", "10.0.1.0/24", "10.0.1.1"),
                network("b", "4098", "10.0.2.0/24", "10.0.2.1"),
            ],
            services: vec![json!({ "ID": "s", "Endpoint": { "VirtualIPs": [{ "Addr": "10.0.1.2/24" }] } })],
            tasks: vec![
                task("t1", "running", "10.0.1.3/24, 10.0.2.3/24"),
                task("t2", "failed", "10.0.1.3/24"),
                task("t3", "new", ""),
            ],
        }
    }

    fn problems_after(change: impl FnOnce(&mut Swarm)) -> Vec<String> {
        let mut swarm = swarm();
        change(&mut swarm);
        swarm.problems()
    }

    #[test]
    fn each_problem_is_reported() {
        assert_eq!(problems_after(|_| ()), [""; 0]);
        let twice = problems_after(|swarm| swarm.tasks[1]["State"] = "running".into());
        assert_eq!(twice, ["10.0.1.3 is used by task \"t1\" and task \"t2\""]);
        let vip = problems_after(|swarm| swarm.tasks[0]["Addresses"] = "10.0.1.2/24".into());
        assert_eq!(vip, ["10.0.1.2 is used by task \"t1\" and service \"s\""]);
        let outside =
            problems_after(|swarm| swarm.tasks[0]["Addresses"] = "10.0.1.255/24, 10.0.3.3/24".into());
        assert_eq!(outside.len(), 2, "{outside:?}");
        let gateway = problems_after(|swarm| swarm.tasks[0]["Addresses"] = "10.0.2.1/24".into());
        assert_eq!(gateway, ["10.0.2.1 is used by task \"t1\" and gateway of network \"b\""]);
        let option = "com.docker.network.driver.overlay.vxlanid_list";
        assert_eq!(problems_after(|swarm| swarm.networks[1]["Options"][option] = "4097".into()).len(), 1);
        assert_eq!(
            problems_after(|swarm| swarm.networks[1]["IPAM"]["Config"][0]["Subnet"] = "10.0.0.0/16".into())
                .len(),
            2
        );
    }
}
