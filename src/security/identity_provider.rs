//! The OAUTHBEARER settings: how tokens are validated, and where this process obtains its own tokens.
//!
//! Invariants: unsigned tokens are accepted only if the settings explicitly mention them. Secrets are never printed.

use std::collections::BTreeMap;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use serde_json::{Map, Value};
use tokio::sync::Semaphore;

use super::Secret;
use super::bearer::TokenRules;
use super::groups_claim::GroupsClaim;
use super::jaas::LoginEntry;
use super::material::JavaEnvironment;
use super::strimzi::{self, StrimziOptions};
use super::token_keys::TokenKeys;
use super::web_access::{WebAccess, basic_login};
use ottla_config::{BrokerSettings, ClassName, file_of_url};

const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// The name of the setting for the token endpoint.
pub const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// Kafka's validator class for signed tokens. Earlier releases have it in a different package.
const VALIDATOR: &str = "OAuthBearerValidatorCallbackHandler";

/// Where this process obtains the tokens that it authenticates with.
#[derive(Debug)]
pub struct TokenSource {
    pub origin: TokenOrigin,
    /// The SASL extensions sent with a token (KIP-342).
    pub extensions: BTreeMap<String, String>,
    /// The fraction of a token's lifetime after which the next token is fetched.
    pub window: f64,
    /// The last token that was fetched.
    pub held: ArcSwapOption<CachedToken>,
    /// Allows only one fetch at a time.
    pub turn: Semaphore,
}

/// Where tokens come from.
#[derive(Debug)]
pub enum TokenOrigin {
    /// This process creates unsigned tokens with these claims.
    Unsigned(Map<String, Value>),
    /// Another program maintains a token in this file.
    File(String),
    Endpoint(Box<TokenEndpoint>),
}

/// A provider's token endpoint, used with the `client_credentials` grant (RFC 6749, 4.4).
#[derive(Debug)]
pub struct TokenEndpoint {
    pub url: String,
    pub access: WebAccess,
    /// The body of a request, without the assertion.
    pub form: String,
    pub proof: OAuthClientAuth,
}

/// How a client authenticates to a provider.
#[derive(Debug)]
pub enum OAuthClientAuth {
    /// The value of the `Authorization` header.
    Basic(Secret),
    /// The file that holds a signed assertion (RFC 7523).
    AssertionFile(String),
}

/// A token, with times in milliseconds since 1970.
#[derive(Debug)]
pub struct CachedToken {
    pub token: Secret,
    pub renew_ms: i64,
    pub expires_ms: i64,
}

fn is_class(class: &Option<ClassName>, name: &str) -> bool {
    class.as_ref().is_some_and(|class| class.0.ends_with(name))
}

fn non_empty(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| !text.is_empty())
}

/// Builds the token validation rules from a listener's settings.
pub(super) fn token_rules(
    settings: &BrokerSettings,
    entry: &LoginEntry,
    around: JavaEnvironment<'_>,
) -> Result<TokenRules, String> {
    if is_class(&settings.sasl_server_callback_handler_class, strimzi::VALIDATOR) {
        return strimzi_token_rules(settings, &StrimziOptions::read(entry, around)?);
    }
    if !is_class(&settings.sasl_server_callback_handler_class, VALIDATOR) {
        return unsigned_token_rules(settings, entry, around);
    }
    let validator = &settings.sasl_oauthbearer_jwt_validator_class.0;
    if validator.ends_with("ClientJwtValidator") {
        return Err(format!(
            "sasl.oauthbearer.jwt.validator.class={validator} cannot be used on a broker: this client-side validator \
             does not verify signatures"
        ));
    }
    let url = non_empty(&settings.sasl_oauthbearer_jwks_endpoint_url);
    let url = url.ok_or_else(|| format!("{JWKS_URL} is required to verify token signatures"))?;
    let audiences = settings.sasl_oauthbearer_expected_audience.clone();
    if audiences.is_empty() && !settings.sasl_oauthbearer_allow_unverified_audience {
        return Err("no token audience is configured: set sasl.oauthbearer.expected.audience. To skip the audience \
             check, set sasl.oauthbearer.allow.unverified.audience=true"
            .into());
    }
    let issuer = non_empty(&settings.sasl_oauthbearer_expected_issuer).map(str::to_owned);
    if issuer.is_none() && !settings.sasl_oauthbearer_allow_unverified_issuer {
        return Err(
            "no token issuer is configured: set sasl.oauthbearer.expected.issuer. To skip the issuer check, set \
             sasl.oauthbearer.allow.unverified.issuer=true"
                .into(),
        );
    }
    let access = web_access(JWKS_URL, url, entry, around)?.retrying(
        settings.sasl_oauthbearer_jwks_endpoint_retry_backoff_ms,
        settings.sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms,
    );
    let refresh = Duration::from_millis(u64::try_from(settings.sasl_oauthbearer_jwks_endpoint_refresh_ms).unwrap_or(0));
    Ok(TokenRules {
        keys: Some(TokenKeys::at(url.to_owned(), access, refresh)),
        subject_claim: settings.sasl_oauthbearer_sub_claim_name.clone(),
        groups_claim: groups_claim(settings)?,
        scope_claim: settings.sasl_oauthbearer_scope_claim_name.clone(),
        required_scope: Vec::new(),
        audiences,
        issuer,
        skew_ms: i64::from(settings.sasl_oauthbearer_clock_skew_seconds) * 1000,
    })
}

