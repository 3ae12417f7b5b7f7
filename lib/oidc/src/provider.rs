//! The authorization code flow (OpenID Connect Core 1.0, section 3.1), with PKCE (RFC 7636).

use std::collections::HashMap;

use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreErrorResponseType, CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm, CoreProviderMetadata, CoreTokenResponse,
};
use openidconnect::url::form_urlencoded;
use openidconnect::{
    AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, DiscoveryError, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, IssuerUrl, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge, RedirectUrl,
    RequestTokenError, Scope, UserInfoError,
};

use crate::claims::{ClaimNames, Claims, Identity};
use crate::error::{Error, root_cause};
use crate::transport::{Transport, is_secure};
use crate::verifier::Verifier;

/// Some providers refuse a scope that they lack, so these are requested only if the metadata lists them.
const USUAL_SCOPES: [&str; 3] = ["profile", "email", "groups"];

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;
type IdToken = openidconnect::IdToken<
    Claims,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
>;
type IdTokenClaims = openidconnect::IdTokenClaims<Claims, CoreGenderClaim>;

/// This program as a client of the provider.
#[derive(Clone, Copy)]
pub struct Registration<'a> {
    pub issuer: &'a str,
    pub client_id: &'a str,
    /// Empty for a public client.
    pub client_secret: &'a str,
    pub redirect_uri: &'a str,
    /// The roots for the provider's certificate. Empty: the machine's roots.
    pub ca_pem: &'a str,
}

/// A provider whose metadata and keys have just been read.
pub struct Provider {
    transport: Transport,
    client: Box<Client>,
    issuer: String,
    redirect_uri: String,
    usual_scopes: Vec<String>,
}

impl Provider {
    pub async fn discover(registration: Registration<'_>) -> Result<Self, Error> {
        let issuer = IssuerUrl::new(registration.issuer.into())
            .map_err(|error| Error::unusable("the issuer", &error))?;
        let transport = Transport::new(issuer.url(), registration.ca_pem)
            .map_err(|error| Error::unusable("the CA certificates or the HTTP proxy", &error))?;

        let metadata = match CoreProviderMetadata::discover_async(issuer, &transport).await {
            Ok(metadata) => metadata,
            Err(DiscoveryError::Request(error)) => return Err(error),
            // The library reports an empty key set only as a fault of its JSON.
            Err(error) if root_cause(&error).contains("missing field `keys`") => {
                return Err(Error::NoSigningKey);
            }
            Err(error) => return Err(Error::Metadata(root_cause(&error))),
        };

        // The browser opens this address, and would run a `javascript:` URL.
        let login_page = metadata.authorization_endpoint().url();
        if !is_secure(login_page) {
            return Err(Error::Insecure(login_page.to_string()));
        }

        let scopes = metadata.scopes_supported().into_iter().flatten().map(|scope| scope.as_str());
        let usual_scopes = scopes.filter(|scope| USUAL_SCOPES.contains(scope)).map(String::from).collect();
        Ok(Self {
            transport,
            client: Box::new(client(metadata, registration)?),
            issuer: registration.issuer.into(),
            redirect_uri: registration.redirect_uri.into(),
            usual_scopes,
        })
    }

