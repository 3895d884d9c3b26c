//! The TLS and SASL settings of the connections that this process opens to brokers and controllers.

use std::sync::Arc;

use arc_swap::ArcSwapOption;

use crate::identity_provider::{OAuthClientAuth, TokenOrigin};
use crate::kerberos::TicketSource;
use crate::logins::{Credentials, Login, OutgoingLogin, SaslSettingsReader};
use crate::material::{self, End, JavaEnvironment, ReadFile, read_tls_material};
use crate::tls::TlsClient;
use ottla_config::{ClientSettings, Config, SecurityProtocol};

/// The security settings for this process's connections to a listener of other nodes.
#[derive(Clone, Debug, Default)]
pub struct OutgoingSecurity {
    /// The name of the other nodes' listener, whose settings apply.
    pub(super) listener: String,
    pub tls: Option<Arc<TlsClient>>,
    /// The user name and password at startup; see [`OutgoingSecurity::credentials`].
    pub login: Option<Login>,
    pub(super) credentials: Arc<ArcSwapOption<OutgoingLogin>>,
}

impl OutgoingSecurity {
    /// The connection settings for a client that uses a listener's settings.
    pub fn of_client(
        config: &Config,
        listener: &str,
        mechanism: &str,
        read_file: ReadFile<'_>,
    ) -> Result<OutgoingSecurity, String> {
        let logins = SaslSettingsReader::new(JavaEnvironment { java: config.java(), read_file });
        OutgoingSecurity::for_node(config, listener, credentials(config, listener, mechanism, &logins)?, read_file)
    }

    /// The connection settings for a CLI command. The error names the setting.
    pub fn of_command(client: &ClientSettings, read_file: ReadFile<'_>) -> Result<OutgoingSecurity, String> {
        let around = JavaEnvironment { java: &client.java, read_file };
        let login = || SaslSettingsReader::new(around).of_client(&client.security, &client.mechanism);
        let credentials = client.protocol.has_sasl().then(login).transpose()?;
        let tls = || TlsClient::new(material::read(&client.security, End::Outgoing, around)?);
        Ok(OutgoingSecurity::new("", client.protocol.has_tls().then(tls).transpose()?, credentials))
    }

    /// True if authentication reads a token, an assertion or a Kerberos credential cache from a file.
    pub fn reads_files(&self) -> bool {
        if let Some(OutgoingLogin::Kerberos(client)) = outgoing_login(self) {
            return matches!(client.source, TicketSource::Cache(_));
        }
        let Some(Credentials::Token(source)) = self.credentials().as_deref().cloned() else { return false };
        match &source.origin {
            TokenOrigin::Unsigned(_) => false,
            TokenOrigin::File(_) => true,
            TokenOrigin::Endpoint(endpoint) => matches!(endpoint.proof, OAuthClientAuth::AssertionFile(_)),
        }
    }

    /// The credentials that a new connection authenticates with; `None` without SASL.
    pub fn credentials(&self) -> Option<Arc<Credentials>> {
        Some(match outgoing_login(self)? {
            OutgoingLogin::Base(credentials) => credentials,
            OutgoingLogin::Kerberos(_) => Arc::new(Credentials::Missing("GSSAPI uses tickets, not credentials".into())),
        })
    }

    pub(super) fn for_node(
        config: &Config,
        listener: &str,
        credentials: Option<OutgoingLogin>,
        read_file: ReadFile<'_>,
    ) -> Result<OutgoingSecurity, String> {
        let tls = || TlsClient::new(read_tls_material(config, listener, false, read_file)?);
        let tls = config.protocol_of(listener).is_some_and(SecurityProtocol::has_tls).then(tls).transpose();
        Ok(OutgoingSecurity::new(
            listener,
            tls.map_err(|why| format!("Connections to listener {listener}: {why}"))?,
            credentials,
        ))
    }

    fn new(listener: &str, tls: Option<TlsClient>, credentials: Option<OutgoingLogin>) -> OutgoingSecurity {
        let base = if let Some(OutgoingLogin::Base(base)) = &credentials { Some(&**base) } else { None };
        let login = if let Some(Credentials::Password(login)) = base { Some(login.clone()) } else { None };
        let credentials = Arc::new(ArcSwapOption::from_pointee(credentials));
        OutgoingSecurity { listener: listener.to_owned(), tls: tls.map(Arc::new), login, credentials }
    }
}

/// What a new connection authenticates with, by any mechanism; `None` without SASL.
pub fn outgoing_login(security: &OutgoingSecurity) -> Option<OutgoingLogin> {
    let of_start = || security.login.clone().map(|login| Credentials::Password(login).into());
    security.credentials.load().as_deref().cloned().or_else(of_start)
}

/// How this node authenticates to a listener. As in Kafka, a standalone node does not need credentials.
pub(super) fn credentials(
    config: &Config,
    listener: &str,
    mechanism: &str,
    reader: &SaslSettingsReader<'_>,
) -> Result<Option<OutgoingLogin>, String> {
    let has_sasl = config.protocol_of(listener).is_some_and(SecurityProtocol::has_sasl);
    let login = has_sasl.then(|| reader.for_node(config, listener, mechanism)).transpose()?;
    match login.as_ref().and_then(OutgoingLogin::missing) {
        Some(why) if !config.is_alone() => Err(why.to_owned()),
        _ => Ok(login),
    }
}
