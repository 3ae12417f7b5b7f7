//! Finds and calls the plugins of networks and volumes. Docker's protocol for them is JSON in HTTP `POST` requests.
//!
//! A plugin is looked up and activated for each change, so it may start after swarmd and may be replaced at any time.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::future::join_all;
use reqwest::StatusCode;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

/// The variable with the directories of plugins, separated by colons.
const PATH_VARIABLE: &str = "SWARMD_PLUGIN_PATH";
const DOCKERS_PATH: &str = "/run/docker/plugins:/etc/docker/plugins:/usr/lib/docker/plugins";
const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";
/// The same as Docker's.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which a plugin that has not started is waited for, as in Docker.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const START_POLL: ExponentialBuilder =
    backoff::between(Duration::from_millis(50), Duration::from_millis(500));
/// The time that a plugin has to say of which kind it is. The node's registration waits for that.
const KIND_TIMEOUT: Duration = Duration::from_millis(500);
const MAX_ANSWER_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("plugin \"{name}\" not found in {searched}")]
    NotFound { name: String, searched: String },
    #[error("plugin {name}: {call}: {reason}")]
    Call { name: String, call: &'static str, reason: String },
    #[error("plugin {name}: {call}: {reason}")]
    NotListening { name: String, call: &'static str, reason: String },
    #[error("plugin {name}: Plugin.Activate: it does not implement {interface}")]
    OtherKind { name: String, interface: String },
}

pub(super) struct Plugins {
    directories: Vec<PathBuf>,
}

/// A plugin that has been activated.
pub(super) struct Plugin {
    pub name: String,
    http: reqwest::Client,
    base_url: String,
    timeout: Duration,
}

/// The answer to a call. The names of its fields are read in any letter case, and `null` is the same as no field.
pub(super) struct Answer<'a> {
    pub plugin: &'a Plugin,
    pub call: &'static str,
    pub json: Value,
}

/// The directories in which plugins are looked for.
pub(crate) fn directories_from_environment() -> Vec<PathBuf> {
    let path = std::env::var_os(PATH_VARIABLE).unwrap_or_else(|| DOCKERS_PATH.into());
    std::env::split_paths(&path).filter(|directory| directory.is_absolute()).collect()
}

impl Plugins {
    pub(super) fn new(directories: Vec<PathBuf>) -> Self {
        Self { directories }
    }

    /// `interface` is `NetworkDriver`, `IpamDriver` or `VolumeDriver`.
    pub(super) async fn activate(&self, name: &str, interface: &str) -> Result<Plugin, Error> {
        self.activate_within(name, interface, TIMEOUT).await
    }

    /// Like [`activate`](Self::activate), but waits for a plugin that has not started yet, as after a boot. Calls that only read
    /// or free something do not wait.
    pub(super) async fn activate_when_started(&self, name: &str, interface: &str) -> Result<Plugin, Error> {
        let (deadline, mut pauses) = (Instant::now() + START_TIMEOUT, START_POLL.build());
        loop {
            match self.activate(name, interface).await {
                Err(Error::NotFound { .. } | Error::NotListening { .. }) if Instant::now() < deadline => {
                    backoff::sleep(&mut pauses).await;
                }
                activated => return activated,
            }
        }
    }

    /// The plugins that answer and have the interface, by name. `timeout` applies to their further calls too.
    pub(super) async fn activate_all(&self, interface: &str, timeout: Duration) -> Vec<Plugin> {
        let names = self.names();
        let activated = join_all(names.iter().map(|name| self.activate_within(name, interface, timeout)));
        activated.await.into_iter().flatten().collect()
    }