    /// Returns the provider's page for the browser. Without `scopes`, it requests the usual ones.
    pub fn begin(&self, verifier: &Verifier, scopes: &[String]) -> String {
        let scopes = if scopes.is_empty() { &self.usual_scopes } else { scopes };
        let state = CsrfToken::new(self.state(verifier));
        let nonce = self.nonce(verifier);

        let (url, ..) = self
            .client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, || state, || nonce)
            .add_scopes(scopes.iter().filter(|scope| *scope != "openid").cloned().map(Scope::new))
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier.pkce()))
            .url();
        url.into()
    }

    /// `callback_query` is the query string with which the provider has sent the browser back.
    pub async fn finish(
        &self,
        verifier: &Verifier,
        callback_query: &str,
        names: ClaimNames<'_>,
    ) -> Result<Identity, Error> {
        let code = self.read_callback(verifier, callback_query)?;
        let tokens = self.redeem(verifier, code).await?;
        let verified = self.verify(verifier, &tokens)?;
        let subject = verified.subject();

        let mut claims = Claims::of(&verified)?;
        if !claims.is_complete(names)
            && let Ok(request) = self.client.user_info(tokens.access_token().clone(), Some(subject.clone()))
        {
            match request.request_async::<Claims, _, CoreGenderClaim>(&self.transport).await {
                Ok(user_info) => claims.complete(Claims::of(&user_info)?),
                Err(UserInfoError::Request(error)) => return Err(error),
                Err(error) => return Err(Error::unusable("the provider's UserInfo response", &error)),
            }
        }
        claims.identity(subject, names)
    }

    /// Checks the state first, so that a stranger's link cannot put its own text on the login page.
    fn read_callback(&self, verifier: &Verifier, query: &str) -> Result<AuthorizationCode, Error> {
        let mut parameters: HashMap<_, _> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();

        let has_own_state = parameters.remove("state") == Some(self.state(verifier));
        // RFC 9207
        let has_own_issuer = parameters.get("iss").is_none_or(|issuer| *issuer == self.issuer);
        if !has_own_state || !has_own_issuer {
            return Err(Error::ForeignCallback);
        }

        if let Some(error) = parameters.remove("error") {
            let refusal = if error == "invalid_scope" { Error::ScopeRefused } else { Error::Refused };
            return Err(refusal(parameters.remove("error_description").unwrap_or(error)));
        }
        parameters.remove("code").map(AuthorizationCode::new).ok_or(Error::ForeignCallback)
    }

    async fn redeem(&self, verifier: &Verifier, code: AuthorizationCode) -> Result<CoreTokenResponse, Error> {
        let request = self
            .client
            .exchange_code(code)
            .map_err(|error| Error::unusable("the provider's metadata", &error))?;
        let response = request.set_pkce_verifier(verifier.pkce()).request_async(&self.transport).await;

        response.map_err(|error| match error {
            RequestTokenError::Request(error) => error,
            // The description is left out, because some providers repeat the code in it.
            RequestTokenError::ServerResponse(refusal) => match refusal.error() {
                CoreErrorResponseType::InvalidClient | CoreErrorResponseType::UnauthorizedClient => {
                    Error::ClientRefused
                }
                reason => Error::Refused(reason.to_string()),
            },
            error => Error::unusable("the provider's token response", &error),
        })
    }

    /// Checks the ID token's signature, issuer, audience, expiry and nonce.
    fn verify(&self, verifier: &Verifier, tokens: &CoreTokenResponse) -> Result<IdTokenClaims, Error> {
        let invalid = |error: &dyn std::error::Error| Error::InvalidToken(root_cause(error));

        // The library's usual type drops the claims that are not standard, such as the groups.
        let token =
            tokens.extra_fields().id_token().ok_or_else(|| Error::InvalidToken("it is missing".into()))?;
        let token: IdToken = token.to_string().parse().map_err(|error| invalid(&error))?;

        let checks = self.client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
        let claims = token.into_claims(&checks, &self.nonce(verifier)).map_err(|error| invalid(&error))?;

        // A token with further audiences must say that it was issued to this client.
        match claims.authorized_party() {
            Some(party) if party == self.client.client_id() => Ok(claims),
            None if claims.audiences().len() == 1 => Ok(claims),
            _ => Err(Error::InvalidToken("it was issued to another client".into())),
        }
    }

    fn state(&self, verifier: &Verifier) -> String {
        verifier.derive(&["state", &self.issuer, &self.redirect_uri])
    }

    fn nonce(&self, verifier: &Verifier) -> Nonce {
        Nonce::new(verifier.derive(&["nonce", &self.issuer, &self.redirect_uri]))
    }
}

fn client(metadata: CoreProviderMetadata, registration: Registration<'_>) -> Result<Client, Error> {
    let id = ClientId::new(registration.client_id.into());
    let secret = Some(registration.client_secret).filter(|secret| !secret.is_empty());
    let redirect_uri = RedirectUrl::new(registration.redirect_uri.into())
        .map_err(|error| Error::unusable("the redirect URI", &error))?;

    let auth_type = match metadata.token_endpoint_auth_methods_supported() {
        Some(methods) if !methods.contains(&CoreClientAuthMethod::ClientSecretBasic) => AuthType::RequestBody,
        _ => AuthType::BasicAuth,
    };

    let client = Client::from_provider_metadata(metadata, id, secret.map(|it| ClientSecret::new(it.into())));
    Ok(client.set_redirect_uri(redirect_uri).set_auth_type(auth_type))
}
