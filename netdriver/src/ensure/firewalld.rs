//! Puts the driver's bridges into a firewalld zone that forwards their packets, and keeps them from the host's ports.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use crate::driver::forwarding::FIREWALLD_ZONE;
use crate::kernel::netns;

/// The time limit for `firewall-cmd`. It is above the 25 s of D-Bus, so that on a slow machine no second call begins while
/// the first one still runs.
const TIMEOUT: Duration = Duration::from_secs(30);
/// An exit code of `firewall-cmd`.
const INVALID_ZONE: i32 = 112;
const ZONES: &str = "/etc/firewalld/zones";

/// The target applies to forwarded packets too, and the rule only to those for the host. It comes after the operator's ports.
const ZONE: &str = r#"<?xml version="1.0" encoding="utf-8"?>
<zone target="ACCEPT">
  <short>swarmd</short>
  <description>Containers reach the outside, and only those ports of this host that are opened here.</description>
  <protocol value="icmp"/>
  <protocol value="ipv6-icmp"/>
  <rule priority="32767"><reject/></rule>
</zone>
"#;

/// Moves the bridge into the zone or out of it, until firewalld is loaded again.
pub(super) async fn set_zone(host: Option<&File>, bridge: &str, wanted: bool) -> Result<(), String> {
    let change =
        format!("--zone={FIREWALLD_ZONE} --{}-interface={bridge}", if wanted { "change" } else { "remove" });

    let mut output = firewall_cmd(host, &change).await?;
    if wanted && output.status.code() == Some(INVALID_ZONE) {
        create_zone(host).await?;
        output = firewall_cmd(host, &change).await?;
    }
    check(&output)
}

/// firewalld learns of a zone only when it loads its configuration.
async fn create_zone(host: Option<&File>) -> Result<(), String> {
    let file = Path::new(ZONES).join(format!("{FIREWALLD_ZONE}.xml"));
    let draft = file.with_extension("new");
    // firewalld may have rejected the operator's version of the file. Reloading would then never end.
    if file.exists() {
        return Err(format!("firewalld has not loaded {}: run \"firewall-cmd --reload\"", file.display()));
    }

    let written = fs::create_dir_all(ZONES).and_then(|()| fs::write(&draft, ZONE));
    written
        .and_then(|()| fs::rename(&draft, &file))
        .map_err(|error| format!("{}: {error}", file.display()))?;
    check(&firewall_cmd(host, "--reload").await?)
}

async fn firewall_cmd(host: Option<&File>, arguments: &str) -> Result<Output, String> {
    let mut command = Command::new("firewall-cmd");
    command.args(arguments.split(' '));

    let output = tokio::time::timeout(TIMEOUT, netns::run_in(host, move || command.output())).await;
    let output = output.map_err(|_| "firewalld does not answer".to_owned())?;
    output.and_then(|output| output).map_err(|error| format!("firewall-cmd: {error}"))
}

fn check(output: &Output) -> Result<(), String> {
    let text = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(text.lines().next().unwrap_or_default().to_owned()) }
}
