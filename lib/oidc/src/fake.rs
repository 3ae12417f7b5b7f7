//! A provider for tests, which signs whatever claims it is given. It ignores PKCE, as some real ones do.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use openidconnect::url::Url;
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

pub const METADATA: &str = "/.well-known/openid-configuration";
const YEAR_2100: u64 = 4_102_444_800;

/// The JSON for each path.
type Documents = Arc<Mutex<HashMap<String, Value>>>;

/// It serves until it is dropped.
pub struct FakeProvider {
    pub issuer: String,
    key: Ed25519KeyPair,
    documents: Documents,
    _server: JoinSet<()>,
}

impl FakeProvider {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let issuer = format!("http://{}", listener.local_addr().expect("the socket is bound"));
        let documents = Documents::default();
        let mut server = JoinSet::new();
        server.spawn(serve(listener, Arc::clone(&documents)));

        let metadata = json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/auth"),
            "token_endpoint": format!("{issuer}/token"),
            "userinfo_endpoint": format!("{issuer}/userinfo"),
            "jwks_uri": format!("{issuer}/keys"),
            "scopes_supported": ["openid", "profile", "offline_access"],
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["EdDSA", "HS256", "none"],
        });

        let provider = Self { issuer, key: key(0), documents, _server: server };
        provider.set(METADATA, &metadata);
        provider.publish_key(0);
        provider
    }

    /// Sets some fields of the document at `path`.
    pub fn set(&self, path: &str, fields: &Value) {
        merge(self.documents.lock().entry(path.into()).or_default(), fields);
    }

    /// Empties the document at `path`.
    pub fn clear(&self, path: &str) {
        self.documents.lock().insert(path.into(), json!({}));
    }

    /// Only key 0 signs tokens.
    pub fn publish_key(&self, number: u8) {
        let public = BASE64.encode(key(number).public_key());
        self.set("/keys", &json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": public }] }));
    }

    /// Acts as if a person had signed in at `url`, and returns the callback's query string.
    pub fn sign_in(&self, url: &str, claims: &Value) -> String {
        self.sign_in_with("EdDSA", url, claims)
    }

    /// The token's header names `algorithm`.
    pub fn sign_in_with(&self, algorithm: &str, url: &str, claims: &Value) -> String {
        let url = Url::parse(url).expect("the URL is valid");
        let request: HashMap<_, _> = url.query_pairs().into_owned().collect();
        let mut payload = json!({
            "iss": self.issuer,
            "sub": "1",
            "aud": request["client_id"],
            "nonce": request["nonce"],
            "iat": 0,
            "exp": YEAR_2100,
        });
        merge(&mut payload, claims);
        self.set("/userinfo", &json!({ "sub": payload["sub"] }));

        let signed =
            [json!({ "alg": algorithm }), payload].map(|part| BASE64.encode(part.to_string())).join(".");
        let token = format!("{signed}.{}", BASE64.encode(self.key.sign(signed.as_bytes())));
        self.set("/token", &json!({ "access_token": "a", "token_type": "Bearer", "id_token": token }));

        format!("code=c&state={}", request["state"])
    }
}

fn key(number: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).expect("any 32 bytes are a seed")
}

fn merge(document: &mut Value, fields: &Value) {
    for (name, value) in fields.as_object().into_iter().flatten() {
        document[name] = value.clone();
    }
}

async fn serve(listener: TcpListener, documents: Documents) {
    while let Ok((stream, _)) = listener.accept().await {
        let documents = Arc::clone(&documents);
        let answer = service_fn(move |request: Request<Incoming>| {
            let document = documents.lock().get(request.uri().path()).cloned().unwrap_or_default();
            let mut response = Response::new(document.to_string());
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let _ = http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), answer).await;
    }
}