fn strimzi_token_rules(settings: &BrokerSettings, options: &StrimziOptions<'_>) -> Result<TokenRules, String> {
    let (url, access, refresh) = options.keys()?;
    Ok(TokenRules {
        keys: Some(TokenKeys::with(url, access, refresh, Some(options.rules()?))),
        subject_claim: "sub".into(),
        groups_claim: groups_claim(settings)?,
        scope_claim: "scope".into(),
        required_scope: Vec::new(),
        audiences: options.audiences()?,
        issuer: options.issuer()?,
        skew_ms: 0,
    })
}

fn groups_claim(settings: &BrokerSettings) -> Result<Option<GroupsClaim>, String> {
    non_empty(&settings.ottla_sasl_oauthbearer_groups_claim).map(GroupsClaim::parse).transpose()
}

/// Builds the validation rules for unsigned tokens, which are meant for tests.
fn unsigned_token_rules(
    settings: &BrokerSettings,
    entry: &LoginEntry,
    around: JavaEnvironment<'_>,
) -> Result<TokenRules, String> {
    const SKEW: &str = "unsecuredValidatorAllowableClockSkewMs";
    let is_named = is_class(&settings.sasl_server_callback_handler_class, "UnsecuredValidatorCallbackHandler");
    let of_provider = non_empty(&settings.sasl_oauthbearer_jwks_endpoint_url).map(|_| JWKS_URL.to_owned());
    let of_provider = of_provider.or_else(|| strimzi::any_option(entry, around));
    // Strimzi's standard JAAS line includes an `unsecured` option, so that option does not count as an opt-in here.
    if let Some(name) = of_provider.filter(|_| !is_named) {
        return Err(format!(
            "{name} is set, but no token validator is, so this listener would accept unsigned tokens. Set \
             listener.name.<listener>.oauthbearer.sasl.server.callback.handler.class to \
             org.apache.kafka.common.security.oauthbearer.{VALIDATOR}, or to Strimzi's {} for oauth.* options",
            strimzi::VALIDATOR
        ));
    }
    if !is_named && !entry.options.keys().any(|option| option.starts_with("unsecured")) {
        return Err(format!(
            "OAUTHBEARER requires a token validator. Set sasl.server.callback.handler.class to \
             org.apache.kafka.common.security.oauthbearer.{VALIDATOR}. For testing only, you can accept unsigned \
             tokens instead by adding a JAAS option such as unsecuredLoginStringClaim_sub"
        ));
    }
    let option = |name: &str, default: &'static str| {
        entry.option(name).map(str::trim).filter(|text| !text.is_empty()).unwrap_or(default)
    };
    let skew_ms: u32 = option(SKEW, "0").parse().map_err(|_| format!("{SKEW} is not a number"))?;
    Ok(TokenRules {
        keys: None,
        subject_claim: option("unsecuredValidatorPrincipalClaimName", "sub").to_owned(),
        groups_claim: groups_claim(settings)?,
        scope_claim: option("unsecuredValidatorScopeClaimName", "scope").to_owned(),
        required_scope: option("unsecuredValidatorRequiredScope", "").split_whitespace().map(str::to_owned).collect(),
        audiences: Vec::new(),
        issuer: None,
        skew_ms: skew_ms.into(),
    })
}

