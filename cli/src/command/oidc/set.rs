//! `oidc set`: sends the settings that were given. The managers keep the others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use proto::model::OidcProvider;
use proto::oidc::{SetRequest, Settings};

use crate::client::{Answer as _, Client};
use crate::input::{password, text_file};
use crate::output::warning::note;
use crate::units;

const MAX_FILE_BYTES: u64 = 64 << 10;

#[derive(Debug, Args)]
pub struct Set {
    /// The provider's issuer URL, such as https://id.example.com/realms/staff
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// The swarm's client id at the provider
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// File with the client secret, or - for standard input
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// The client has no secret
    #[arg(long, conflicts_with = "client_secret_file")]
    public_client: bool,
    /// Address at which people open the dashboard (repeatable; replaces the list)
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    dashboard_url: Vec<String>,
    /// Root certificates for the provider, in PEM
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Trust the machine's root certificates again
    #[arg(long, conflicts_with = "ca")]
    system_ca: bool,
    /// Scope beside openid (repeatable; replaces the list) [default: profile, email and groups, if offered]
    #[arg(long, value_delimiter = ',')]
    scope: Vec<String>,
    /// Claim with the name for the audit log [default: preferred_username, email, name or sub]
    #[arg(long, value_name = "CLAIM")]
    name_claim: Option<String>,
    /// Claim with the groups, or a path such as realm_access.roles [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Lifetime of new sessions, from 1m to 7d [default: 12h]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    session_lifetime: Option<Duration>,
}

impl Set {
    pub async fn run(self, client: &Client) -> Result<Settings> {
        let client_secret = match &self.client_secret_file {
            Some(path) => read_secret(path).await?,
            None => String::new(),
        };

        let request = SetRequest {
            issuer: self.issuer,
            client_id: self.client_id,
            client_secret,
            is_public: self.public_client,
            ca_pem: self.ca.as_deref().map(read_ca).transpose()?.or_else(|| self.system_ca.then(String::new)),
            dashboard_urls: self.dashboard_url,
            scopes: self.scope,
            name_claim: self.name_claim,
            groups_claim: self.groups_claim,
            session_lifetime: self.session_lifetime.map(TryInto::try_into).transpose()?,
        };
        let settings = client.oidc_providers().set(request).await.answer()?;

        note("The provider answers. It must allow these redirect URIs:");
        for url in settings.provider.iter().flat_map(|provider| &provider.dashboard_urls) {
            try_println!("{}", OidcProvider::redirect_uri(url))?;
        }
        Ok(settings)
    }
}

async fn read_secret(path: &Path) -> Result<String> {
    let text = password::read(path, "Client secret: ").await?;
    let secret = text_file::trimmed(&text);
    ensure!(secret.lines().count() == 1, "--client-secret-file must have one line, with only the secret");
    Ok(secret.into())
}

fn read_ca(path: &Path) -> Result<String> {
    let pem = text_file::read_at_most(path, MAX_FILE_BYTES)?;
    ensure!(!pem.is_empty(), "--ca {} is empty", path.display());
    Ok(pem)
}
