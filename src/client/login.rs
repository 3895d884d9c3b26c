//! Builds a client's connector from a configuration file like the one that Kafka's tools take with `--command-config`.

use ottla_base::env::Env;
use ottla_config::ClientSettings;
use ottla_peer::Connector;
use ottla_security::listeners::OutgoingSecurity;

/// Creates a connector from these settings, loading the key stores, trust stores and login file that they reference.
pub fn connector(env: &Env, settings: &ClientSettings) -> Result<Connector, String> {
    Ok(Connector::new(env, &OutgoingSecurity::of_command(settings, &|path| std::fs::read(path))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::ExternalReaders;

    fn connector(env: &Env, text: &str) -> Result<Connector, String> {
        super::connector(env, &ClientSettings::load(text, &[], ExternalReaders::reading(None))?)
    }

    #[tokio::test]
    async fn settings_are_those_of_kafkas_tools() {
        let env = Env::real();
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
                     org.apache.kafka.common.security.plain.PlainLoginModule required username=\"a\" password=\"b\";";
        for text in ["", "client.id=x", "security.protocol=SSL", login] {
            assert!(connector(&env, text).is_ok(), "{text}");
        }
        for (text, named) in [
            ("security.protocol=TLS", "TLS"),
            ("security.protocol=SASL_PLAINTEXT", "GSSAPI"),
            ("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN", "sasl.jaas.config"),
            ("security.protocol=SSL\nssl.truststore.location=/nowhere/trust.p12", "/nowhere/trust.p12"),
        ] {
            let why = connector(&env, text).err().unwrap_or_default();
            assert!(why.contains(named), "{text}: {why}");
        }
    }
}
