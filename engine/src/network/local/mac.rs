//! Reads MAC addresses, and stores them as text.

use ethernet::Mac;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Reads an address that an interface can have, with colons or dashes.
pub fn parse_mac(text: &str) -> Option<Mac> {
    let octet = |part: &str| {
        let is_octet = part.len() == 2 && part.bytes().all(|digit| digit.is_ascii_hexdigit());
        u8::from_str_radix(part, 16).ok().filter(|_| is_octet)
    };
    let octets: Vec<u8> = text.trim().split([':', '-']).map(octet).collect::<Option<_>>()?;
    let octets: [u8; 6] = octets.try_into().ok()?;
    let is_group = octets[0] & 1 == 1;
    (!is_group && octets != [0; 6]).then_some(Mac(octets))
}

/// A locally administered address.
pub fn random() -> Mac {
    let [a, b, c, d, e] = rand::random();
    Mac([0x02, a, b, c, d, e])
}

pub fn serialize<S: Serializer>(mac: &Option<Mac>, serializer: S) -> Result<S::Ok, S::Error> {
    mac.map(|mac| mac.to_string()).serialize(serializer)
}

pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Mac>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.map(|text| parse_mac(&text).ok_or_else(|| D::Error::custom("invalid MAC address"))).transpose()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_addresses_of_interfaces_are_read(octets: [u8; 6], other in "[0-9a-g:+é]{0,16}") {
            let text = Mac(octets).to_string();
            let expected = (octets[0] % 2 == 0).then_some(Mac(octets));
            prop_assert_eq!(parse_mac(&text), expected);
            prop_assert_eq!(parse_mac(&text.to_uppercase().replace(':', "-")), expected);
            prop_assert_eq!(parse_mac(&other), None);
        }
    }
}
