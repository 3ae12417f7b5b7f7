//! Decides which variant of an image a machine runs, by containerd's rules.
//!
//! A machine also runs the images of its 32-bit predecessors, if there is no better one.

use serde::{Deserialize, Serialize};

const LINUX: &str = "linux";
/// The words that name a platform by themselves.
const SYSTEMS: [&str; 4] = [LINUX, "darwin", "freebsd", "windows"];
const ARCHITECTURES: [&str; 9] =
    ["386", "amd64", "arm", "arm64", "loong64", "mips64le", "ppc64le", "riscv64", "s390x"];
/// The variants of 32-bit ARM. Each runs those after it.
const ARM_VARIANTS: [&str; 4] = ["v8", "v7", "v6", "v5"];

/// An entry of an index has these fields, and so has the configuration of an image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Platform {
    pub os: String,
    pub architecture: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub variant: String,
}

impl Platform {
    /// The platform of this machine.
    pub fn own() -> Self {
        match std::env::consts::ARCH {
            "arm" => {
                let machine =
                    nix::sys::utsname::uname().map(|name| name.machine().to_string_lossy().into_owned());
                // A 32-bit system may have a 64-bit kernel.
                Self::linux(&machine.unwrap_or_default().replace("aarch64", "armv8l"), "")
            }
            architecture => Self::linux(architecture, ""),
        }
    }

    fn linux(architecture: &str, variant: &str) -> Self {
        Self { os: LINUX.into(), architecture: architecture.into(), variant: variant.into() }.normalized()
    }

    /// The same platform with Go's names, and without a variant that every CPU of the architecture has.
    pub(super) fn normalized(&self) -> Self {
        let (architecture, variant) =
            (self.architecture.to_ascii_lowercase(), self.variant.to_ascii_lowercase());
        let (architecture, variant) = match (architecture.as_str(), variant.trim_start_matches('v')) {
            ("x86_64" | "x86-64" | "amd64", "" | "1") => ("amd64", ""),
            ("x86_64" | "x86-64", level) => ("amd64", level),
            ("i386" | "x86" | "386", _) => ("386", ""),
            ("aarch64" | "arm64", "" | "8" | "8.0") => ("arm64", ""),
            ("aarch64", level) => ("arm64", level),
            ("armv8l", _) => ("arm", "8"),
            ("armhf" | "armv7l", _) | ("arm", "") => ("arm", "7"),
            ("armel" | "armv6l", _) => ("arm", "6"),
            other => other,
        };
        Self {
            os: if self.os.is_empty() { LINUX.into() } else { self.os.to_ascii_lowercase() },
            architecture: architecture.into(),
            variant: if variant.is_empty() { String::new() } else { format!("v{variant}") },
        }
    }

    /// The platforms whose images a machine of this one runs, the best first.
    fn runnable(&self) -> Vec<Self> {
        let arm = ARM_VARIANTS.into_iter().map(|variant| Self::linux("arm", variant));
        match self.architecture.as_str() {
            "amd64" => vec![self.clone(), Self::linux("386", "")],
            "arm64" => std::iter::once(self.clone()).chain(arm).collect(),
            "arm" => arm.skip_while(|platform| platform != self).collect(),
            _ => vec![self.clone()],
        }
    }

    /// Returns whether a machine of this platform runs some variant of `architecture`. Every machine runs an
    /// image that names none.
    pub(super) fn runs(&self, architecture: &str) -> bool {
        let wanted = Self::linux(architecture, "").architecture;
        wanted.is_empty() || self.runnable().iter().any(|platform| platform.architecture == wanted)
    }

