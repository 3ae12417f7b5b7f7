//! Finds or registers the swarm's account at a CA.

use identity::PrivateKey;
use instant_acme::{Account, AccountBuilder, Key, NewAccount};
use proto::model::{AcmeConfig, Issuer, Sensitive};
use raft_store::{Tables, Transaction};

use super::client;
use super::error::Error;
use crate::infra::operation::Progress;
use crate::rules::routes::acme_secrets;

pub(in crate::features::network::routes) struct Session {
    pub account: Account,
    pub key: PrivateKey,
}

impl Session {
    /// Has the CA look up the account of the stored key.
    pub async fn open(view: &Tables, directory: &str) -> Result<Self, Error> {
        let key = stored_key(view, directory)?;
        let signer = Key::from_pkcs8_der(key.der().secret_der().into())?;
        let (account, _credentials) =
            connect(view, directory)?.from_key((signer, key.der()), directory.into()).await?;
        Ok(Self { account, key })
    }

    /// Like `open`, but registers an account if there is none that fits `config`.
    pub async fn ensure(
        view: &Tables,
        config: &AcmeConfig,
        directory: &str,
        progress: &Progress<'_>,
    ) -> Result<Self, Error> {
        let contact = format!("mailto:{}", config.email);
        let binding = config.external_account.as_ref();
        let stored = view.issuers().by_name(directory);

        if stored.is_some_and(|issuer| binding.is_none_or(|binding| binding.key_id == issuer.eab_key_id)) {
            match Self::open(view, directory).await {
                Ok(session) => {
                    session.account.update_contacts(&[&contact]).await?;
                    return Ok(session);
                }
                // A private CA may have lost its database.
                Err(error) if error.is_problem("accountDoesNotExist") => {}
                Err(error) => return Err(error),
            }
        }

        let session = Self::register(view, config, directory, &contact).await?;
        let issuer = Issuer {
            id: directory.into(),
            meta: Default::default(),
            identity: session.account.id().into(),
            key_pem: Sensitive::new(session.key.expose_pem().into()),
            eab_key_id: binding.map(|binding| binding.key_id.clone()).unwrap_or_default(),
        };
        progress.save(|tx| save(tx, issuer.clone())).await?;
        Ok(session)
    }

    async fn register(
        view: &Tables,
        config: &AcmeConfig,
        directory: &str,
        contact: &str,
    ) -> Result<Self, Error> {
        let binding =
            config.external_account.as_ref().map(|it| acme_secrets::binding_key(view, it)).transpose()?;
        let request =
            NewAccount { contact: &[contact], terms_of_service_agreed: true, only_return_existing: false };

        let created = connect(view, directory)?.create(&request, directory.into(), binding.as_ref()).await;
        let (account, credentials) = match created.map_err(Error::from) {
            Err(error) if binding.is_none() && error.is_problem("externalAccountRequired") => {
                return Err(Error::BindingRequired);
            }
            created => created?,
        };

        let key =
            PrivateKey::from_der(credentials.private_key().secret_pkcs8_der()).map_err(Error::crypto)?;
        Ok(Self { account, key })
    }
}

/// Fetches only the directory. The result is for requests that are not signed.
pub(in crate::features::network::routes) async fn anonymous(
    view: &Tables,
    directory: &str,
) -> Result<Account, Error> {
    let (_, unused_key) = Key::generate_pkcs8()?;
    Ok(connect(view, directory)?.from_parts(String::new(), unused_key, directory.into()).await?)
}

fn stored_key(view: &Tables, directory: &str) -> Result<PrivateKey, Error> {
    let issuer = view.issuers().by_name(directory).ok_or(Error::NoAccount)?;
    PrivateKey::from_pem(issuer.key_pem.expose()).map_err(Error::crypto)
}

/// The configured roots do not apply to a former CA, which is called only to revoke its certificates.
fn connect(view: &Tables, directory: &str) -> Result<AccountBuilder, Error> {
    let config = view.cluster().map(|cluster| &cluster.spec.acme);
    let config = config.filter(|it| it.directory == directory || it.directory_url() == Some(directory));
    client::connect(config.map_or("", |config| &config.directory_roots))
}

fn save(tx: &mut Transaction, issuer: Issuer) {
    match tx.issuers().get(&issuer.id).map(|stored| stored.meta) {
        Some(meta) => tx.update(Issuer { meta, ..issuer }),
        None => tx.create(issuer),
    }
}
