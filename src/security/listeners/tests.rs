//! Tests of the listener security settings, using sample files.

use std::time::Duration;

use super::*;
use crate::identity_provider::TokenOrigin;
use crate::sasl::SaslMechanism;
use ottla_config::{BROKER_ROWS, SettingSupport, Sources};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

fn load(settings: &[(&str, &str)], options: &str) -> Result<Config, String> {
    let overrides = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let env = vec![("KAFKA_OPTS".to_owned(), options.to_owned())];
    Config::load(Sources { overrides, env, ..Sources::default() })
        .map(|loaded| loaded.config)
        .map_err(|why| why.to_string())
}

fn sample(path: &str) -> std::io::Result<Vec<u8>> {
    std::fs::read(format!("{}/samples/{path}", env!("CARGO_MANIFEST_DIR")))
}

fn read(settings: &[(&str, &str)], file: Option<&str>) -> Result<SecuritySettings, String> {
    let options = if file.is_some() { "-Xmx1g -Djava.security.auth.login.config=/jaas.conf" } else { "" };
    let of_file = |path: &str| match path {
        "/jaas.conf" => Ok(file.unwrap_or_default().as_bytes().to_vec()),
        other => sample(other),
    };
    SecuritySettings::of(&load(settings, options)?, &of_file)
}

const TLS: [(&str, &str); 4] = [
    ("listeners", "SSL://:9092"),
    ("security.inter.broker.protocol", "SSL"),
    ("ssl.keystore.location", "server.jks"),
    ("ssl.keystore.password", "secret"),
];

#[test]
fn stores_are_read_and_renewed_when_they_change() {
    let security = read(&TLS, None).unwrap();
    assert!(security.has_tls() && !read(&[], None).unwrap().has_tls());
    let config = load(&TLS, "").unwrap();
    assert_eq!(security.renew(&config, &sample), []);
    let other = |_: &str| sample("server.p12");
    let told = ["listener SSL", "connections to listener SSL"].map(|what| Ok(what.to_owned()));
    assert_eq!(security.renew(&config, &other), told);
    assert_eq!(security.renew(&config, &other), []);
    let broken = security.renew(&config, &|_: &str| Ok(b"nothing".to_vec()));
    assert!(broken.len() == 2 && broken.iter().all(Result::is_err), "{broken:?}");
    assert_eq!(security.renew(&config, &other), [], "the earlier ones stay");
}

#[test]
fn mistakes_name_the_setting() {
    let refused = |more: &[(&str, &str)]| read(&[&TLS[..], more].concat(), None).unwrap_err();
    assert!(refused(&[("ssl.keystore.location", "none")]).contains("Listener SSL: ssl.keystore.location=none:"));
    assert!(refused(&[("ssl.keystore.location", "")]).contains("no keystore is set"));
    assert!(refused(&[("ssl.keystore.password", "other")]).contains("password was incorrect"));
    assert!(refused(&[("ssl.enabled.protocols", "TLSv1.1")]).contains("must include TLSv1.2 or TLSv1.3"));
    assert!(refused(&[("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA")]).contains("TLS_AES_128_GCM_SHA256"));
    assert!(refused(&[("ssl.principal.mapping.rules", "RULE:a")]).contains("ssl.principal.mapping.rules"));
    assert!(refused(&[("ssl.truststore.location", "names.der")]).contains("ssl.truststore.location"));
}

const SASL: [(&str, &str); 3] = [
    ("listeners", "SASL_PLAINTEXT://:9092"),
    ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
];

#[test]
fn nothing_set_protects_nothing() {
    let security = read(&[], None).unwrap();
    assert!(security.listeners.is_empty() && security.authorizer.is_none() && security.to_brokers.login.is_none());
}

#[test]
fn the_settings_of_a_listener_win() {
    let jaas = format!("{PLAIN} username=admin password=secret user_admin=secret user_alice=other;");
    let plain = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("connections.max.reauth.ms", "5000"),
        ("listener.name.sasl_plaintext.plain.connections.max.reauth.ms", "7000"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", jaas.as_str()),
    ];
    let security = read(&[&SASL[..], &plain].concat(), None).unwrap();
    let offered = &security.listeners["SASL_PLAINTEXT"].mechanisms;
    assert_eq!(offered.iter().map(|one| one.mechanism).collect::<Vec<_>>(), [SaslMechanism::Plain]);
    assert_eq!(offered[0].session_max, Some(Duration::from_secs(7)));
    assert_eq!(offered[0].plain_users.keys().collect::<Vec<_>>(), ["admin", "alice"]);
    assert_eq!(security.to_brokers.login.as_ref().map(|login| login.user.as_str()), Some("admin"));
    assert!(!format!("{security:?}").contains("secret"));
}

