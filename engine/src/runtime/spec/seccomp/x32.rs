//! Finds out whether the kernel runs programs of the x32 ABI, which most distributions have switched off.
//!
//! The OCI runtime compiles the seccomp profile at each start and each exec, and the rules for x32 are two fifths of that work.

use std::fs::File;
use std::io::read_to_string;
use std::sync::LazyLock;

use flate2::read::GzDecoder;

/// Returns true as well if the kernel's configuration cannot be read.
pub(super) fn may_be_enabled() -> bool {
    static ENABLED: LazyLock<bool> = LazyLock::new(|| {
        let command_line = std::fs::read_to_string("/proc/cmdline").unwrap_or_default();
        kernel_config().is_none_or(|config| is_enabled(&config, &command_line))
    });
    *ENABLED
}

fn kernel_config() -> Option<String> {
    let built_in = File::open("/proc/config.gz").and_then(|file| read_to_string(GzDecoder::new(file)));
    let installed = |_| {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
        std::fs::read_to_string(format!("/boot/config-{}", release.trim()))
    };
    built_in.or_else(installed).ok()
}

fn is_enabled(config: &str, command_line: &str) -> bool {
    let has = |setting: &str| config.lines().any(|line| line == setting);
    // Linux 5.18 has renamed the option.
    let is_built = has("CONFIG_X86_X32_ABI=y") || has("CONFIG_X86_X32=y");
    // Debian's kernels have the ABI, but need a parameter to enable it.
    is_built && (!has("CONFIG_X86_X32_DISABLED=y") || command_line.contains("syscall.x32"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_and_the_command_line_decide() {
        let debian = "CONFIG_X86_X32_ABI=y\nCONFIG_X86_X32_DISABLED=y\n";
        for (config, command_line, expected) in [
            ("# CONFIG_X86_X32_ABI is not set\n", "syscall.x32=y", false),
            ("CONFIG_X86_X32_ABI=y\n", "", true),
            ("CONFIG_X86_X32=y\n", "", true),
            (debian, "quiet", false),
            (debian, "quiet syscall.x32=y", true),
        ] {
            assert_eq!(is_enabled(config, command_line), expected, "{config:?} {command_line:?}");
        }
    }
}
