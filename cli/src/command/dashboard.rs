//! `dashboard`: switches the dashboard on, and prints a link with a one-time login.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use proto::account::{self, CreateLoginRequest, DashboardStatus, GetDashboardRequest, SetDashboardRequest};
use proto::local::InfoRequest;
use proto::model::AccessRole;

use crate::client::{Answer as _, Client};
use crate::input::text_file;
use crate::output::warning::note;

const DEFAULT_PORT: u16 = 2378;
const MAX_PEM_FILE_BYTES: u64 = 128 << 10;

#[derive(Debug, Args)]
pub struct Dashboard {
    /// Address on every manager; a loopback address needs no TLS [default: 0.0.0.0:2378]
    #[arg(long, value_name = "ADDR:PORT")]
    listen: Option<SocketAddr>,
    /// Certificate chain in PEM, instead of each manager's own; --listen without it returns to those
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of that certificate, in PEM
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Role of the login [default: your own]
    #[arg(long, ignore_case = true, value_parser = super::token::role())]
    role: Option<AccessRole>,
    /// Switch the dashboard off, and end all its sessions
    #[arg(long, exclusive = true)]
    off: bool,
}

impl Dashboard {
    pub async fn run(self, client: &Client) -> Result<()> {
        let mut accounts = client.accounts();
        if self.off {
            accounts.set_dashboard(SetDashboardRequest::default()).await.answer()?;
            return Ok(try_println!("The dashboard is off.")?);
        }
        let mut status = accounts.get_dashboard(GetDashboardRequest {}).await.answer()?;
        let node: IpAddr = client.node().info(InfoRequest::QUICK).await.answer()?.node_addr.parse()?;
        if status.listen_addr.is_empty() || self.listen.is_some() || self.cert.is_some() {
            status = accounts.set_dashboard(self.settings(&status, node)?).await.answer()?;
        }
        ensure!(status.error.is_empty(), status.error);
        let role = self.role.map(|role| account::Role::from(role).into());
        let login = accounts.create_login(CreateLoginRequest { role }).await.answer()?;

        let listen: SocketAddr = status.listen_addr.parse()?;
        let authority = match client.manager_host() {
            _ if listen.ip().is_loopback() => listen.to_string(),
            Some(host) => format!("{host}:{}", listen.port()),
            None => SocketAddr::new(node, listen.port()).to_string(),
        };
        let scheme = if status.fingerprint.is_empty() { "http" } else { "https" };
        try_println!("{scheme}://{authority}/#login={}", login.secret)?;
        note("The link works once, within 15 minutes.");
        if !status.fingerprint.is_empty() {
            note(format_args!(
                "If the browser warns of the certificate, check that its SHA-256 is {}",
                status.fingerprint
            ));
        }
        Ok(())
    }

    fn settings(&self, current: &DashboardStatus, node: IpAddr) -> Result<SetDashboardRequest> {
        let anywhere: IpAddr =
            if node.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        let listen = self
            .listen
            .or(current.listen_addr.parse().ok())
            .unwrap_or(SocketAddr::new(anywhere, DEFAULT_PORT));
        let files =
            self.cert.iter().chain(&self.key).map(|path| text_file::read_at_most(path, MAX_PEM_FILE_BYTES));
        Ok(SetDashboardRequest {
            listen_addr: listen.to_string(),
            tls_pem: files.collect::<Result<Vec<_>>>()?.join("\n").into(),
        })
    }
}
