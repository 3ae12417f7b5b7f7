use serde_json::{Value, json};

use crate::fake::{FakeProvider, METADATA};
use crate::{ClaimNames, Error, Identity, Provider, Registration, Verifier};

const USUAL: ClaimNames<'static> = ClaimNames { name: None, groups: "groups" };

async fn discover(fake: &FakeProvider) -> Result<Provider, Error> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let registration = Registration {
        issuer: &fake.issuer,
        client_id: "swarm",
        client_secret: "",
        redirect_uri: "https://swarm.test/oidc/callback",
        ca_pem: "",
    };
    Provider::discover(registration).await
}

/// A sign-in whose browser is on the provider's page.
struct Flow {
    fake: FakeProvider,
    verifier: Verifier,
    url: String,
}

impl Flow {
    async fn begin() -> Self {
        let fake = FakeProvider::start().await;
        let verifier = Verifier::generate();
        let url = discover(&fake).await.unwrap().begin(&verifier, &[]);
        Self { fake, verifier, url }
    }

    fn sign_in(&self, claims: &Value) -> String {
        self.fake.sign_in(&self.url, claims)
    }

    async fn finish(&self, callback: &str, names: ClaimNames<'_>) -> Result<Identity, Error> {
        discover(&self.fake).await?.finish(&self.verifier, callback, names).await
    }

    async fn fails(&self, callback: &str, expected: &str) {
        let error = self.finish(callback, USUAL).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn the_request_has_a_challenge_and_only_the_scopes_that_the_provider_offers() {
    let Flow { url, verifier, .. } = Flow::begin().await;

    assert!(url.contains("code_challenge_method=S256") && url.contains("scope=openid+profile&"), "{url}");
    assert!(!url.contains(&verifier.into_secret()));
}

#[tokio::test]
async fn groups_are_found_in_each_usual_shape() {
    let flow = Flow::begin().await;

    for (groups, claims, expected) in [
        ("groups", json!({ "groups": ["a", "/b c", 7] }), &["a", "/b c"][..]),
        ("groups", json!({ "groups": "a,b" }), &["a,b"]),
        ("groups", json!({}), &[]),
        ("realm_access.roles", json!({ "realm_access": { "roles": ["a"] } }), &["a"]),
        ("https://a.test/roles", json!({ "https://a.test/roles": ["a"] }), &["a"]),
        ("roles", json!({ "roles": { "a": { "1": "org" }, "b": false } }), &["a"]),
        ("email", json!({ "email": "a@b.test", "email_verified": "true" }), &["a@b.test"]),
        ("email", json!({ "email": "a@b.test", "email_verified": false }), &[]),
        ("email", json!({ "email": "a@b.test" }), &[]),
    ] {
        let identity = flow.finish(&flow.sign_in(&claims), ClaimNames { groups, ..USUAL }).await.unwrap();
        assert_eq!(identity.groups, expected, "{claims}");
    }
}

#[tokio::test]
async fn the_name_is_the_best_claim_that_the_provider_sends() {
    let flow = Flow::begin().await;

    for (name, claims, expected) in [
        (None, json!({ "preferred_username": "ada", "email": "a@b.test" }), Some("ada")),
        (None, json!({ "preferred_username": "", "email": "a@b.test" }), Some("a@b.test")),
        (None, json!({ "email": "a@b.test", "email_verified": false }), Some("1")),
        (Some("upn"), json!({ "preferred_username": "ada", "upn": "al" }), Some("al")),
        (Some("upn"), json!({ "preferred_username": "ada" }), None),
    ] {
        let identity = flow.finish(&flow.sign_in(&claims), ClaimNames { name, ..USUAL }).await;
        assert_eq!(identity.ok().map(|it| it.name).as_deref(), expected, "{claims}");
    }
}

#[tokio::test]
async fn user_info_adds_missing_claims_of_the_same_subject() {
    let flow = Flow::begin().await;
    let callback = flow.sign_in(&json!({ "preferred_username": "ada" }));

    flow.fake.set("/userinfo", &json!({ "preferred_username": "eve", "groups": ["ops"] }));
    let expected = Identity { subject: "1".into(), name: "ada".into(), groups: vec!["ops".into()] };
    assert_eq!(flow.finish(&callback, USUAL).await.unwrap(), expected);

    flow.fake.set("/userinfo", &json!({ "sub": "2" }));
    flow.fails(&callback, "Invalid subject").await;
}

#[tokio::test]
async fn a_token_must_be_for_this_client_and_this_sign_in() {
    let flow = Flow::begin().await;

    for (claims, expected) in [
        (json!({ "iss": "https://other.test" }), "Invalid issuer"),
        (json!({ "aud": "other" }), "Invalid audience"),
        (json!({ "aud": ["swarm", "other"] }), "issued to another client"),
        (json!({ "azp": "other" }), "issued to another client"),
        (json!({ "exp": 1 }), "Expired"),
        (json!({ "nonce": "other" }), "Invalid nonce"),
        (json!({ "nonce": null }), "Invalid nonce"),
    ] {
        flow.fails(&flow.sign_in(&claims), expected).await;
    }

    flow.finish(&flow.sign_in(&json!({ "aud": ["swarm", "other"], "azp": "swarm" })), USUAL).await.unwrap();
}

#[tokio::test]
async fn a_token_must_be_signed_with_a_current_key() {
    let flow = Flow::begin().await;

    for algorithm in ["none", "HS256"] {
        flow.fails(&flow.fake.sign_in_with(algorithm, &flow.url, &json!({})), "ID token is not valid").await;
    }

    flow.fake.publish_key(1);
    flow.fails(&flow.sign_in(&json!({})), "ID token is not valid").await;
}

#[tokio::test]
async fn a_callback_counts_only_in_the_tab_that_has_begun() {
    let mut flow = Flow::begin().await;
    let callback = flow.sign_in(&json!({}));
    let denied = format!("{callback}&error=access_denied");

    flow.fails(&denied, "refused the sign-in: access_denied").await;
    flow.fails(&format!("{callback}&iss=https://other.test"), "not begun in this tab").await;

    flow.verifier = Verifier::generate();
    for callback in [&*callback, &*denied, "code=c", ""] {
        flow.fails(callback, "not begun in this tab").await;
    }
}

#[tokio::test]
async fn metadata_must_be_small_secure_and_from_the_issuer() {
    for (fields, expected) in [
        (json!({ "issuer": "https://other.test" }), "unexpected issuer"),
        (json!({ "authorization_endpoint": "javascript:void(0)" }), "does not use HTTPS"),
        (json!({ "authorization_endpoint": "http://other.test" }), "does not use HTTPS"),
        (json!({ "padding": "x".repeat(1 << 20) }), "length limit"),
    ] {
        let fake = FakeProvider::start().await;
        fake.set(METADATA, &fields);

        let error = discover(&fake).await.err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_providers_usual_mistakes_name_their_remedy() {
    let flow = Flow::begin().await;

    let callback = flow.sign_in(&json!({ "_claim_names": { "groups": "src1" } }));
    flow.fails(&callback, "--groups-claim roles").await;
    flow.finish(&callback, ClaimNames { groups: "roles", ..USUAL }).await.unwrap();

    flow.fails(&format!("{callback}&error=invalid_scope"), "--scope profile,email").await;

    flow.fake.clear("/keys");
    assert!(matches!(discover(&flow.fake).await, Err(Error::NoSigningKey)));
}
