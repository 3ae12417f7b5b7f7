//! Names a service for which the user has given no name.

use super::ServiceId;

/// Makes a name from that of the image: `registry.example:5000/team/web.site:1.2` gives for example
/// `web-site-k3x9p`.
pub fn default_service_name(image: &str, random: u128) -> String {
    /// A DNS label has at most 63 characters, so there is room for the suffix.
    const MAX_LENGTH: usize = 40;
    let last = image.rsplit('/').next().unwrap_or_default();
    let name = last.split([':', '@']).next().unwrap_or_default();
    // The managers shall refuse an invalid image, and not a name that the user has not given.
    let is_usable = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let name = if is_usable { name } else { "service" };
    let prefix = name.chars().map(|c| if c == '.' { '-' } else { c }).take(MAX_LENGTH);
    let id = ServiceId::from_random(random);
    let suffix = id.as_str().chars().rev().take(5);
    prefix.chain(['-']).chain(suffix).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_name_is_that_of_the_image_with_a_suffix() {
        for (image, begins) in [
            ("nginx", "nginx-"),
            ("registry.example:5000/team/web.site:1.2", "web-site-"),
            ("web@sha256:0123", "web-"),
        ] {
            let (one, other) = (default_service_name(image, 1), default_service_name(image, 2));
            assert!(one.starts_with(begins) && one.len() == begins.len() + 5, "{one}");
            assert_ne!(one, other);
        }
    }
}
