//! Brings the host's tables to their wanted contents.
//!
//! Chains are written by `nft`, so that the output of `nft list ruleset` can be loaded again; new ones are rarely needed.
//! Elements change with every task and are written over netlink, all in one transaction, so that a port moves without a
//! gap. The tables are read only if the namespace has had a transaction of somebody else.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::File;

use super::host_table::{self, Chain, Contents, Elements, SETS};
use super::served::ServedPorts;
use super::{Port, TABLE};
use crate::error::Error;
use crate::family::Family;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nf_tables::{self, TableName, comment_for, read_generation};
use crate::kernel::nfnetlink::{BlockingSocket, Message};
use crate::kernel::nft;
use crate::name;

/// The comments of the rules of each chain.
type ChainComments = BTreeMap<String, Vec<Vec<u8>>>;

/// The tables as this driver left them.
#[derive(Debug)]
pub struct AppliedTables {
    /// The number of the driver's last transaction; none if there was another one meanwhile.
    generation: Option<u32>,
    chains: BTreeMap<Family, ChainComments>,
}

/// The chains of a table that exists, and the elements for some of its ports.
#[derive(Debug, Default)]
struct Found {
    chains: ChainComments,
    elements: Elements,
}

/// The changes that lead from the tables that were found to those that are wanted.
#[derive(Default)]
struct Plan {
    script: String,
    messages: Vec<Message>,
    /// The number of chains and elements that change, without the removal of chains that nothing leads to.
    changes: usize,
    chains: BTreeMap<Family, ChainComments>,
}

/// Returns the tables afterwards, and the number of changes. `before` are the ports for which `applied` was written.
pub async fn apply(
    host: Option<&File>,
    wanted: &ServedPorts,
    before: Option<(&ServedPorts, AppliedTables)>,
) -> Result<(AppliedTables, usize), Error> {
    let generation = netfilter(host, read_generation).await?;
    let plan = match before.filter(|(_, applied)| applied.generation == Some(generation)) {
        Some((before, applied)) => {
            let changed = wanted.changes_since(before);
            let found = applied.chains.into_iter().map(|(family, chains)| {
                (family, Found { chains, elements: host_table::contents(family, before, &changed).elements })
            });
            plan(wanted, found.collect(), Some(&changed))
        }
        None => plan(wanted, netfilter(host, read).await?, None),
    };
    let Plan { script, messages, changes, chains } = match plan.script.is_empty() {
        true => plan,
        false => write_chains(host, wanted, plan).await?,
    };
    let expected = generation.wrapping_add(u32::from(!script.is_empty()) + u32::from(!messages.is_empty()));
    let commit = move |socket: &mut BlockingSocket| {
        if !messages.is_empty() {
            socket.commit(None, &messages)?;
        }
        read_generation(socket)
    };
    let generation = Some(netfilter(host, commit).await?).filter(|now| *now == expected);
    Ok((AppliedTables { generation, chains }, changes))
}

/// Runs the script of the plan, and returns the plan that it belongs to. Tables that the script does not fit, such as
/// those of another release, are replaced.
async fn write_chains(host: Option<&File>, wanted: &ServedPorts, planned: Plan) -> Result<Plan, Error> {
    let Err(error) = nft::run(host, planned.script.clone()).await else { return Ok(planned) };
    tracing::warn!(%error, "replacing the tables of published ports, which refuse new connections meanwhile");
    let anew = plan(wanted, BTreeMap::new(), None);
    let removals = anew
        .chains
        .keys()
        .map(|family| format!("table {0} {TABLE}\ndelete table {0} {TABLE}\n", family.name()));
    nft::run(host, removals.collect::<String>() + &anew.script).await?;
    Ok(anew)
}

/// The script that creates the tables without any port.
pub fn empty_tables() -> String {
    plan(&ServedPorts { ingress: Some((Vec::new(), 0)), ..ServedPorts::default() }, BTreeMap::new(), None)
        .script
}