/// The token source that the settings configure, if any.
pub(super) fn token_source(
    settings: &BrokerSettings,
    entry: &LoginEntry,
    around: JavaEnvironment<'_>,
) -> Result<Option<TokenSource>, String> {
    let claims = unsigned_claims(entry)?;
    let handler = &settings.sasl_login_callback_handler_class;
    let asks_provider = is_class(handler, "OAuthBearerLoginCallbackHandler");
    let origin = match non_empty(&settings.sasl_oauthbearer_token_endpoint_url) {
        _ if is_class(handler, strimzi::LOGIN_HANDLER) => strimzi_token_origin(&StrimziOptions::read(entry, around)?)?,
        _ if !asks_provider && !claims.is_empty() => TokenOrigin::Unsigned(claims),
        None if asks_provider => return Err(format!("{TOKEN_URL} is not set")),
        None => return Ok(None),
        Some(url) => match (file_of_url(url), endpoint(url, settings, entry, around)) {
            (Some(path), _) => TokenOrigin::File(path.to_owned()),
            (None, Ok(endpoint)) => TokenOrigin::Endpoint(Box::new(endpoint)),
            (None, Err(why)) if asks_provider => return Err(why),
            // Without the callback handler, Kafka ignores the URL, which may be set only for clients.
            (None, Err(_)) => return Ok(None),
        },
    };
    let mut extensions = BTreeMap::new();
    for (name, value) in entry.texts() {
        let of_kafka = name.strip_prefix("extension_").or_else(|| name.strip_prefix("unsecuredLoginExtension_"));
        let Some(key) = of_kafka.or_else(|| strimzi::extension_name(&name)) else { continue };
        let is_key = !key.is_empty() && key != "auth" && key.chars().all(|letter| letter.is_ascii_alphabetic());
        if !is_key || !value.chars().all(|letter| letter.is_ascii_graphic() || letter.is_ascii_whitespace()) {
            return Err(format!("option {name} is not a valid SASL extension (RFC 7628)"));
        }
        extensions.insert(key.to_owned(), value);
    }
    let window = settings.sasl_login_refresh_window_factor.clamp(0.5, 0.95);
    Ok(Some(TokenSource { origin, extensions, window, held: ArcSwapOption::empty(), turn: Semaphore::new(1) }))
}

fn strimzi_token_origin(options: &StrimziOptions<'_>) -> Result<TokenOrigin, String> {
    if let Some(path) = options.get("access.token.location") {
        return Ok(TokenOrigin::File(path.to_owned()));
    }
    let (url, access) = options.url("token.endpoint.uri")?;
    let id = options.required("client.id")?;
    let mut fields = vec![("grant_type", options.get("client.credentials.grant.type").unwrap_or("client_credentials"))];
    fields.extend(["scope", "audience"].into_iter().filter_map(|name| Some((name, options.get(name)?))));
    let proof = match options.get("client.assertion.location") {
        Some(path) => {
            fields.push(("client_id", id));
            OAuthClientAuth::AssertionFile(path.to_owned())
        }
        None => {
            OAuthClientAuth::Basic(basic_login(&form_encoded(id), &form_encoded(options.required("client.secret")?)))
        }
    };
    let form = Vec::from_iter(fields.into_iter().map(|(name, value)| format!("{name}={}", form_encoded(value))));
    Ok(TokenOrigin::Endpoint(Box::new(TokenEndpoint { url, access, form: form.join("&"), proof })))
}

