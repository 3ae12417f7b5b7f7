//! Turns the keys of `ExposedPorts` into single ports. Images may have anything there, and Docker's newer clients fail on
//! a key that is not one port.

use crate::networks::endpoints::parse_port;

/// Returns each port once, as in `80/tcp`. A range such as `8000-8002` is expanded, and any other key is dropped.
pub fn single(keys: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    let mut ranges = Vec::from_iter(keys.into_iter().filter_map(|key| range(key.as_ref())));
    ranges.sort_unstable();

    let mut ports: Vec<(&str, u16)> = Vec::new();
    for (protocol, first, last) in ranges {
        // Skipping what is listed keeps the work small, however many ranges overlap.
        let listed = ports.last().filter(|(of, _)| *of == protocol).map_or(0, |(_, number)| *number);
        if listed < last {
            ports.extend((first.max(listed + 1)..=last).map(|number| (protocol, number)));
        }
    }
    ports.into_iter().map(|(protocol, number)| format!("{number}/{protocol}")).collect()
}

/// The protocol, the first port and the last one.
fn range(key: &str) -> Option<(&'static str, u16, u16)> {
    let (first, last) = key.split_once('-').unzip();
    let last = parse_port(last.unwrap_or(key)).ok()?;
    let first = first.map_or(Some(last.container_port), |first| first.parse().ok())?;

    (1..=last.container_port).contains(&first).then(|| (last.protocol.name(), first, last.container_port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_expanded_and_other_keys_are_dropped() {
        let keys = ["33060-33061/tcp", "33061-33062", "53/UDP", "80", "65535", "65535/tcp"];
        let expected = ["80/tcp", "33060/tcp", "33061/tcp", "33062/tcp", "65535/tcp", "53/udp"];
        assert_eq!(single(keys), expected);

        assert_eq!(
            single(["", "http", "0", "0-2", "9-8", "1-2-3", "80/icmp", "$PORT/tcp", "70000"]),
            [""; 0]
        );
    }
}
