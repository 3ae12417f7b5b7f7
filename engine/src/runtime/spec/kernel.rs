//! The version of the running kernel.

/// The major and the minor number.
pub(super) type Version = (u32, u32);

pub(super) fn version() -> Version {
    let name = nix::sys::utsname::uname().ok();
    name.and_then(|name| parse(name.release().to_str()?)).unwrap_or_default()
}

/// Reads the beginning of `4.8` or `6.1.0-18-amd64`.
pub(super) fn parse(text: &str) -> Option<Version> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
