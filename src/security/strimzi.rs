//! The JAAS options of Strimzi's OAuth library (strimzi-kafka-oauth), for its validator and its login handler.
//!
//! Invariants: an option that cannot be honoured is an error. As in the library, system properties and environment
//! variables take precedence over JAAS options. Errors never include secrets.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use super::Secret;
use super::groups_claim::{GROUPS_CLAIM, GroupsClaim};
use super::jaas::LoginEntry;
use super::material::JavaEnvironment;
use super::web_access::{WebAccess, basic_login};
use ottla_config::security_variables;

pub(super) const VALIDATOR: &str = "JaasServerOauthValidatorCallbackHandler";
pub(super) const LOGIN_HANDLER: &str = "JaasClientOauthLoginCallbackHandler";
const PREFIX: &str = "oauth.";
const EXTENSION: &str = "sasl.extension.";

/// The supported options. All option names below omit [`PREFIX`].
const SUPPORTED: &str = "access.token.is.jwt access.token.location audience check.access.token.type check.audience \
    check.issuer client.assertion.location client.credentials.grant.type client.id client.secret config.id \
    connect.timeout.seconds fail.fast fallback.username.claim fallback.username.prefix \
    force.jsonpath.username.extraction http.retries http.retry.pause.millis jwks.endpoint.uri jwks.expiry.seconds \
    jwks.ignore.key.use jwks.refresh.min.pause.seconds jwks.refresh.seconds read.timeout.seconds scope \
    server.bearer.token ssl.secure.random.implementation ssl.truststore.certificates ssl.truststore.location \
    ssl.truststore.password ssl.truststore.type token.endpoint.uri username.claim username.prefix valid.issuer.uri \
    crypto.provider.bouncycastle crypto.provider.bouncycastle.position";
/// Options that are honoured only with their default value.
const DEFAULT_ONLY: [(&str, &str); 4] = [
    ("client.assertion.type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),
    ("enable.metrics", "false"),
    ("include.accept.header", "true"),
    ("ssl.endpoint.identification.algorithm", "https"),
];
/// The library's other options. They are listed so that a system property or environment variable that sets one is
/// detected.
const UNSUPPORTED: &str = "access.token client.assertion custom.claim.check groups.claim groups.claim.delimiter \
    introspection.endpoint.uri introspection.token.param.name max.token.expiry.seconds password.grant.password \
    password.grant.username refresh.token refresh.token.location server.bearer.token.location tokens.not.jwt \
    userinfo.endpoint.uri valid.token.type validation.skip.type.check";

/// The options in effect, without [`PREFIX`].
pub(super) struct StrimziOptions<'a> {
    values: BTreeMap<String, String>,
    around: JavaEnvironment<'a>,
}

/// How Strimzi's validator differs from Kafka's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StrimziRules {
    /// The `Authorization` header of requests for the JWKS.
    pub authorization: Option<Secret>,
    /// Whether startup fails if the JWKS is unavailable.
    pub fails_fast: bool,
    pub min_refresh_pause: Duration,
    /// How long keys are trusted after they were fetched.
    pub(super) keys_expiry_ms: i64,
    pub(super) ignores_key_use: bool,
    /// The options for fetching keys, kept so that a dynamic change to any of them is detected.
    fetch_options: Vec<(String, Secret)>,
    checks_type: bool,
    /// The claims that may hold the user name, in the order in which they are tried, with their prefixes.
    usernames: Vec<(UsernameClaim, String)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum UsernameClaim {
    Name(String),
    Path(GroupsClaim),
}

