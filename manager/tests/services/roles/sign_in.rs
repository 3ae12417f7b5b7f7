//! People sign in through a provider, and get the rights of their groups.

use oidc::fake::{FakeProvider, METADATA};
use proto::account::accounts_client::AccountsClient;
use proto::account::{CreateTokenRequest, Grant, ListAuditRequest, Role, WhoAmIRequest};
use proto::model::{self, Dashboard, OidcProvider, Sensitive};
use proto::oidc::providers_client::ProvidersClient;
use proto::oidc::sign_in_client::SignInClient;
use proto::oidc::{
    BeginRequest, FinishRequest, GetRequest, GrantGroupRequest, RemoveRequest, RevokeGroupRequest, SetRequest,
};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::{Code, Status};

use super::{assert_refused, create, spec, with_token};
use crate::fixtures::put;
use crate::swarm::{Client, Swarm};

const SITE: &str = "https://swarm.test";

struct Company {
    swarm: Swarm,
    provider: FakeProvider,
}

impl Company {
    /// `staff` may view everything, and the groups `shop` and `bank` operate their stacks.
    async fn start() -> Self {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let company = Self { swarm: Swarm::start().await, provider: FakeProvider::start().await };

        let dashboard = Dashboard {
            id: "default".into(),
            meta: Default::default(),
            listen: ([127, 0, 0, 1], 2378).into(),
            tls_pem: Sensitive::new(Vec::new()),
        };
        put(&company.swarm.store, [dashboard]).await;

        company.admin().set(settings(&company.provider)).await.unwrap();
        company.grant("staff", Role::Viewer, "").await;
        company.grant("shop", Role::Operator, "shop").await;
        company.grant("bank", Role::Operator, "bank").await;
        company
    }

    fn admin(&self) -> ProvidersClient<Client> {
        ProvidersClient::new(self.swarm.local())
    }

    fn visitor(&self) -> SignInClient<Client> {
        SignInClient::new(self.swarm.client("anonymous - -"))
    }

    /// Returns the number of sessions that have ended.
    async fn grant(&self, group: &str, role: Role, stack: &str) -> u32 {
        let grant = Some(Grant { role: role.into(), stack: stack.into(), ..Grant::default() });
        let request = GrantGroupRequest { group: group.into(), grant };
        self.admin().grant_group(request).await.unwrap().into_inner().ended_sessions
    }

    async fn sign_in(&self, name: &str, groups: &[&str]) -> Result<Client, Status> {
        let begun = self.visitor().begin(BeginRequest { origin: SITE.into() }).await?.into_inner();
        let claims = json!({ "sub": format!("id-{name}"), "preferred_username": name, "groups": groups });
        let callback_query = self.provider.sign_in(&begun.url, &claims);

        let request = FinishRequest { origin: SITE.into(), verifier: begun.verifier, callback_query };
        let session = self.visitor().finish(request).await?.into_inner();
        Ok(self.swarm.client(&format!("token {}", session.secret)))
    }
}

fn settings(provider: &FakeProvider) -> SetRequest {
    SetRequest {
        issuer: Some(provider.issuer.clone()),
        client_id: Some("swarm".into()),
        client_secret: "hunter2".into(),
        dashboard_urls: vec![SITE.into()],
        ..SetRequest::default()
    }
}

async fn rights(client: &Client) -> Result<String, Status> {
    let grant = AccountsClient::new(client.clone()).who_am_i(WhoAmIRequest {}).await?.into_inner().grant;
    Ok(model::Grant::try_from(grant.unwrap()).unwrap().to_string())
}

#[tokio::test]
async fn groups_decide_the_rights_and_the_audit_log_names_the_person() {
    let company = Company::start().await;
    assert_refused(company.sign_in("eve", &["Shop"]).await.map(drop), "no group of eve (Shop) has a role");
    assert_refused(company.sign_in("eve", &[]).await.map(drop), "has sent no groups");

    let ada = company.sign_in("ada", &["staff", "shop", "bank", "choir"]).await.unwrap();
    assert_eq!(rights(&ada).await.unwrap(), "operator of stack bank,shop");
    create(&ada, &spec("shop", |_| {})).await.unwrap();

    let request = ListAuditRequest { search: "user ada".into(), ..Default::default() };
    let log =
        AccountsClient::new(company.swarm.local()).list_audit(request).await.unwrap().into_inner().entries;
    assert_eq!(Vec::from_iter(log.iter().map(|entry| &*entry.action)), ["service create", "dashboard login"]);
    assert_eq!(
        log[1].detail,
        "subject id-ada; operator of stack bank,shop, as a member of bank, shop, staff"
    );

    assert_refused(create(&ada, &spec("mail", |_| {})).await, "outside of stack");
    company.swarm.stop().await;
}