#[test]
fn a_login_file_serves_every_listener() {
    let file = format!("KafkaServer {{ {PLAIN} username=admin password=p user_admin=p; }};");
    let plain = [("sasl.enabled.mechanisms", "PLAIN")];
    assert!(read(&[&SASL[..], &plain].concat(), Some(&file)).is_ok());
    let both = [("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512")];
    let security = read(&[&SASL[..], &both].concat(), Some(&file)).unwrap();
    assert_eq!(security.listeners["SASL_PLAINTEXT"].mechanisms.len(), 2);
    let refused = read(&[&SASL[..], &both].concat(), None).unwrap_err();
    assert!(refused.contains("enables PLAIN, but has no JAAS configuration"), "{refused}");
    let bearer = [("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER")];
    let refused = read(&[&SASL[..], &bearer].concat(), Some(&file)).unwrap_err();
    assert!(refused.contains("enables OAUTHBEARER, but has no JAAS configuration"), "{refused}");
}

#[test]
fn what_cannot_be_done_is_refused() {
    let refused = |more: &[(&str, &str)]| read(&[&SASL[..], more].concat(), None).unwrap_err();
    assert!(refused(&[]).contains("GSSAPI (Kerberos) is the default; to use another mechanism, set sasl.enabled"));
    assert!(refused(&[("sasl.enabled.mechanisms", "OTHER")]).contains("OTHER is not supported"));
    let mistaken = [("sasl.mechanism.inter.broker.protocol", "PLAINTEXT"), ("sasl.enabled.mechanisms", "PLAIN")];
    assert!(read(&mistaken, None).is_ok(), "it is not used");
    let file = format!("KafkaServer {{ {PLAIN}; }};");
    assert!(read(&[&SASL[..], &mistaken].concat(), Some(&file)).unwrap_err().contains("PLAINTEXT is not supported"));
    let handler = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class", "com.example.Ldap"),
    ];
    assert!(refused(&handler).contains("com.example.Ldap is a Java class"));
}

#[test]
fn unsigned_tokens_are_believed_only_if_that_is_asked_for() {
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let login = |options: &str, more: &[(&str, &str)]| {
        let jaas = format!("{module} {options};");
        let bearer = [
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
            ("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", jaas.as_str()),
        ];
        read(&[&SASL[..2], &bearer, more].concat(), None)
    };
    assert!(login("", &[]).unwrap_err().contains("requires a token validator"));
    let security = login("unsecuredLoginStringClaim_sub=\"node\"", &[]).unwrap();
    assert!(security.token_keys().is_empty());
    let Some(Credentials::Token(source)) = security.to_brokers.credentials().as_deref().cloned() else { panic!() };
    assert!(matches!(&source.origin, TokenOrigin::Unsigned(claims) if claims["sub"] == "node"));
    let validator = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
    let handler = "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class";
    let signed = (handler, validator);
    let node = "unsecuredLoginStringClaim_sub=node";
    assert!(login(node, &[signed]).unwrap_err().contains("jwks.endpoint.url is required"));
    let keys = ("sasl.oauthbearer.jwks.endpoint.url", "https://provider.example/keys");
    assert!(login(node, &[keys]).unwrap_err().contains("jwks.endpoint.url is set, but no token validator is"));
    let strimzi = format!("{node} oauth.jwks.endpoint.uri=\"{}\"", keys.1);
    assert!(login(&strimzi, &[]).unwrap_err().contains("oauth.jwks.endpoint.uri is set, but no token validator is"));
    let jaas = format!("{module} {node};");
    let bearer = [
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
        ("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", jaas.as_str()),
    ];
    let by_property = load(&[&SASL[..2], &bearer].concat(), "-Doauth.jwks.endpoint.uri=file:/keys").unwrap();
    assert!(SecuritySettings::of(&by_property, &sample).unwrap_err().contains("but no token validator is"));
    let unsigned =
        "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
    assert!(login(node, &[keys, (handler, unsigned)]).unwrap().token_keys().is_empty());
    let url = ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys.json");
    assert!(login(node, &[signed, url]).unwrap_err().contains("expected.audience"));
    let expected = [("sasl.oauthbearer.expected.audience", "kafka"), ("sasl.oauthbearer.expected.issuer", "me")];
    let security = login(node, &[&[signed, url][..], &expected].concat()).unwrap();
    assert_eq!(security.token_keys()[0].url, "file:/keys.json");
    let of_listener = [
        ("listener.name.sasl_plaintext.sasl.oauthbearer.jwks.endpoint.url", "file:/other.json"),
        ("listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.expected.audience", "one, other"),
    ];
    let security = login(node, &[&[signed, url][..], &expected, &of_listener].concat()).unwrap();
    assert_eq!(security.token_keys()[0].url, "file:/other.json");
    let rules = security.listeners["SASL_PLAINTEXT"].mechanisms[0].token_rules.clone().unwrap();
    assert_eq!((&rules.audiences[..], rules.skew_ms), (&["one".to_owned(), "other".to_owned()][..], 30_000));
}