/// The options set by the JAAS entry, a system property or an environment variable, without [`PREFIX`].
fn configured_options(entry: &LoginEntry, around: JavaEnvironment<'_>) -> BTreeMap<String, String> {
    let own = entry.texts().filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?.to_owned(), value)));
    let mut values: BTreeMap<_, _> = own.collect();
    let variables = security_variables(around.java);
    for name in SUPPORTED.split(' ').chain(UNSUPPORTED.split(' ')).chain(DEFAULT_ONLY.map(|(name, _)| name)) {
        let full = format!("{PREFIX}{name}");
        let variable = variables.get(&full.to_uppercase().replace('.', "_")).or(variables.get(&full));
        let value = around.java.value(&full).or(variable.map(String::as_str));
        values.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }
    values
}

/// The name of any Strimzi option that is set for this entry, from any source.
pub(super) fn any_option(entry: &LoginEntry, around: JavaEnvironment<'_>) -> Option<String> {
    configured_options(entry, around).into_keys().next().map(|name| format!("{PREFIX}{name}"))
}

impl<'a> StrimziOptions<'a> {
    pub fn read(entry: &LoginEntry, around: JavaEnvironment<'a>) -> Result<StrimziOptions<'a>, String> {
        let values = configured_options(entry, around);
        for (name, value) in &values {
            match DEFAULT_ONLY.iter().find(|(fixed, _)| fixed == name) {
                Some((_, default)) if !value.eq_ignore_ascii_case(default) => {
                    return Err(format!("Strimzi option {PREFIX}{name} is supported only with the value {default}"));
                }
                None if !SUPPORTED.split(' ').any(|known| known == name) && !name.starts_with(EXTENSION) => {
                    let hint =
                        if name.starts_with("groups.") { format!("; use {GROUPS_CLAIM}") } else { String::new() };
                    return Err(format!("Strimzi option {PREFIX}{name} is not supported{hint}"));
                }
                _ => {}
            }
        }
        Ok(StrimziOptions { values, around })
    }

    /// The JWKS URL, its connection settings, and the refresh interval.
    pub fn keys(&self) -> Result<(String, WebAccess, Duration), String> {
        let (url, access) = self.url("jwks.endpoint.uri")?;
        if access.tls.is_none() && self.values.keys().any(|name| name.starts_with("ssl.truststore.")) {
            return Err(format!("{PREFIX}ssl.truststore.* is set, but {PREFIX}jwks.endpoint.uri is not an https: URL"));
        }
        Ok((url, access, Duration::from_secs(self.number("jwks.refresh.seconds", 300)?.into())))
    }

    pub fn issuer(&self) -> Result<Option<String>, String> {
        match self.get("valid.issuer.uri") {
            None if self.switch("check.issuer", true)? => Err(format!(
                "no token issuer is configured: set {PREFIX}valid.issuer.uri. To skip the issuer check, \
                    set {PREFIX}check.issuer=false"
            )),
            issuer => Ok(issuer.map(str::to_owned)),
        }
    }

    pub fn audiences(&self) -> Result<Vec<String>, String> {
        let id = || self.required("client.id").map(|id| vec![id.to_owned()]);
        if self.switch("check.audience", false)? { id() } else { Ok(Vec::new()) }
    }

    pub fn rules(&self) -> Result<StrimziRules, String> {
        if !self.switch("access.token.is.jwt", true)? {
            return Err(format!("{PREFIX}access.token.is.jwt=false is not supported: only JWTs can be validated"));
        }
        let basic = self.get("client.id").zip(self.get("client.secret")).map(|(id, secret)| basic_login(id, secret));
        let bearer = self.get("server.bearer.token").map(|token| Secret(format!("Bearer {token}").into_bytes()));
        let is_for_fetching =
            |name: &str| ["ssl.", "jwks.", "http.", "connect.", "read."].iter().any(|it| name.starts_with(it));
        let fetch_options = self.values.iter().filter(|(name, _)| is_for_fetching(name));
        Ok(StrimziRules {
            fetch_options: fetch_options
                .map(|(name, value)| (name.clone(), Secret(value.clone().into_bytes())))
                .collect(),
            authorization: bearer.or(basic),
            fails_fast: self.switch("fail.fast", true)?,
            min_refresh_pause: Duration::from_secs(self.number("jwks.refresh.min.pause.seconds", 1)?.max(1).into()),
            keys_expiry_ms: self.keys_expiry_ms()?,
            ignores_key_use: self.switch("jwks.ignore.key.use", false)?,
            checks_type: self.switch("check.access.token.type", true)?,
            usernames: self.usernames()?,
        })
    }

    fn keys_expiry_ms(&self) -> Result<i64, String> {
        let expiry = self.number("jwks.expiry.seconds", 360)?;
        match expiry > self.number("jwks.refresh.seconds", 300)? {
            true => Ok(i64::from(expiry) * 1000),
            false => Err(format!("{PREFIX}jwks.expiry.seconds must be greater than {PREFIX}jwks.refresh.seconds")),
        }
    }

    fn usernames(&self) -> Result<Vec<(UsernameClaim, String)>, String> {
        let is_path = self.switch("force.jsonpath.username.extraction", false)?;
        let mut usernames = Vec::new();
        for kind in ["username", "fallback.username"] {
            let option = format!("{kind}.claim");
            let prefix = self.get(&format!("{kind}.prefix"));
            let Some(text) = self.get(&option).map(str::trim).filter(|text| !text.is_empty()) else {
                prefix.map_or(Ok(()), |_| Err(format!("{PREFIX}{kind}.prefix requires {PREFIX}{option}")))?;
                continue;
            };
            if kind != "username" && usernames.is_empty() {
                return Err(format!("{PREFIX}{option} requires {PREFIX}username.claim"));
            }
            let invalid = |_| format!("{PREFIX}{option}={text}: only simple paths such as ['a'].['b'] are supported");
            let claim = match is_path || text.starts_with('[') {
                true => UsernameClaim::Path(GroupsClaim::parse(text).map_err(invalid)?),
                false => UsernameClaim::Name(text.to_owned()),
            };
            usernames.push((claim, prefix.unwrap_or_default().to_owned()));
        }
        Ok(if usernames.is_empty() { vec![(UsernameClaim::Name("sub".into()), String::new())] } else { usernames })
    }

    pub fn url(&self, name: &str) -> Result<(String, WebAccess), String> {
        let url = self.required(name)?.trim();
        if !["http://", "https://"].iter().any(|scheme| url.to_lowercase().starts_with(scheme)) {
            return Err(format!("{PREFIX}{name}={url}: expected a URL that starts with https: or http:"));
        }
        let access = WebAccess::to(url, &self.values, self.around.java, self.around.read_file);
        let mut access = access.map_err(|why| format!("invalid {PREFIX}ssl.* options for {PREFIX}{name}: {why}"))?;
        let seconds = |name| self.number(name, 60).map(|it| Duration::from_secs(if it == 0 { 60 } else { it.into() }));
        access.timeout = seconds("connect.timeout.seconds")?.max(seconds("read.timeout.seconds")?);
        let retries = self.number("http.retries", 0)?;
        let pause_ms = self.number("http.retry.pause.millis", 0)?.max(10);
        Ok((url.to_owned(), access.retrying(pause_ms.into(), i64::from(pause_ms).saturating_mul(retries.into()))))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub fn required(&self, name: &str) -> Result<&str, String> {
        self.get(name).ok_or_else(|| format!("Strimzi option {PREFIX}{name} is required"))
    }

    fn number(&self, name: &str, default: u32) -> Result<u32, String> {
        let parse = |text: &str| text.parse().map_err(|_| format!("{PREFIX}{name}={text}: expected a number"));
        self.get(name).map_or(Ok(default), parse)
    }

    fn switch(&self, name: &str, default: bool) -> Result<bool, String> {
        match self.get(name).map(str::to_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(text) => Err(format!("{PREFIX}{name}={text}: expected true or false")),
        }
    }
}

impl StrimziRules {
    /// Checks that the token's type is `Bearer`. The errors of this method and of `user` are for the log.
    pub(super) fn check_type(&self, claims: &Value) -> Result<(), String> {
        if self.checks_type && claims.get("typ").or(claims.get("token_type")).is_none_or(|kind| kind != "Bearer") {
            return Err(format!(
                "the token's typ claim is not Bearer. To skip this check, set {PREFIX}check.access.token.type=false"
            ));
        }
        Ok(())
    }

    pub(super) fn user(&self, claims: &Value) -> Result<String, String> {
        for (claim, prefix) in &self.usernames {
            let value = match claim {
                UsernameClaim::Name(name) => claims.get(name),
                UsernameClaim::Path(path) => path.value_in(claims),
            };
            let name = match value {
                Some(Value::String(name)) if matches!(claim, UsernameClaim::Path(_)) => ottla_config::trim(name).into(),
                Some(Value::String(name)) => name.clone(),
                Some(value @ (Value::Number(_) | Value::Bool(_))) => value.to_string(),
                // The library would map all such tokens to the same user, "null".
                Some(Value::Null) if matches!(claim, UsernameClaim::Name(_)) => {
                    return Err("the token's user name claim is null".into());
                }
                _ => String::new(),
            };
            if !name.is_empty() {
                return Ok(format!("{prefix}{name}"));
            }
        }
        Err(format!("the token has no user name. Set {PREFIX}username.claim to the claim that contains the user name"))
    }
}

/// The name of the SASL extension that a Strimzi JAAS option sets.
pub(super) fn extension_name(option: &str) -> Option<&str> {
    option.strip_prefix(PREFIX)?.strip_prefix(EXTENSION)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use ottla_config::JavaOptions;

    fn rules(options: &str, environment: &[(&str, &str)]) -> Result<StrimziRules, String> {
        let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
        let entry = crate::jaas::entry(&format!("{module} required {options};")).unwrap();
        let java =
            JavaOptions::of(&Vec::from_iter(environment.iter().map(|(key, it)| (key.to_string(), it.to_string()))));
        StrimziOptions::read(&entry, JavaEnvironment { java: &java, read_file: &|path| std::fs::read(path) })?.rules()
    }

    #[test]
    fn a_check_that_cannot_be_made_is_an_error_wherever_it_is_set() {
        let sources: [(&str, &[(&str, &str)]); 3] = [
            ("oauth.custom.claim.check=a", &[]),
            ("", &[("OAUTH_CUSTOM_CLAIM_CHECK", "a")]),
            ("", &[("KAFKA_OPTS", "-Doauth.custom.claim.check=a")]),
        ];
        for (options, environment) in sources {
            assert!(rules(options, environment).unwrap_err().contains("oauth.custom.claim.check is not supported"));
        }
        assert!(rules("oauth.ssl.endpoint.identification.algorithm=\"\"", &[]).is_err());
        assert!(rules("oauth.include.accept.header=false", &[]).is_err());
        assert!(rules("oauth.enable.metrics=false", &[("OAUTH_OF_ANOTHER_PROGRAM", "a")]).is_ok());
    }

    #[test]
    fn the_fallback_claim_has_its_own_prefix() {
        let options = "oauth.username.claim=\"['user'].['name']\" oauth.fallback.username.claim=client_id \
                       oauth.fallback.username.prefix=\"client-\"";
        let rules = rules(options, &[]).unwrap();
        assert_eq!(rules.user(&json!({"typ": "Bearer", "user": {"name": " a "}, "client_id": "b"})).unwrap(), "a");
        assert_eq!(rules.user(&json!({"token_type": "Bearer", "client_id": 7})).unwrap(), "client-7");
        assert!(rules.user(&json!({"typ": "Bearer", "sub": "a"})).is_err());
        assert!(rules.check_type(&json!({"typ": "ID", "token_type": "Bearer", "client_id": "b"})).is_err());
    }
}
