//! Reads the options of a network's driver.
//!
//! An option in Docker's namespace that is not obeyed is refused. Others are only kept, as in Docker, since tools use them as notes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use netdriver::{GatewayMode, GatewayModes, Subnet};

use super::Error;
use super::network::{BRIDGE, HOST, NULL_DRIVER, Network, NetworkSpec};
use crate::dns::SHORT_ID;
use crate::network::local::Pool;
use crate::network_config::{IpvlanMode, LocalDriver, LocalNetwork, MacvlanMode};

const MACVLAN: &str = "macvlan";
const IPVLAN: &str = "ipvlan";

pub const BRIDGE_NAME: &str = "com.docker.network.bridge.name";
pub const DEFAULT_BRIDGE: &str = "com.docker.network.bridge.default_bridge";
pub const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
pub const ICC: &str = "com.docker.network.bridge.enable_icc";
pub const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
const GATEWAY_MODE_IPV4: &str = "com.docker.network.bridge.gateway_mode_ipv4";
const GATEWAY_MODE_IPV6: &str = "com.docker.network.bridge.gateway_mode_ipv6";
const INHIBIT_IPV4: &str = "com.docker.network.bridge.inhibit_ipv4";
const HOST_ADDRESS: &str = "host_address";
const MTU: &str = "com.docker.network.driver.mtu";
const INTERFACE_PREFIX: &str = "com.docker.network.container_iface_prefix";
pub const ENABLE_IPV4: &str = "com.docker.network.enable_ipv4";
pub const ENABLE_IPV6: &str = "com.docker.network.enable_ipv6";
pub const DOCKERS_NAMESPACE: &str = "com.docker.network.";
pub const DEFAULT_INTERFACE_PREFIX: &str = "eth";

const ROUTED: &str = "routed";
const ISOLATED: &str = "isolated";
const GATEWAY_MODES: [(&str, GatewayMode); 4] = [
    ("nat", GatewayMode::Nat),
    ("nat-unprotected", GatewayMode::NatUnprotected),
    (ROUTED, GatewayMode::Routed),
    // The network is internal, so the mode translates nothing.
    (ISOLATED, GatewayMode::Nat),
];
const MACVLAN_MODES: [(&str, MacvlanMode); 4] = [
    ("bridge", MacvlanMode::Bridge),
    ("vepa", MacvlanMode::Vepa),
    ("private", MacvlanMode::Private),
    ("passthru", MacvlanMode::Passthru),
];
const IPVLAN_MODES: [(&str, IpvlanMode); 3] =
    [("l2", IpvlanMode::L2), ("l3", IpvlanMode::L3), ("l3s", IpvlanMode::L3s)];
/// `IFNAMSIZ` without the final zero.
const MAX_DEVICE_BYTES: usize = 15;
/// RFC 791 section 3.2 and RFC 8200 section 5.
const MIN_MTU: [u16; 2] = [68, 1280];

#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// None if the network has nothing in the kernel.
    pub driver: Option<LocalDriver>,
    pub mtu: Option<u16>,
    /// The address of published ports that name none; none for all addresses.
    pub host_address: Option<IpAddr>,
    /// The host's own addresses on a macvlan network.
    pub addresses_of_host: Vec<IpAddr>,
    pub interface_prefix: Option<String>,
    /// A macvlan or ipvlan network without a parent leads nowhere.
    pub is_isolated: bool,
}

/// The options that were not read yet.
struct Options<'a>(BTreeMap<&'a str, &'a str>);

impl Settings {
    pub fn is_plugin(&self) -> bool {
        self.driver == Some(LocalDriver::Remote)
    }

    pub fn read(network: &Network) -> Result<Self, Error> {
        let given = network.spec.options.iter().map(|(key, value)| (key.as_str(), value.trim()));
        let mut options =
            Options(given.filter(|(key, _)| ![ENABLE_IPV4, ENABLE_IPV6].contains(key)).collect());
        let mut settings = Self::default();
        settings.driver = Some(match network.spec.driver.as_str() {
            HOST | NULL_DRIVER => return Ok(settings),
            BRIDGE => {
                let address = options.take(HOST_BINDING, "an address", |text| text.parse::<IpAddr>().ok())?;
                settings.host_address =
                    address.filter(|address| !(address.is_ipv4() && address.is_unspecified()));
                options.bridge(network)?
            }
            MACVLAN => options.macvlan(network, &mut settings)?,
            IPVLAN => {
                options.choice("ipvlan_flag", &[("bridge", ())])?;
                let parent = options.parent(&mut settings)?;
                LocalDriver::Ipvlan { parent, mode: options.choice("ipvlan_mode", &IPVLAN_MODES)? }
            }
            // The options are the plugin's.
            _ => return Ok(Self { driver: Some(LocalDriver::Remote), ..settings }),
        });
        let least = MIN_MTU[usize::from(network.spec.ipv6)];
        let mtu = |text: &str| text.parse().ok().filter(|mtu| *mtu == 0 || *mtu >= least);
        settings.mtu = options.take(MTU, &format!("{least} to 65535 bytes"), mtu)?.filter(|mtu| *mtu != 0);
        let prefix = |text: &str| is_device_name(&format!("{text}00")).then(|| text.to_owned());
        settings.interface_prefix = options.take(INTERFACE_PREFIX, "the start of a device name", prefix)?;
        match options.0.iter().find(|(key, _)| key.starts_with(DOCKERS_NAMESPACE) || **key == HOST_ADDRESS) {
            Some((key, value)) => Err(Error::Unsupported(format!(
                "the option {key}={value} of the driver {}",
                network.spec.driver
            ))),
            None => Ok(settings),
        }
    }
}

