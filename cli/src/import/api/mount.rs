//! The mounts of a service.

use std::path::Path;

use docker_json::answer::common::Map;

use super::common::Driver;

objects! {
    pub struct Mount {
        kind: String = "Type",
        /// Empty for an unnamed volume.
        source: String = "Source",
        target: String = "Target",
        read_only: bool = "ReadOnly",
        consistency: Option<String> = "Consistency",
        bind_options: Option<BindOptions> = "BindOptions",
        volume_options: Option<VolumeOptions> = "VolumeOptions",
        tmpfs_options: Option<TmpfsOptions> = "TmpfsOptions",
    }

    pub struct BindOptions {
        propagation: Option<String> = "Propagation",
        non_recursive: bool = "NonRecursive",
        create_mountpoint: Option<bool> = "CreateMountpoint",
    }

    pub struct VolumeOptions {
        no_copy: Option<bool> = "NoCopy",
        labels: Map = "Labels",
        subpath: Option<String> = "Subpath",
        driver: Option<Driver> = "DriverConfig",
    }

    pub struct TmpfsOptions {
        size_bytes: Option<i64> = "SizeBytes",
        mode: Option<u32> = "Mode",
    }
}

impl Mount {
    pub fn bind(source: &str, target: &str) -> Self {
        Self { kind: "bind".into(), source: source.into(), target: target.into(), ..Self::default() }
    }

    pub fn volume(source: &str, target: &str) -> Self {
        Self { kind: "volume".into(), source: source.into(), target: target.into(), ..Self::default() }
    }

    pub fn read_only(self) -> Self {
        Self { read_only: true, ..self }
    }

    /// Leaves out the mounts below the source.
    pub fn non_recursive(mut self) -> Self {
        self.bind_options.get_or_insert_default().non_recursive = true;
        self
    }

    /// Keeps the image's files out of an empty volume.
    pub fn no_copy(mut self) -> Self {
        self.volume_options.get_or_insert_default().no_copy = Some(true);
        self
    }

    pub fn is_bind(&self) -> bool {
        self.kind == "bind"
    }

    pub fn is_volume(&self) -> bool {
        self.kind == "volume"
    }

    pub fn has_target(&self, path: &str) -> bool {
        Path::new(&self.target) == Path::new(path)
    }

    pub fn is_local_volume(&self) -> bool {
        let driver = self.driver().and_then(|driver| driver.name.as_deref());
        self.is_volume() && matches!(driver, None | Some("" | "local"))
    }

    pub fn driver_option(&self, key: &str) -> Option<&str> {
        self.driver()?.options.get(key).map(String::as_str)
    }

    pub fn set_label(&mut self, key: &str, value: &str) {
        self.volume_options.get_or_insert_default().labels.insert(key.into(), value.into());
    }

    pub fn remove_label(&mut self, key: &str) -> Option<String> {
        self.volume_options.as_mut()?.labels.remove(key)
    }

    fn driver(&self) -> Option<&Driver> {
        self.volume_options.as_ref()?.driver.as_ref()
    }
}
