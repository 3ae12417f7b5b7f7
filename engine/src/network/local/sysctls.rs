//! Reads the sysctls that a user sets for one interface of a container. Pure.

use netdriver::InterfaceSysctl;

use super::Error;
use super::container::EndpointConfig;

pub const OPTION: &str = "com.docker.network.endpoint.sysctls";

/// The option has settings such as `net.ipv4.conf.IFNAME.log_martians=1`, separated by commas.
pub fn read(config: &EndpointConfig) -> Result<Vec<InterfaceSysctl>, Error> {
    let Some(settings) = config.driver_options.get(OPTION) else { return Ok(Vec::new()) };

    let invalid = |setting: &str| {
        Error::Invalid(format!(
            "unrecognised network interface sysctl {setting:?} in {OPTION}: expected net.<ipv4|ipv6|mpls>.<group>.IFNAME.<name>=<value>"
        ))
    };
    settings.split(',').map(|setting| parse(setting.trim()).ok_or_else(|| invalid(setting))).collect()
}

/// Returns whether the setting would take the interface's IPv6 addresses away.
pub fn disables_ipv6(sysctl: &InterfaceSysctl) -> bool {
    sysctl.name == "disable_ipv6" && sysctl.value != "0"
}

fn parse(setting: &str) -> Option<InterfaceSysctl> {
    let (key, value) = setting.split_once('=')?;
    let parts = Vec::from_iter(key.split('.'));
    // Docker's client turns the option into lower case.
    let ["net", family @ ("ipv4" | "ipv6" | "mpls"), group, "IFNAME" | "ifname", name] = parts[..] else {
        return None;
    };

    // These become parts of a path.
    let is_word = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    (is_word(group) && is_word(name) && !value.is_empty()).then(|| InterfaceSysctl {
        family: family.into(),
        group: group.into(),
        name: name.into(),
        value: value.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sysctl_belongs_to_the_interface() {
        let sysctl = parse("net.ipv6.conf.ifname.accept_ra=2").unwrap();
        assert_eq!(
            [sysctl.family, sysctl.group, sysctl.name, sysctl.value],
            ["ipv6", "conf", "accept_ra", "2"]
        );

        for setting in [
            "",
            "net.ipv4.ip_forward=1",
            "net.ipv4.conf.eth0.forwarding=1",
            "net.ipv4.conf.IFNAME.forwarding",
            "net.ipv4.conf.IFNAME.a/b=1",
            "net.core.conf.IFNAME.a=1",
        ] {
            assert_eq!(parse(setting), None, "{setting}");
        }
    }
}