    /// The entry of an index for a machine of this platform. An entry without a platform is the last resort.
    pub(super) fn choose<'a, T: AsRef<Option<Self>>>(&self, entries: &'a [T]) -> Option<&'a T> {
        let runnable = self.runnable();
        let rank = |entry: &T| match entry.as_ref().as_ref().map(Self::normalized) {
            Some(platform) => runnable.iter().position(|other| *other == platform),
            None => Some(runnable.len()),
        };
        let ranked = entries.iter().filter_map(|entry| Some((rank(entry)?, entry)));
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, entry)| entry)
    }

    /// Reads a text such as `linux`, `amd64` or `linux/arm64/v8`. What it leaves out is as on this machine.
    pub fn parse(text: &str) -> Option<Self> {
        let own = Self::own();
        let text = text.to_ascii_lowercase();
        let (os, platform) = match Vec::from_iter(text.trim_end_matches('/').split('/'))[..] {
            [os] if SYSTEMS.contains(&os) => (os, own.clone()),
            [word] => {
                (LINUX, Some(Self::linux(word, "")).filter(|it| ARCHITECTURES.contains(&&*it.architecture))?)
            }
            [os, architecture] => (os, Self::linux(architecture, "")),
            [os, architecture, variant] => {
                return Some(Self { os: os.into(), ..Self::linux(architecture, variant) });
            }
            _ => return None,
        };
        let platform = if platform.architecture == own.architecture { own } else { platform };
        Some(Self { os: os.into(), ..platform })
    }
}

impl std::fmt::Display for Platform {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let slash = if self.variant.is_empty() { "" } else { "/" };
        write!(f, "{}/{}{slash}{}", self.os, self.architecture, self.variant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::manifest::Descriptor;

    #[test]
    fn a_machine_runs_only_its_architecture_and_the_predecessor() {
        let images = ["", "amd64", "x86_64", "386", "arm64", "AArch64", "arm", "riscv64"];
        for (machine, expected) in
            [("x86_64", ["", "amd64", "x86_64", "386"]), ("aarch64", ["", "arm64", "AArch64", "arm"])]
        {
            let machine = Platform::linux(machine, "");
            assert_eq!(Vec::from_iter(images.into_iter().filter(|image| machine.runs(image))), expected);
        }
    }

    /// `-` is an entry without a platform.
    fn entry(text: &str) -> Descriptor {
        let mut parts = text.split('/').map(str::to_owned);
        let [os, architecture, variant] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        let platform = (text != "-").then_some(Platform { os, architecture, variant });
        Descriptor { digest: text.into(), platform, ..Descriptor::default() }
    }

    #[test]
    fn each_machine_chooses_the_best_variant_that_it_runs() {
        for (machine, index, expected) in [
            (
                "x86_64",
                "windows/amd64 linux/amd64/v3 - linux/386 linux/amd64 linux/amd64/v1",
                Some("linux/amd64"),
            ),
            ("x86_64", "linux/arm64 - linux/386", Some("linux/386")),
            ("x86_64", "Linux/X86_64", Some("Linux/X86_64")),
            ("x86_64", "linux/s390x -", Some("-")),
            ("x86_64", "linux/arm/v7 linux/amd64/v8 unknown/unknown", None),
            ("aarch64", "linux/arm/v7 linux/amd64 linux/arm64/v8", Some("linux/arm64/v8")),
            ("aarch64", "linux/arm/v6 linux/arm/v7 linux/arm64/v9", Some("linux/arm/v7")),
            ("aarch64", "linux/386 linux/amd64", None),
            ("armv7l", "linux/arm64 linux/arm/v8 linux/arm/v6 linux/arm", Some("linux/arm")),
            ("armv6l", "linux/arm/v7 linux/arm/5", Some("linux/arm/5")),
            ("armv6l", "linux/armhf", None),
            ("riscv64", "linux/amd64 linux/riscv64", Some("linux/riscv64")),
        ] {
            let entries = Vec::from_iter(index.split(' ').map(entry));
            let chosen = Platform::linux(machine, "").choose(&entries).map(|entry| entry.digest.as_str());
            assert_eq!(chosen, expected, "{machine}: {index}");
        }
    }

    #[test]
    fn a_platform_has_several_names() {
        let parse = |text| Platform::parse(text).map(|platform| platform.to_string());

        for name in ["arm64", "Linux/aarch64", "linux/arm64/v8", "linux/arm64/"] {
            assert_eq!(parse(name).unwrap(), "linux/arm64", "{name}");
        }
        for name in ["linux/arm/v6", "linux/arm64/v9", "windows/amd64"] {
            assert_eq!(parse(name).unwrap(), name);
        }
        assert_eq!(Platform::parse("linux"), Some(Platform::own()));
        assert_eq!(["", "nothing", "a/b/c/d"].map(parse), [None, None, None]);
    }
}