#[tokio::test]
async fn a_change_ends_only_the_sessions_that_it_affects() {
    let company = Company::start().await;
    let ada = company.sign_in("ada", &["shop", "staff"]).await.unwrap();
    let bob = company.sign_in("bob", &["staff"]).await.unwrap();
    let token = with_token(&company.swarm, Role::Viewer, "").await;

    company.admin().revoke_group(RevokeGroupRequest { group: "staff".into() }).await.unwrap();
    assert_refused(rights(&bob).await, "revoked");
    rights(&ada).await.unwrap();

    assert_eq!(company.grant("shop", Role::Viewer, "shop").await, 1);
    assert_refused(rights(&ada).await, "revoked");

    let before_move = company.sign_in("ada", &["bank"]).await.unwrap();
    let ada = company.sign_in("ada", &["shop"]).await.unwrap();
    assert_refused(rights(&before_move).await, "revoked");

    company.admin().remove(RemoveRequest {}).await.unwrap();
    assert_refused(rights(&ada).await, "revoked");
    rights(&token).await.unwrap();
    company.swarm.stop().await;
}

#[tokio::test]
async fn a_sign_in_without_any_role_ends_the_earlier_sessions() {
    let company = Company::start().await;
    let ada = company.sign_in("ada", &["shop"]).await.unwrap();
    let bob = company.sign_in("bob", &["shop"]).await.unwrap();

    assert_refused(company.sign_in("ada", &["choir"]).await.map(drop), "has a role");

    assert_refused(rights(&ada).await, "revoked");
    rights(&bob).await.unwrap();
    company.swarm.stop().await;
}

#[tokio::test]
async fn a_session_that_has_raced_with_a_change_of_the_issuer_is_invalid() {
    let company = Company::start().await;
    let ada = company.sign_in("ada", &["shop"]).await.unwrap();

    let stored = OidcProvider::clone(company.swarm.store.view().oidc_provider().unwrap());
    put(&company.swarm.store, [OidcProvider { issuer: "https://other.test".into(), ..stored }]).await;
    assert_refused(rights(&ada).await, "revoked");
    company.swarm.stop().await;
}

#[tokio::test]
async fn an_admins_session_gets_neither_the_client_secret_nor_a_lasting_token() {
    let company = Company::start().await;
    company.grant("root", Role::Admin, "").await;
    let ada = company.sign_in("ada", &["root"]).await.unwrap();

    let shown = ProvidersClient::new(ada.clone()).get(GetRequest {}).await.unwrap().into_inner();
    assert!(shown.has_client_secret && shown.provider.unwrap().client_secret.is_empty());
    assert_refused(AccountsClient::new(ada).create_token(CreateTokenRequest::default()).await, "a session");
    company.swarm.stop().await;
}

#[tokio::test]
async fn neither_another_site_nor_a_broken_provider_is_accepted() {
    let company = Company::start().await;
    let elsewhere = company.visitor().begin(BeginRequest { origin: "https://other.test".into() }).await;
    assert_eq!(elsewhere.unwrap_err().message(), format!("to sign in, open the dashboard at {SITE}"));

    let broken = FakeProvider::start().await;
    broken.set(METADATA, &json!({ "issuer": "https://other.test" }));
    assert_eq!(company.admin().set(settings(&broken)).await.unwrap_err().code(), Code::FailedPrecondition);

    company.sign_in("ada", &["shop"]).await.unwrap();
    company.swarm.stop().await;
}

#[tokio::test]
async fn sessions_and_tokens_work_while_sign_ins_wait_for_a_hanging_provider() {
    let company = Company::start().await;
    let ada = company.sign_in("ada", &["shop"]).await.unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    company
        .provider
        .set(METADATA, &json!({ "jwks_uri": format!("http://{}", silent.local_addr().unwrap()) }));

    let mut waiting = JoinSet::new();
    for _ in 0..40 {
        let mut visitor = company.visitor();
        waiting.spawn(async move { visitor.begin(BeginRequest { origin: SITE.into() }).await });
    }
    let surplus = waiting.join_next().await.unwrap().unwrap().unwrap_err();
    assert!(surplus.message().contains("too many sign-ins"), "{surplus}");

    rights(&ada).await.unwrap();
    rights(&with_token(&company.swarm, Role::Viewer, "").await).await.unwrap();
    assert_eq!(company.grant("shop", Role::Viewer, "shop").await, 1);

    waiting.shutdown().await;
    company.swarm.stop().await;
}

#[tokio::test]
async fn likely_mistakes_get_a_warning_or_fitting_advice() {
    let company = Company::start().await;

    let grant = Some(Grant { role: Role::Viewer.into(), stack: "shpo".into(), ..Grant::default() });
    let granted = company.admin().grant_group(GrantGroupRequest { group: "a,b".into(), grant }).await;
    let warnings = granted.unwrap().into_inner().warnings.concat();
    assert!(warnings.contains("no stack shpo") && warnings.contains("counts as one group"), "{warnings}");

    let moved = SetRequest { dashboard_urls: vec!["https://other.test".into()], ..SetRequest::default() };
    let warnings = company.admin().set(moved).await.unwrap().into_inner().warnings.concat();
    assert!(warnings.contains("https://swarm.test was removed"), "{warnings}");

    let with_suffix = |suffix: &str| SetRequest {
        issuer: Some(format!("{}{suffix}", company.provider.issuer)),
        ..settings(&company.provider)
    };
    company.admin().set(with_suffix("/")).await.unwrap();
    let error = company.admin().set(with_suffix("/missing")).await.unwrap_err();
    assert!(error.message().ends_with("including its path"), "{error}");

    company.swarm.stop().await;
}
