//! The calls of Docker's protocol for volume plugins.
//!
//! A volume is created with `Get`, then `Create` if the plugin lacks it. `Mount` and `Unmount` carry the container's id, and a
//! restart of the daemon makes no calls for running containers. Each `Mount`, even a failed one, is followed by an `Unmount`. If
//! that fails, it is repeated before the volume's next `Mount` or its removal, and at the next start of the daemon. A mount without
//! a driver asks all plugins for an unknown volume, which is `local` if none has it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{MAX_NAME_BYTES, Volume};
use crate::name::is_name;
use crate::plugin::{Answer, Error, Plugin, Plugins};

pub(super) const INTERFACE: &str = "VolumeDriver";
/// The time for a call that may create or attach a disk of a cloud. It is the same as Docker's.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for each call when all plugins are asked, so that one that hangs does not stop the work with other volumes.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The node's registration waits for the scope of each plugin.
const SCOPE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct VolumePlugin(Plugin);

impl VolumePlugin {
    pub(super) async fn activate(plugins: &Plugins, driver: &str) -> Result<Self, Error> {
        Ok(Self(plugins.activate(driver, INTERFACE).await?.with_timeout(CHANGE_TIMEOUT)))
    }

    pub(super) async fn activate_when_started(plugins: &Plugins, driver: &str) -> Result<Self, Error> {
        Ok(Self(plugins.activate_when_started(driver, INTERFACE).await?.with_timeout(CHANGE_TIMEOUT)))
    }

    /// The volume plugins that answer.
    pub(super) async fn all(plugins: &Plugins) -> Vec<Self> {
        plugins.activate_all(INTERFACE, SEARCH_TIMEOUT).await.into_iter().map(Self).collect()
    }

    /// Returns whether the plugin says that it has the same volumes on all nodes.
    pub(super) async fn has_global_scope(plugins: &Plugins, driver: &str) -> bool {
        let ask = async { Some(Self::activate(plugins, driver).await.ok()?.is_global().await) };
        tokio::time::timeout(SCOPE_TIMEOUT, ask).await == Ok(Some(true))
    }

    /// The volume with this name that the first plugin has.
    pub(super) async fn search(plugins: &Plugins, name: &str) -> Option<Volume> {
        let all = Self::all(plugins).await;
        join_all(all.iter().map(|plugin| plugin.get(name))).await.into_iter().find_map(Result::ok)
    }

    /// The protocol has no way to tell a missing volume from other errors.
    pub(super) async fn get(&self, name: &str) -> Result<Volume, Error> {
        let answer = self.0.call("VolumeDriver.Get", json!({ "Name": name })).await?;
        let found = Answer { json: answer.get(&["Volume"])?, ..answer };
        found.require(&["Name"], |_| Some(()))?;
        let mut volume = self.volume(name.to_owned(), &found, self.is_global().await)?;
        if !volume.mountpoint.is_absolute() {
            volume.mountpoint = self.path(name).await.unwrap_or_default();
        }
        Ok(volume)
    }

    pub(super) async fn list(&self) -> Result<Vec<Volume>, Error> {
        let answer = self.0.call("VolumeDriver.List", json!({})).await?;
        let (mut volumes, is_global) = (Vec::new(), self.is_global().await);
        for json in answer.get::<Vec<Value>>(&["Volumes"])? {
            let listed = Answer { json, ..answer };
            let name: String = listed.get(&["Name"])?;
            if is_name(&name, MAX_NAME_BYTES) {
                volumes.push(self.volume(name, &listed, is_global)?);
            }
        }
        Ok(volumes)
    }

    /// Creates the volume unless the plugin has it, for example from another node.
    pub(super) async fn ensure(&self, name: &str, options: &BTreeMap<String, String>) -> Result<(), Error> {
        if self.get(name).await.is_err() {
            self.0.call("VolumeDriver.Create", json!({ "Name": name, "Opts": options })).await?;
        }
        Ok(())
    }

    /// Succeeds if another node has removed the volume.
    pub(super) async fn remove(&self, name: &str) -> Result<(), Error> {
        let Err(error) = self.0.call("VolumeDriver.Remove", json!({ "Name": name })).await else {
            return Ok(());
        };
        match self.list().await {
            Ok(volumes) if volumes.iter().all(|volume| volume.name != name) => Ok(()),
            _ => Err(error),
        }
    }

    /// Returns the directory with the files.
    pub(super) async fn mount(&self, name: &str, container: &str) -> Result<PathBuf, Error> {
        let answer = self.0.call("VolumeDriver.Mount", json!({ "Name": name, "ID": container })).await?;
        let path = match answer.get::<PathBuf>(&["Mountpoint"]) {
            Ok(path) if path != Path::new("") => path,
            _ => self.path(name).await.unwrap_or_default(),
        };
        if path.is_absolute() && path.is_dir() {
            return Ok(path);
        }
        Err(answer.error(format!("its Mountpoint {path:?} is no directory of this node")))
    }

    pub(super) async fn unmount(&self, name: &str, container: &str) -> Result<(), Error> {
        self.0.call("VolumeDriver.Unmount", json!({ "Name": name, "ID": container })).await.map(drop)
    }

    async fn path(&self, name: &str) -> Result<PathBuf, Error> {
        self.0.call("VolumeDriver.Path", json!({ "Name": name })).await?.get(&["Mountpoint"])
    }

    /// The call is optional in the protocol.
    async fn is_global(&self) -> bool {
        let answer = self.0.call("VolumeDriver.Capabilities", json!({})).await;
        let scope = answer.and_then(|answer| answer.get::<String>(&["Capabilities", "Scope"]));
        scope.is_ok_and(|scope| scope.eq_ignore_ascii_case("global"))
    }

    fn volume(&self, name: String, answer: &Answer<'_>, is_global: bool) -> Result<Volume, Error> {
        Ok(Volume {
            name,
            mountpoint: answer.get(&["Mountpoint"])?,
            driver: self.0.name.clone(),
            is_anonymous: false,
            is_global,
            options: BTreeMap::new(),
            labels: BTreeMap::new(),
            created: creation_time(&answer.get::<String>(&["CreatedAt"])?),
            status: answer.get(&["Status"])?,
            owner: None,
        })
    }
}

/// Reads RFC 3339 with any offset. Go writes a time that it does not know as the year 1, which becomes 1970 like a missing one.
fn creation_time(text: &str) -> SystemTime {
    let time = text.to_ascii_uppercase().parse::<prost_types::Timestamp>().ok();
    let time = time.and_then(|time| SystemTime::try_from(time).ok());
    time.unwrap_or(SystemTime::UNIX_EPOCH).max(SystemTime::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_creation_may_have_any_offset() {
        for (text, millis) in [
            ("1970-01-01T02:00:07+02:00", 7000),
            ("1969-12-31t19:00:07.5-05:00", 7500),
            ("1970-01-01T00:00:07Z", 7000),
            ("0001-01-01T00:00:00Z", 0),
            ("", 0),
        ] {
            assert_eq!(creation_time(text), SystemTime::UNIX_EPOCH + Duration::from_millis(millis), "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_driver_whose_plugin_never_starts_rejects_the_task() {
        let directory = tempfile::tempdir().unwrap();
        let plugins = Plugins::new(vec![directory.path().into()]);

        let missing = VolumePlugin::activate_when_started(&plugins, "shelf").await.err().unwrap();
        let error = crate::Error::from(crate::volume::Error::plugin("db")(missing));

        assert!(error.to_string().starts_with("volume plugin \"shelf\" not found in"), "{error}");
        assert_eq!(error.verdict(), crate::Verdict::Reject);
    }
}