    /// The plugins of all kinds that have a socket or a file with their address. No plugin is called.
    pub(super) fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for directory in &self.directories {
            let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
            let candidates = entries.filter_map(|entry| plugin_name(&entry.path()));
            names.extend(candidates.filter(|name| address(directory, name).is_some()));
        }
        names
    }

    /// Returns the plugins among `names` that may have the interface. A plugin that does not answer counts, since it may be starting.
    pub(super) async fn of_kind(&self, names: &BTreeSet<String>, interface: &str) -> BTreeSet<String> {
        let answers =
            join_all(names.iter().map(|name| self.activate_within(name, interface, KIND_TIMEOUT))).await;

        let fitting =
            names.iter().zip(answers).filter(|(_, answer)| !matches!(answer, Err(Error::OtherKind { .. })));
        fitting.map(|(name, _)| name.clone()).collect()
    }

    async fn activate_within(&self, name: &str, interface: &str, timeout: Duration) -> Result<Plugin, Error> {
        const CALL: &str = "Plugin.Activate";
        let failed = |reason| Error::Call { name: name.to_owned(), call: CALL, reason };
        let is_file_name = !name.starts_with('.') && !name.contains('/');
        let found =
            self.directories.iter().filter(|_| is_file_name).find_map(|directory| address(directory, name));
        let address = found.ok_or_else(|| {
            let searched =
                Vec::from_iter(self.directories.iter().map(|directory| directory.display().to_string()));
            Error::NotFound { name: name.to_owned(), searched: searched.join(", ") }
        })?;
        let plugin = address.and_then(|address| Plugin::new(name, &address, timeout)).map_err(failed)?;
        let implements: Vec<String> = plugin.call(CALL, Value::Null).await?.get(&["Implements"])?;
        if implements.iter().any(|implemented| implemented.eq_ignore_ascii_case(interface)) {
            return Ok(plugin);
        }
        Err(Error::OtherKind { name: name.to_owned(), interface: interface.to_owned() })
    }
}

/// The plugin that a file or a subdirectory may stand for.
fn plugin_name(path: &Path) -> Option<String> {
    let name = if path.is_dir() { path.file_name() } else { path.file_stem() };
    name?.to_str().map(str::to_owned)
}

/// The URL of the plugin, if the directory has its socket or a file with its address.
fn address(directory: &Path, name: &str) -> Option<Result<String, String>> {
    let find = |extension| {
        let file = format!("{name}.{extension}");
        [directory.join(&file), directory.join(name).join(&file)].into_iter().find(|path| path.exists())
    };
    let read = |path: PathBuf| match std::fs::read_to_string(&path) {
        Ok(text) => Ok(text.trim_start_matches('\u{feff}').trim().to_owned()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    };
    let of_json = |text: String| {
        let json: Value =
            serde_json::from_str(&text).map_err(|error| format!("{name}.json is invalid: {error}"))?;
        if member(&json, "TLSConfig").is_some() {
            return Err("this version of swarmd does not support TLSConfig".to_owned());
        }
        member(&json, "Addr")
            .and_then(Value::as_str)
            .map(str::to_owned)
            .ok_or_else(|| format!("{name}.json has no Addr"))
    };
    let socket = find("sock").map(|socket| Ok(format!("unix://{}", socket.display())));
    socket
        .or_else(|| find("spec").map(read))
        .or_else(|| find("json").map(|path| read(path).and_then(of_json)))
}

impl Plugin {
    fn new(name: &str, address: &str, timeout: Duration) -> Result<Self, String> {
        let builder = reqwest::Client::builder()
            .no_proxy()
            .tls_certs_only([])
            .redirect(reqwest::redirect::Policy::none());
        let (builder, host) = match address.split_once("://") {
            Some(("unix", socket)) => (builder.unix_socket(Path::new(socket)), "plugin"),
            Some(("tcp" | "http", host)) => (builder, host.trim_end_matches('/')),
            _ => {
                return Err(format!(
                    "its address {address:?} does not begin with unix://, tcp:// or http://"
                ));
            }
        };
        let http = builder.build().map_err(|error| proto::with_causes(&error))?;
        Ok(Self { name: name.to_owned(), http, base_url: format!("http://{host}"), timeout })
    }

    /// Sets the time that each further call may take.
    pub(super) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(super) async fn call(&self, call: &'static str, request: Value) -> Result<Answer<'_>, Error> {
        self.call_if_known(call, request)
            .await?
            .ok_or_else(|| self.error(call, "the plugin does not know this call"))
    }

    /// None if the plugin does not know the call.
    pub(super) async fn call_if_known(
        &self,
        call: &'static str,
        request: Value,
    ) -> Result<Option<Answer<'_>>, Error> {
        let (status, body) = self.post(call, &request).await?;
        if status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let json = if body.trim_ascii().is_empty() { Ok(Value::Null) } else { serde_json::from_slice(&body) };
        let said = |json| {
            ["Err", "Error"]
                .into_iter()
                .find_map(|name| member(json, name)?.as_str().filter(|text| !text.is_empty()))
        };
        if let Some(reason) = json.as_ref().ok().and_then(said) {
            return Err(self.error(call, reason));
        }
        match json {
            Ok(json) if status.is_success() => Ok(Some(Answer { plugin: self, call, json })),
            _ => Err(self.error(call, format!("{status}: {:.200}", String::from_utf8_lossy(&body).trim()))),
        }
    }

    /// For calls that free something: a plugin that fails must not keep a container or a network from being removed.
    pub(super) async fn call_or_warn(&self, call: &'static str, request: Value) {
        if let Err(error) = self.call(call, request).await {
            warn(&error);
        }
    }

    async fn post(&self, call: &'static str, request: &Value) -> Result<(StatusCode, Vec<u8>), Error> {
        let failed = |error: reqwest::Error| match error.is_connect() {
            true => Error::NotListening {
                name: self.name.clone(),
                call,
                reason: proto::with_causes(&error.without_url()),
            },
            false => self.error(call, proto::with_causes(&error.without_url())),
        };
        let post = self
            .http
            .post(format!("{}/{call}", self.base_url))
            .timeout(self.timeout)
            .header(ACCEPT, MEDIA_TYPE);
        let mut response =
            post.header(CONTENT_TYPE, MEDIA_TYPE).body(request.to_string()).send().await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            body.extend(chunk);
            if body.len() > MAX_ANSWER_BYTES {
                return Err(self.error(call, format!("the answer has more than {MAX_ANSWER_BYTES} bytes")));
            }
        }
        Ok((response.status(), body))
    }

    fn error(&self, call: &'static str, reason: impl Into<String>) -> Error {
        Error::Call { name: self.name.clone(), call, reason: reason.into() }
    }
}

