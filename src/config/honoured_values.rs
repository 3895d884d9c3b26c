//! The supported values of security settings that Kafka passes to Java unchecked: class, algorithm and protocol names.
//!
//! Kafka either runs such a class or fails to start. Invariants: pure. A value that is not listed here is rejected
//! wherever it is set, because ignoring it could admit clients that Kafka would keep out.

use super::listeners::SecurityProtocol;
use super::value::SettingValue;

/// Kafka's standard authorizer, which is built into Ottla.
pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

const SECURITY: &str = "org.apache.kafka.common.security.";
const STORES: &[&str] = &["JKS", "PKCS12", "PEM", "JCEKS"];
const MECHANISMS: &[&str] = &["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"];

/// The supported values of a setting.
enum SupportedValues {
    /// Built-in classes. A name that begins with a dot is relative to [`SECURITY`].
    Classes(&'static [&'static str]),
    Words(&'static [&'static str]),
    /// Java algorithm names, matched case-insensitively.
    AnyCase(&'static [&'static str]),
    CipherSuites,
}

use SupportedValues::{AnyCase, CipherSuites, Classes, Words};

fn supported_values(key: &str) -> Option<SupportedValues> {
    Some(match key {
        // The two ZooKeeper-era authorizers follow the same rules.
        "authorizer.class.name" => Classes(&[
            STANDARD_AUTHORIZER,
            "kafka.security.authorizer.AclAuthorizer",
            "kafka.security.auth.SimpleAclAuthorizer",
        ]),
        "principal.builder.class" => Classes(&[
            ".authenticator.DefaultKafkaPrincipalBuilder",
            "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder",
        ]),
        "create.topic.policy.class.name" | "alter.config.policy.class.name" | "security.providers" => Classes(&[]),
        "sasl.server.callback.handler.class" => Classes(&[
            ".plain.internals.PlainServerCallbackHandler",
            ".scram.internals.ScramServerCallbackHandler",
            ".oauthbearer.OAuthBearerValidatorCallbackHandler",
            ".oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            ".oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
            ".authenticator.SaslServerCallbackHandler",
            "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        ]),
        "sasl.login.callback.handler.class" => Classes(&[
            ".authenticator.AbstractLogin$DefaultLoginCallbackHandler",
            ".oauthbearer.OAuthBearerLoginCallbackHandler",
            ".oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            ".oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
            "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler",
        ]),
        "sasl.client.callback.handler.class" => Classes(&[
            ".authenticator.SaslClientCallbackHandler",
            ".oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
            ".kerberos.KerberosClientCallbackHandler",
        ]),
        "sasl.login.class" => Classes(&[
            ".authenticator.DefaultLogin",
            ".kerberos.KerberosLogin",
            ".oauthbearer.internals.OAuthBearerRefreshingLogin",
        ]),
        "sasl.oauthbearer.jwt.validator.class" => Classes(&[
            ".oauthbearer.DefaultJwtValidator",
            ".oauthbearer.BrokerJwtValidator",
            ".oauthbearer.ClientJwtValidator",
        ]),
        "sasl.oauthbearer.jwt.retriever.class" => Classes(&[
            ".oauthbearer.DefaultJwtRetriever",
            ".oauthbearer.ClientCredentialsJwtRetriever",
            ".oauthbearer.FileJwtRetriever",
        ]),
        "ssl.engine.factory.class" => Classes(&[".ssl.DefaultSslEngineFactory"]),
        "sasl.enabled.mechanisms" | "sasl.mechanism.inter.broker.protocol" | "sasl.mechanism.controller.protocol" => {
            Words(MECHANISMS)
        }
        "ssl.provider" => Words(&["SunJSSE"]),
        "ssl.enabled.protocols" => Words(&["TLSv1.3", "TLSv1.2", "TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello"]),
        "ssl.protocol" => AnyCase(&["TLSv1.3", "TLSv1.2", "TLS", "TLSv1.1", "TLSv1", "SSL", "SSLv3"]),
        "ssl.cipher.suites" => CipherSuites,
        "ssl.keystore.type" | "ssl.truststore.type" => AnyCase(STORES),
        "ssl.keymanager.algorithm" => AnyCase(&["SunX509", "PKIX", "NewSunX509"]),
        "ssl.trustmanager.algorithm" => AnyCase(&["PKIX", "SunX509", "SunPKIX", "X509", "X.509"]),
        "ssl.secure.random.implementation" => {
            AnyCase(&["SHA1PRNG", "DRBG", "NativePRNG", "NativePRNGBlocking", "NativePRNGNonBlocking"])
        }
        "ssl.endpoint.identification.algorithm" => AnyCase(&["https", "ldaps"]),
        _ => return None,
    })
}

/// True for common mistakes that Kafka tolerates at startup while the setting is unused. They fail where the setting is
/// used.
fn is_common_mistake(key: &str, word: &str) -> bool {
    match key {
        "ssl.endpoint.identification.algorithm" => ["none", "\"\"", "''"].contains(&word.to_lowercase().as_str()),
        "sasl.enabled.mechanisms" | "sasl.mechanism.inter.broker.protocol" | "sasl.mechanism.controller.protocol" => {
            SecurityProtocol::from_name(word).is_some()
        }
        _ => false,
    }
}

/// Rejects an unsupported value of `key`. `name` is the key as written, including its listener prefix.
pub(super) fn check(key: &str, name: &str, value: &SettingValue) -> Result<(), String> {
    let Some(supported_values) = supported_values(key) else { return Ok(()) };
    let words = match value {
        SettingValue::Text(word) => std::slice::from_ref(word),
        SettingValue::List(words) => words,
        _ => &[],
    };
    let Some(word) =
        words.iter().find(|word| !word.is_empty() && !supported_values.has(word) && !is_common_mistake(key, word))
    else {
        return Ok(());
    };
    Err(match supported_values {
        Classes([]) if key.ends_with(".policy.class.name") => format!(
            "{name}={word} is a Java class, which Ottla cannot load; define the rules in ottla.topic.policies instead \
             (see `ottla policies --help`)"
        ),
        Classes([]) => format!("{name}={word} is a Java class, which Ottla cannot load"),
        Classes(classes) => {
            let classes: Vec<String> = classes.iter().map(|class| full_name(class)).collect();
            format!("{name}={word} is a Java class, which Ottla cannot load; supported classes: {}", classes.join(", "))
        }
        Words(known) | AnyCase(known) => format!("{name}: {word} is not supported; use one of {}", known.join(", ")),
        CipherSuites => {
            format!("{name}: {word} is not a valid cipher suite; use a Java name such as TLS_AES_128_GCM_SHA256")
        }
    })
}

impl SupportedValues {
    fn has(&self, word: &str) -> bool {
        match self {
            Classes(classes) => classes.iter().any(|class| full_name(class) == word),
            Words(known) => known.contains(&word),
            AnyCase(known) => known.iter().any(|one| one.eq_ignore_ascii_case(word)),
            CipherSuites => {
                let is_suite = word.contains("_SHA") || word.ends_with("_MD5") || word.ends_with("_SCSV");
                is_suite && (word.starts_with("TLS_") || word.starts_with("SSL_"))
            }
        }
    }
}

fn full_name(class: &str) -> String {
    class.strip_prefix('.').map_or_else(|| class.to_owned(), |rest| format!("{SECURITY}{rest}"))
}