async fn netfilter<T: Send + 'static>(
    host: Option<&File>,
    work: impl FnOnce(&mut BlockingSocket) -> Result<T, NetlinkError> + Send + 'static,
) -> Result<T, Error> {
    nf_tables::with_socket(host, work).await.map_err(|cause| Error::Ports { cause: cause.to_string() })
}

fn table(family: Family) -> TableName {
    TableName { family: family.number(), name: TABLE }
}

fn read(socket: &mut BlockingSocket) -> Result<BTreeMap<Family, Found>, NetlinkError> {
    let mut tables = BTreeMap::new();
    for (family, table) in Family::ALL.map(|family| (family, table(family))) {
        if !table.exists(socket)? {
            continue;
        }
        let chains = table.chains(socket)?.into_iter().map(|(name, chain)| (name, chain.comments)).collect();
        let (sets, mut elements) = (table.sets(socket)?, Elements::new());
        for set in SETS.into_iter().filter(|set| sets.contains(*set)) {
            elements.extend(table.elements(socket, set)?.into_iter().map(|(key, value)| ((set, key), value)));
        }
        tables.insert(family, Found { chains, elements });
    }
    Ok(tables)
}

/// `found` has the elements of the ports `only`, or of all ports.
fn plan(wanted: &ServedPorts, mut found: BTreeMap<Family, Found>, only: Option<&BTreeSet<Port>>) -> Plan {
    if wanted.is_empty() {
        let messages: Vec<Message> = found.into_keys().map(|family| table(family).delete()).collect();
        return Plan { changes: messages.len(), messages, ..Plan::default() };
    }
    let mut plan = Plan::default();
    let ports = only.cloned().unwrap_or_else(|| wanted.ports());
    for family in Family::ALL.into_iter().filter(|family| family.is_supported()) {
        let Contents { chains, elements } = host_table::contents(family, wanted, &ports);
        let mut found = found.remove(&family).unwrap_or_default();
        plan.set_chains(family, &chains, &mut found.chains);
        plan.set_elements(family, &elements, &found.elements);
        if only.is_none() {
            let unused = found.chains.extract_if(.., |name, _| !chains.contains_key(name));
            plan.messages.extend(unused.map(|(name, _)| table(family).delete_chain(&name)));
        }
        plan.chains.insert(family, found.chains);
    }
    plan
}

impl Plan {
    fn set_chains(&mut self, family: Family, wanted: &BTreeMap<String, Chain>, found: &mut ChainComments) {
        let place = format!("{} {TABLE}", family.name());
        let (mut declarations, mut rules) = (String::new(), String::new());
        for (name, chain) in wanted {
            let hook = chain.hook.map(|hook| format!("{hook};")).unwrap_or_default();
            let hashed = |rule: &String| format!("{hook}{rule}").into_bytes();
            let comments: Vec<Vec<u8>> = chain.rules.iter().map(|rule| comment_for(&hashed(rule))).collect();
            if found.get(name) == Some(&comments) {
                continue;
            }
            let _ = writeln!(declarations, "chain {name} {{ {hook} }}");
            let _ = writeln!(rules, "flush chain {place} {name}");
            for rule in &chain.rules {
                let comment = name::rules_comment(&hashed(rule));
                let _ = writeln!(rules, "add rule {place} {name} {rule} comment \"{comment}\"");
            }
            found.insert(name.clone(), comments);
            self.changes += 1;
        }
        if !rules.is_empty() {
            let sets = host_table::set_declarations(family);
            let _ = write!(self.script, "table {place} {{\n{sets}{declarations}}}\n{rules}");
        }
    }

    fn set_elements(&mut self, family: Family, wanted: &Elements, found: &Elements) {
        let (table, before) = (table(family), self.messages.len());
        let removed = found.iter().filter(|(key, value)| wanted.get(key) != Some(value));
        self.messages.extend(removed.map(|((set, key), _)| table.delete_element(set, key)));
        let added = wanted.iter().filter(|(key, value)| found.get(key) != Some(value));
        self.messages.extend(added.map(|((set, key), value)| table.add_element(set, key, value)));
        self.changes += self.messages.len() - before;
    }
}
