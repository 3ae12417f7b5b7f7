//! Copies Docker's volumes into those of this swarm, each on its own machine.
//!
//! Invariant: only a volume that the import has created is written to, or removed.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use proto::model::{AFFINITY_LABEL, NodeId};
use serde_json::{Value, json};

use super::Import;
use super::helper::{Helper, bind};
use super::machines::Machine;
use super::plan::{self, Planned};
use crate::client::engine_api::{self, EngineApi};
use crate::output::warning::note;
use crate::units;

/// Prints the size of the volume in KiB, the free blocks and their size. Files may vanish while the service runs.
const MEASURE: &str = r#"
[ -d "/docker/$1/_data" ] && ! [ "/docker/$1/_data" -ef "/new/$1" ] || { echo "$2 does not exist: see --docker-root" >&2; exit 1; }
! [ -e "/docker/$1/opts.json" ] || { echo 'it has driver options: create it with "swarmctl volume create" first' >&2; exit 1; }
set -- "$1" $(du -sk "/docker/$1/_data" 2>/dev/null)
echo "$2" $(stat -f -c '%a %S' "/new/$1")"#;
const COPY: &str = r#"cp -a "/docker/$1/_data/." "/new/$1"; sync -f "/new/$1""#;

/// The volumes of one step, which are empty so far.
#[derive(Default)]
pub struct Copies {
    created: Vec<(Machine, String)>,
    copiers: Vec<Copier>,
}

struct Copier {
    machine: Machine,
    helper: Helper,
    /// Names, with sizes in bytes.
    volumes: Vec<(String, u64)>,
}

/// A volume that this swarm has already is an obstacle, unless the user has created it on other storage.
pub async fn check(import: &Import, planned: &mut Planned) -> Result<()> {
    for (name, machines) in planned.volumes.clone() {
        for machine in machines {
            let volume = match api(import, &machine).get(&["volumes", &name]).json::<Value>().await {
                Err(error) if engine_api::is_not_found(&error) => continue,
                volume => volume?,
            };
            if volume["Driver"] == "local" && volume["Options"]["device"].is_null() {
                let host = &machine.name;
                let removal = format!("swarmctl volume rm --node {host} {name}");
                planned
                    .obstacles
                    .push(format!("this swarm has a volume {name} on {host}: \"{removal}\" deletes it"));
            } else {
                planned.volumes.remove(&name);
                planned.placed.retain(|placed| *placed != name);
            }
        }
    }
    Ok(())
}

impl Copies {
    /// Creates the volumes, and checks that their data exist and fit. Docker's services still run.
    pub async fn prepare(&mut self, import: &Import, step: &[Planned]) -> Result<()> {
        let mut by_machine = BTreeMap::<Machine, Vec<(String, bool)>>::new();
        for (name, machines) in plan::copies(step) {
            let is_only_copy = machines.len() == 1;
            machines
                .into_iter()
                .for_each(|it| by_machine.entry(it).or_default().push((name.clone(), is_only_copy)));
        }
        for (machine, volumes) in by_machine {
            let root = format!("{}/volumes", machine.docker_root);
            let mounts = volumes.iter().map(|(name, is_only_copy)| mount(name, *is_only_copy));
            self.created.extend(volumes.iter().map(|(name, _)| (machine.clone(), name.clone())));
            let helper =
                Helper::on(import, &machine, mounts.chain([bind(&root, "/docker")]).collect()).await?;
            let (mut sizes, mut total) = (Vec::new(), 0);
            for (name, _) in volumes {
                let failure = || format!("cannot copy volume {name} on {}", machine.name);
                let (bytes, free) = measure(&helper, &root, &name).await.with_context(failure)?;
                total += bytes;
                ensure!(
                    total < free,
                    "{}: it needs {}, and {} are free",
                    failure(),
                    units::size(total),
                    units::size(free)
                );
                sizes.push((name, bytes));
            }
            self.copiers.push(Copier { machine, helper, volumes: sizes });
        }
        Ok(())
    }

    /// The machines copy at the same time.
    pub async fn fill(&self) -> Result<()> {
        let fill = async |Copier { machine, helper, volumes }: &Copier| {
            for (name, bytes) in volumes {
                note(format_args!("copying volume {name} ({}) on {}", units::size(*bytes), machine.name));
                helper
                    .run(COPY, &[name])
                    .await
                    .with_context(|| format!("cannot copy volume {name} on {}", machine.name))?;
            }
            anyhow::Ok(())
        };
        futures_util::future::try_join_all(self.copiers.iter().map(fill)).await.map(drop)
    }

    /// Removes the volumes, once their helpers have gone.
    pub async fn discard(&self, import: &Import) -> Result<()> {
        for (machine, name) in &self.created {
            let remove = async || match api(import, machine).delete(&["volumes", name]).call().await {
                Err(error) if !engine_api::is_not_found(&error) => Ok(Err(format!("{error:#}"))),
                _ => Ok(Ok(())),
            };
            import.until(remove).await?;
        }
        Ok(())
    }
}

/// The affinity makes the managers record the node as the volume's placement.
fn mount(name: &str, is_only_copy: bool) -> Value {
    let affinity = if is_only_copy { "required" } else { "none" };
    let options = json!({ "NoCopy": true, "Labels": { AFFINITY_LABEL: affinity } });
    json!({ "Type": "volume", "Source": name, "Target": format!("/new/{name}"), "VolumeOptions": options })
}

/// Returns the bytes of the volume, and the free ones for its copy.
async fn measure(helper: &Helper, root: &str, name: &str) -> Result<(u64, u64)> {
    let output = String::from_utf8(helper.run(MEASURE, &[name, &format!("{root}/{name}")]).await?)?;
    match output.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>().as_deref() {
        Ok(&[kib, blocks, block_bytes]) => Ok((kib.saturating_mul(1024), blocks.saturating_mul(block_bytes))),
        _ => anyhow::bail!("its size is unknown"),
    }
}

fn api(import: &Import, machine: &Machine) -> EngineApi {
    import.client.engine_of(&NodeId::from(machine.node.as_str()))
}
