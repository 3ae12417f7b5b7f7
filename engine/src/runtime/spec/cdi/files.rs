//! Reads the specification files of the Container Device Interface, and finds devices in them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::Edits;
use crate::{Error, go_json};

const MAX_FILE_BYTES: u64 = 8 << 20;
/// The number of known names that an error shows.
const MAX_SHOWN: usize = 16;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SpecFile {
    /// `vendor/class`.
    kind: String,
    devices: Vec<Device>,
    /// They apply once if a container has any device of the file.
    container_edits: Option<Edits>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Device {
    name: String,
    container_edits: Edits,
}

/// The edits for the devices with these names. A later file takes precedence. The files are read each time, since drivers rewrite them.
pub(in crate::runtime) fn resolve(directories: &[PathBuf], names: &[String]) -> Result<Vec<Edits>, Error> {
    let (mut files, mut problems) = (Vec::new(), Vec::new());
    for path in directories.iter().flat_map(|directory| spec_files(directory)) {
        match read(&path) {
            Ok(file) => files.push(file),
            Err(reason) => problems.push(format!("; {} cannot be read: {reason}", path.display())),
        }
    }
    select(&files, names).map_err(|reason| {
        let searched = Vec::from_iter(directories.iter().map(|directory| directory.to_string_lossy()));
        Error::config("device", format!("{reason} in {}{}", searched.join(" and "), problems.concat()))
    })
}

fn spec_files(directory: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|kind| kind == "json" || kind == "yaml")).collect()
}

fn read(path: &Path) -> Result<SpecFile, String> {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text));
    if read.map_err(|error| error.to_string())? as u64 > MAX_FILE_BYTES {
        return Err(format!("it has more than {MAX_FILE_BYTES} bytes"));
    }
    parse(&text, path.extension().is_some_and(|kind| kind == "json"))
}

pub(super) fn parse(text: &str, is_json: bool) -> Result<SpecFile, String> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let parsed = match is_json {
        true => go_json::from_slice(text.as_bytes()).map_err(|error| error.to_string()),
        false => serde_saphyr::from_str(text).map_err(|error| error.to_string()),
    };
    // Further lines quote the file.
    parsed.map_err(|reason| reason.lines().next().unwrap_or_default().to_owned())
}

pub(super) fn select(files: &[SpecFile], names: &[String]) -> Result<Vec<Edits>, String> {
    let mut known = BTreeMap::new();
    for (index, file) in files.iter().enumerate() {
        known.extend(
            file.devices.iter().map(|device| (format!("{}={}", file.kind, device.name), (index, device))),
        );
    }
    let (mut edits, mut used_files, mut used_names) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for name in names.iter().filter(|name| used_names.insert(*name)) {
        let Some((index, device)) = known.get(name) else {
            let mut shown = Vec::from_iter(known.keys().map(String::as_str).take(MAX_SHOWN));
            shown.extend((known.len() > MAX_SHOWN).then_some("more"));
            let shown = if shown.is_empty() { "none".to_owned() } else { shown.join(", ") };
            return Err(format!("{name} is no CDI device of this node, which has {shown}"));
        };
        if used_files.insert(*index) {
            edits.extend(files[*index].container_edits.clone());
        }
        edits.push(device.container_edits.clone());
    }
    Ok(edits)
}

#[cfg(any(test, feature = "fuzzing"))]
pub(super) const EXAMPLE: &str = "cdiVersion: 0.7.0
kind: example.com/gpu
containerEdits:
  env: [DRIVER=1]
  mounts: [{hostPath: /lib/a.so, containerPath: /usr/lib/a.so, options: [ro, bind]}]
  hooks: [{hookName: createContainer, path: /bin/true, args: ['true', --link]}]
devices:
- name: 0
  containerEdits:
    deviceNodes: [{path: /dev/gpu0, type: c, major: 195, minor: 0, permissions: rw}]
    additionalGids: [44, 0]
- name: all
  containerEdits:
    env: [DRIVER=2]
";

/// Each device of a file is found by its name.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) const CDI_FILES: fuzz_target::Target = fuzz_target::Target {
    name: "cdi-files",
    seeds: || {
        fuzz_target::texts(&[EXAMPLE, r#"{"kind":"a/b","devices":[{"name":"c","containerEdits":{}}]}"#])
    },
    check: |input| {
        let file = parse(str::from_utf8(input).ok()?, input.starts_with(b"{")).ok()?;
        let names =
            Vec::from_iter(file.devices.iter().map(|device| format!("{}={}", file.kind, device.name)));
        assert!(select(&[file], &names).is_ok_and(|edits| edits.len() <= names.len() + 1));
        Some(())
    },
};