#[test]
fn super_users_are_separated_by_semicolons() {
    let class = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let security = read(&[class, ("super.users", "User:admin; User:CN=a,O=b;;")], None).unwrap();
    let users = security.authorizer.unwrap().super_users;
    assert_eq!(users.iter().collect::<Vec<_>>(), ["User:CN=a,O=b", "User:admin"]);
}

/// Keys whose value is a name, a secret or an address that only its user can judge.
const FREE_TEXTS: [&str; 11] = [
    "sasl.kerberos.service.name",
    // Parsed only on a listener that enables GSSAPI.
    "sasl.kerberos.principal.to.local.rules",
    "delegation.token.secret.key",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.assertion.file",
];

#[test]
fn a_value_that_is_not_understood_ends_the_start_for_every_security_key() {
    const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
    let jaas = format!("{PACKAGE}.OAuthBearerLoginModule required clientId=a clientSecret=b;");
    let handlers = ["Validator", "Login"].map(|kind| format!("{PACKAGE}.OAuthBearer{kind}CallbackHandler"));
    let secured = [
        ("listeners", "SASL_SSL://:9092"),
        ("security.inter.broker.protocol", "SASL_SSL"),
        ("ssl.keystore.location", "server.jks"),
        ("ssl.keystore.password", "secret"),
        ("ssl.truststore.location", "trust.jks"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
        ("listener.name.sasl_ssl.oauthbearer.sasl.jaas.config", &jaas),
        ("sasl.server.callback.handler.class", &handlers[0]),
        ("sasl.login.callback.handler.class", &handlers[1]),
        ("sasl.oauthbearer.jwks.endpoint.url", "http://localhost/keys"),
        ("sasl.oauthbearer.token.endpoint.url", "http://localhost/token"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "me"),
    ];
    assert!(read(&secured, None).is_ok());
    let starts = ["ssl.", "sasl.", "security.", "delegation.", "authorizer.", "principal.", "super.", "allow.everyone"];
    let is_of_security = |key: &str| {
        starts.iter().any(|start| key.starts_with(start)) || key.contains("policy.class") || key.contains("reauth")
    };
    let rows = BROKER_ROWS
        .iter()
        .filter(|row| is_of_security(row.name) && !matches!(row.honoured, SettingSupport::Ignored(_)));
    let mut accepted = Vec::new();
    let mut count = 0;
    for row in rows.filter(|row| !FREE_TEXTS.contains(&row.name)) {
        let keys = match row.name {
            "sasl.jaas.config" => vec![format!("listener.name.sasl_ssl.oauthbearer.{}", row.name)],
            key if key.starts_with("ssl.") || key.starts_with("sasl.") => {
                vec![key.into(), format!("listener.name.sasl_ssl.{key}")]
            }
            key => vec![key.into()],
        };
        count += 1;
        accepted.extend(
            keys.into_iter().filter(|key| read(&[&secured[..], &[(key, "com.example.X")]].concat(), None).is_ok()),
        );
    }
    assert!(count > 50 && accepted.is_empty(), "of {count} keys: {accepted:?}");
}

#[test]
fn what_cannot_protect_is_refused_where_it_would_be_used() {
    let refused = |more: &[(&str, &str)], options: &str| {
        SecuritySettings::of(&load(&[&TLS[..], more].concat(), options).unwrap(), &sample).unwrap_err()
    };
    assert!(refused(&[], "-Dcom.sun.net.ssl.checkRevocation=true").contains("checkRevocation"));
    assert!(refused(&[], "-Djavax.net.ssl.trustStore=none").contains("-Djavax.net.ssl.trustStore=none"));
    assert!(refused(&[("ssl.endpoint.identification.algorithm", "none")], "").contains("expected https"));
    let both = [("ssl.truststore.location", "ca.pem"), ("ssl.truststore.certificates", "x")];
    assert!(refused(&both, "").starts_with("Listener SSL: both"));
    let stricter = load(&TLS, "-Djava.security.properties=/stricter").unwrap();
    let read = |path: &str| {
        if path == "/stricter" { Ok(b"jdk.certpath.disabledAlgorithms=SHA1".into()) } else { sample(path) }
    };
    assert!(SecuritySettings::of(&stricter, &read).unwrap_err().contains("disabledAlgorithms"));
    let pasted = [("ssl.keystore.location", "-----BEGIN PRIVATE KEY----- c2VjcmV0")];
    assert!(!refused(&pasted, "").contains("c2VjcmV0"));
}

#[test]
fn only_a_node_that_is_alone_starts_without_a_login_of_its_own() {
    let file = format!("KafkaServer {{ {PLAIN} user_a=b; }};");
    let alone = [&SASL[..], &[("sasl.enabled.mechanisms", "PLAIN")]].concat();
    assert!(read(&alone, Some(&file)).unwrap().warnings(0)[0].contains("has no username and password"));
    let several = [&alone[..], &[("controller.quorum.voters", "1@a:1,2@b:1")]].concat();
    assert!(read(&several, Some(&file)).unwrap_err().contains("has no username and password"));
}