impl Options<'_> {
    /// An empty value is the same as none.
    fn take<T>(
        &mut self,
        key: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let Some(text) = self.0.remove(key).filter(|text| !text.is_empty()) else { return Ok(None) };
        let invalid = || Error::Invalid(format!("invalid option {key}={text}: expected {expected}"));
        parse(text).map(Some).ok_or_else(invalid)
    }

    /// The first choice is the default.
    fn choice<T: Copy>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<T, Error> {
        let words = Vec::from_iter(choices.iter().map(|(word, _)| *word)).join(" or ");
        let find = |text: &str| choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        Ok(self.take(key, &words, find)?.unwrap_or(&choices[0]).1)
    }

    fn device(&mut self, key: &str) -> Result<Option<String>, Error> {
        let expected = "a device name of up to 15 letters, digits, dots, dashes and underscores";
        self.take(key, expected, |text| is_device_name(text).then(|| text.to_owned()))
    }

    fn parent(&mut self, settings: &mut Settings) -> Result<String, Error> {
        let parent = self.device("parent")?;
        settings.is_isolated = parent.is_none();
        Ok(parent.unwrap_or_default())
    }

    fn macvlan(&mut self, network: &Network, settings: &mut Settings) -> Result<LocalDriver, Error> {
        let mode = self.choice("macvlan_mode", &MACVLAN_MODES)?;
        let is_spare = |address: &IpAddr| {
            mode == MacvlanMode::Bridge
                && network.pool_of(*address).is_some_and(|pool| pool.is_spare(*address))
        };
        let addresses =
            |text: &str| text.split(',').map(|word| word.trim().parse().ok().filter(is_spare)).collect();
        let expected = "macvlan_mode=bridge, and addresses of the subnet that are outside of --ip-range or named by --aux-address";
        settings.addresses_of_host = self.take(HOST_ADDRESS, expected, addresses)?.unwrap_or_default();
        Ok(LocalDriver::Macvlan { parent: self.parent(settings)?, mode })
    }

    fn bridge(&mut self, network: &Network) -> Result<LocalDriver, Error> {
        let is_default = (DEFAULT_BRIDGE, if network.is_built_in() { "true" } else { "false" });
        self.0.retain(|key, value| (*key, *value) != is_default);

        // `NetworkSpec::leaves_host_out` obeys these.
        self.take(INHIBIT_IPV4, "true or false", flag)?;
        let is_isolated = |key: &&str| network.spec.option(key).eq_ignore_ascii_case(ISOLATED);
        if let Some(key) = [GATEWAY_MODE_IPV4, GATEWAY_MODE_IPV6].into_iter().find(is_isolated)
            && !network.spec.internal
        {
            return Err(Error::Invalid(format!(
                "{key}={ISOLATED} can only be used for an internal network: add --internal"
            )));
        }

        Ok(LocalDriver::Bridge {
            device: self.device(BRIDGE_NAME)?.unwrap_or_else(|| format!("br-{:.SHORT_ID$}", network.id)),
            masquerade: self.take(MASQUERADE, "true or false", flag)?.unwrap_or(true),
            icc: self.take(ICC, "true or false", flag)?.unwrap_or(true),
            modes: GatewayModes {
                ipv4: self.choice(GATEWAY_MODE_IPV4, &GATEWAY_MODES)?,
                ipv6: self.choice(GATEWAY_MODE_IPV6, &GATEWAY_MODES)?,
            },
        })
    }
}

pub fn is_plugin(driver: &str) -> bool {
    ![BRIDGE, HOST, NULL_DRIVER, MACVLAN, IPVLAN].contains(&driver)
}

/// The flag of `network create` that a node most likely needs for its own settings of the driver.
pub fn example(driver: &str) -> &'static str {
    if is_plugin(driver) { "-o <option>=<value>" } else { "-o parent=<device>" }
}

