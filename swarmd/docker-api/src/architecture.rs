//! Names CPU architectures as Docker does.

/// Translates the kernel's name into Go's.
pub fn go_name(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