impl Answer<'_> {
    /// The field with this path, or the default of its type.
    pub(super) fn get<T: DeserializeOwned + Default>(&self, path: &[&str]) -> Result<T, Error> {
        let value = path.iter().try_fold(&self.json, |json, name| member(json, name));
        let read = value.map(T::deserialize).transpose();
        Ok(read
            .map_err(|error| self.error(format!("invalid {}: {error}", path.join("."))))?
            .unwrap_or_default())
    }

    /// None if the field is empty.
    pub(super) fn parse<T>(
        &self,
        path: &[&str],
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let text: String = self.get(path)?;
        if text.is_empty() {
            return Ok(None);
        }
        parse(&text).map(Some).ok_or_else(|| self.error(format!("invalid {}: {text:?}", path.join("."))))
    }

    pub(super) fn require<T>(
        &self,
        path: &[&str],
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, Error> {
        self.parse(path, parse)?.ok_or_else(|| self.error(format!("the answer has no {}", path.join("."))))
    }

    pub(super) fn error(&self, reason: String) -> Error {
        self.plugin.error(self.call, reason)
    }
}

fn member<'a>(json: &'a Value, name: &str) -> Option<&'a Value> {
    let mut members = json.as_object()?.iter();
    members.find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null()).map(|(_, value)| value)
}

pub(super) fn warn(error: &impl std::error::Error) {
    tracing::warn!(%error, "a plugin may keep what is no longer used");
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn a_plugin_that_starts_late_is_waited_for() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let directory = tempfile::tempdir().unwrap();
        let (plugins, socket) =
            (Plugins::new(vec![directory.path().into()]), directory.path().join("late.sock"));
        let mut waiting = Box::pin(plugins.activate_when_started("late", "VolumeDriver"));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        // A plugin that has ended leaves its socket behind.
        drop(UnixListener::bind(&socket).unwrap());
        assert!(matches!(plugins.activate("late", "VolumeDriver").await, Err(Error::NotListening { .. })));
        std::fs::remove_file(&socket).unwrap();
        let listener = UnixListener::bind(&socket).unwrap();
        let serving = async {
            let (mut client, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !request.ends_with(b"null") {
                assert!(client.read_buf(&mut request).await.unwrap() > 0);
            }
            client.write_all(b"HTTP/1.0 200 OK\r\n\r\n{\"implements\":[\"VolumeDriver\"]}").await.unwrap();
        };
        assert_eq!(tokio::join!(waiting, serving).0.unwrap().name, "late");
    }
}