/// Reads the words that Docker accepts.
pub fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

/// The kernel allows more, but such names have a meaning in firewall rules and paths.
pub fn is_device_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=MAX_DEVICE_BYTES).contains(&name.len())
        && name.bytes().all(is_allowed)
        && !name.starts_with('.')
        && name != "lo"
}

impl NetworkSpec {
    /// Returns whether this is a bridge on which the host has no address of the family.
    pub(super) fn leaves_host_out(&self, is_ipv6: bool) -> bool {
        let mode = self.gateway_mode(is_ipv6);
        let is_inhibited = !is_ipv6 && flag(self.option(INHIBIT_IPV4)) == Some(true);
        self.driver == BRIDGE && (mode.eq_ignore_ascii_case(ISOLATED) || is_inhibited)
    }

    fn gateway_mode(&self, is_ipv6: bool) -> &str {
        self.option(if is_ipv6 { GATEWAY_MODE_IPV6 } else { GATEWAY_MODE_IPV4 })
    }

    fn option(&self, key: &str) -> &str {
        self.options.get(key).map_or("", |value| value.trim())
    }
}

impl Network {
    /// Returns whether this is a bridge that translates no family, and so uses no port of the host.
    pub fn is_routed(&self) -> bool {
        let is_routed = |pool: &Pool| self.spec.gateway_mode(pool.is_ipv6()).eq_ignore_ascii_case(ROUTED);
        self.spec.driver == BRIDGE && !self.spec.pools.is_empty() && self.spec.pools.iter().all(is_routed)
    }

    /// None for `host`, `none` and config-only networks, which have nothing in the kernel.
    pub(super) fn to_kernel(&self) -> Result<(Option<LocalNetwork>, Settings), Error> {
        let settings = Settings::read(self)?;
        let subnet = |pool: &Pool| Some(Subnet { net: pool.subnet, gateway: pool.gateway? });
        let has_host = |pool: &&Pool| !self.spec.leaves_host_out(pool.is_ipv6());
        let network = settings.driver.clone().map(|driver| LocalNetwork {
            id: self.id.clone(),
            name: self.spec.name.clone(),
            driver,
            subnets: self.spec.pools.iter().filter(has_host).filter_map(subnet).collect(),
            mtu: settings.mtu,
            host_addresses: settings.addresses_of_host.clone(),
            internal: self.spec.internal || settings.is_isolated,
        });
        Ok((network, settings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(driver: &str, key: &str, value: &str) -> Result<Settings, String> {
        let options = [(key.to_owned(), value.to_owned())].into();
        let (subnet, range) = ("10.1.0.0/24".parse().unwrap(), "10.1.0.128/25".parse().ok());
        let pools = vec![Pool { subnet, range, ..Pool::default() }];
        let spec = NetworkSpec { driver: driver.to_owned(), pools, options, ..NetworkSpec::default() };
        let network = Network { id: "ab".repeat(32), created: std::time::UNIX_EPOCH, spec };
        Settings::read(&network).map_err(|error| error.to_string())
    }

    #[test]
    fn options_are_obeyed_or_refused_by_name() {
        let bridge = LocalDriver::Bridge {
            device: "br-abababababab".to_owned(),
            masquerade: true,
            icc: false,
            modes: GatewayModes::default(),
        };
        assert_eq!(read("bridge", ICC, " False").unwrap().driver, Some(bridge));
        assert_eq!(read("macvlan", MTU, "1400").unwrap().mtu, Some(1400));
        assert_eq!(
            read("macvlan", HOST_ADDRESS, "10.1.0.9").unwrap().addresses_of_host,
            [IpAddr::from([10, 1, 0, 9])]
        );
        for (driver, key, value) in
            [("bridge", "note", "x"), ("bridge", GATEWAY_MODE_IPV6, "routed"), ("weave", MTU, "x")]
        {
            read(driver, key, value).unwrap();
        }
        for (driver, key, value) in [
            ("bridge", INHIBIT_IPV4, "perhaps"),
            ("bridge", GATEWAY_MODE_IPV4, "isolated"),
            ("bridge", DEFAULT_BRIDGE, "true"),
            ("bridge", BRIDGE_NAME, "a/b"),
            ("bridge", MTU, "67"),
            ("macvlan", ICC, "false"),
            ("ipvlan", "ipvlan_mode", "l4"),
            ("ipvlan", HOST_ADDRESS, "10.1.0.9"),
            ("macvlan", HOST_ADDRESS, "10.1.0.200"),
            ("macvlan", HOST_ADDRESS, "10.2.0.9"),
        ] {
            assert!(read(driver, key, value).unwrap_err().contains(&format!("{key}={value}")));
        }
    }
}