/// The claims from the `unsecuredLogin…Claim_<name>` options. The first character of a list is its delimiter.
fn unsigned_claims(entry: &LoginEntry) -> Result<Map<String, Value>, String> {
    let mut claims = Map::new();
    for (name, text) in entry.texts() {
        let Some((kind, claim)) = name.strip_prefix("unsecuredLogin").and_then(|rest| rest.split_once("Claim_")) else {
            continue;
        };
        let value = match kind {
            "String" => Value::from(text),
            "Number" => text.trim().parse::<f64>().map_err(|_| format!("option {name} is not a number"))?.into(),
            "List" => text.chars().next().into_iter().flat_map(|mark| text.split(mark).skip(1)).collect(),
            _ => continue,
        };
        claims.insert(claim.to_owned(), value);
    }
    Ok(claims)
}

fn endpoint(
    url: &str,
    settings: &BrokerSettings,
    entry: &LoginEntry,
    around: JavaEnvironment<'_>,
) -> Result<TokenEndpoint, String> {
    let either = |setting: Option<&str>, option: &str| {
        setting.or(entry.option(option)).map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
    };
    let id = either(non_empty(&settings.sasl_oauthbearer_client_credentials_client_id), "clientId");
    let secret = settings.sasl_oauthbearer_client_credentials_client_secret.as_ref().map(|secret| secret.reveal());
    let mut form = "grant_type=client_credentials".to_owned();
    form.extend(
        either(non_empty(&settings.sasl_oauthbearer_scope), "scope")
            .map(|scope| format!("&scope={}", form_encoded(&scope))),
    );
    let proof = match (non_empty(&settings.sasl_oauthbearer_assertion_file), id, either(secret, "clientSecret")) {
        (Some(path), id, _) => {
            form.extend(id.map(|id| format!("&client_id={}", form_encoded(&id))));
            OAuthClientAuth::AssertionFile(path.to_owned())
        }
        _ if non_empty(&settings.sasl_oauthbearer_assertion_claim_iss).is_some() => {
            return Err("sasl.oauthbearer.assertion.claim.iss is set, but Ottla cannot create assertions: set \
                 sasl.oauthbearer.assertion.file, or a client ID and secret"
                .into());
        }
        (None, Some(id), Some(secret)) => {
            let [id, secret] = [id, secret]
                .map(|text| if settings.sasl_oauthbearer_header_urlencode { form_encoded(&text) } else { text });
            OAuthClientAuth::Basic(basic_login(&id, &secret))
        }
        _ => {
            return Err(format!(
                "{TOKEN_URL} requires client credentials. Set clientId and clientSecret in the JAAS configuration. \
                 Alternatively, set sasl.oauthbearer.client.credentials.client.id and \
                 sasl.oauthbearer.client.credentials.client.secret"
            ));
        }
    };
    let mut access = web_access(TOKEN_URL, url, entry, around)?
        .retrying(settings.sasl_login_retry_backoff_ms, settings.sasl_login_retry_backoff_max_ms);
    let timeouts = [settings.sasl_login_connect_timeout_ms, settings.sasl_login_read_timeout_ms];
    let millis = |set: Option<i32>| set.and_then(|millis| u64::try_from(millis).ok()).filter(|millis| *millis > 0);
    access.timeout = timeouts.iter().map(|set| millis(*set).map_or(access.timeout / 2, Duration::from_millis)).sum();
    Ok(TokenEndpoint { url: url.to_owned(), access, form, proof })
}

/// The connection settings for the URL in the setting `key`. As in Kafka, its key and trust stores are options of the
/// login module.
fn web_access(key: &str, url: &str, entry: &LoginEntry, around: JavaEnvironment<'_>) -> Result<WebAccess, String> {
    const ALLOWED: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
    let scheme = url.split_once(':').map(|(scheme, _)| scheme.to_lowercase()).unwrap_or_default();
    if !["http", "https", "file"].contains(&scheme.as_str()) {
        return Err(format!("{key}={url}: expected a URL that starts with https:, http: or file:"));
    }
    if around.java.value(ALLOWED).is_some_and(|allowed| !allowed.split(',').any(|one| one.trim() == url)) {
        return Err(format!("{key}={url} is not listed in -D{ALLOWED}"));
    }
    let access = WebAccess::to(url, &entry.texts().collect(), around.java, around.read_file);
    access.map_err(|why| format!("invalid OAuthBearerLoginModule options for {key}: {why}"))
}

/// Encodes a value as `application/x-www-form-urlencoded`.
pub fn form_encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
