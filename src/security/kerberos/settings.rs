//! Reads the options of `Krb5LoginModule` and the `sasl.kerberos.*` settings.
//!
//! Invariant: no option is needed to make authentication secure, so unknown options are ignored, as in Java.

use std::time::Duration;

use super::acceptor::KerberosAcceptor;
use super::initiator::{KerberosClient, TicketSource};
use super::keytab::Keytab;
use super::names::KerberosName;
use super::realms::{Krb5Config, krb5_conf_path};
use super::short_names::ShortNameRules;
use super::ticket_cache::cached_ticket;
use crate::jaas::{LoginEntry, LoginModule};
use crate::material::JavaEnvironment;
use ottla_config::{BrokerSettings, security_variables};

const SERVICE_NAME: &str = "sasl.kerberos.service.name";

/// The login module, and the files that it refers to.
pub struct KerberosModule<'a> {
    entry: &'a LoginEntry,
    realms: Krb5Config,
    around: JavaEnvironment<'a>,
}

impl<'a> KerberosModule<'a> {
    pub fn find(entries: &'a [LoginEntry], around: JavaEnvironment<'a>) -> Result<KerberosModule<'a>, String> {
        let entry = entries.iter().find(|entry| entry.module == LoginModule::Kerberos);
        let entry = entry.ok_or("the JAAS configuration has no Krb5LoginModule, which GSSAPI (Kerberos) requires")?;
        Ok(KerberosModule { entry, realms: Krb5Config::read(around.java, around.read_file)?, around })
    }

    pub fn acceptor(
        &self,
        settings: &BrokerSettings,
        session_max: Option<Duration>,
        position: usize,
    ) -> Result<KerberosAcceptor, String> {
        let keytab =
            self.keytab()?.ok_or("Krb5LoginModule requires useKeyTab=true, keyTab and principal on a broker")?;
        let rules =
            ShortNameRules::parse(&settings.sasl_kerberos_principal_to_local_rules, self.realms.default_realm())?;
        if rules.never_matches() {
            return Err(format!(
                "no Kerberos principal can be mapped to a user. Set default_realm in {}, or add a RULE to \
                 sasl.kerberos.principal.to.local.rules",
                krb5_conf_path(self.around.java)
            ));
        }
        let clock_skew_ms = self.realms.clock_skew_ms()?;
        let encryption_types = self.realms.encryption_types()?;
        Ok(KerberosAcceptor { keytab, session_max, position, rules, clock_skew_ms, encryption_types })
    }

    /// Builds the client settings. For a node's connections, the service name defaults to that of the node's own
    /// principal.
    pub fn client(self, settings: &BrokerSettings, is_node: bool) -> Result<KerberosClient, String> {
        let (principal, source) = match self.keytab()? {
            Some(keytab) => (keytab.principal.clone(), TicketSource::Keytab(keytab)),
            None if self.is_true("useTicketCache") => self.cache()?,
            None => {
                return Err(
                    "Krb5LoginModule requires useKeyTab=true with keyTab and principal, or useTicketCache=true. \
                            Passwords are not supported"
                        .into(),
                );
            }
        };
        let of_setting = settings.sasl_kerberos_service_name.as_deref().filter(|name| !name.is_empty());
        let service_name = match (self.entry.option("serviceName"), of_setting) {
            (Some(one), Some(other)) if one != other => {
                return Err(format!("the JAAS option serviceName={one} conflicts with {SERVICE_NAME}={other}"));
            }
            (Some(name), _) | (_, Some(name)) => name.to_owned(),
            (None, None) if is_node => principal.parts[0].clone(),
            (None, None) => return Err(format!("{SERVICE_NAME} is not set; it is usually kafka")),
        };
        Ok(KerberosClient {
            source,
            kdcs: self.realms.kdcs(&principal.realm)?,
            preferred_kdc: 0.into(),
            relogin_backoff_ms: settings.sasl_kerberos_min_time_before_relogin,
            tickets: Default::default(),
            turn: tokio::sync::Semaphore::new(1),
            principal,
            service_name,
            encryption_types: self.realms.encryption_types()?,
            realms: self.realms,
            renew_factor: settings.sasl_kerberos_ticket_renew_window_factor.clamp(0.5, 0.95),
        })
    }

    fn is_true(&self, option: &str) -> bool {
        self.entry.option(option).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn principal(&self) -> Result<Option<KerberosName>, String> {
        match self.entry.option("principal").or(self.around.java.value("sun.security.krb5.principal")) {
            Some("*") => Err("principal=\"*\" is not supported: specify one of the principals in the keytab".into()),
            name => name.map(|name| KerberosName::parse(name, self.realms.default_realm())).transpose(),
        }
    }

    fn keytab(&self) -> Result<Option<Keytab>, String> {
        let (true, Some(path), Some(principal)) =
            (self.is_true("useKeyTab"), self.entry.option("keyTab"), self.principal()?)
        else {
            return Ok(None);
        };
        Keytab::read(ottla_config::file_of_url(path).unwrap_or(path), principal, self.around.read_file).map(Some)
    }

    fn cache(&self) -> Result<(KerberosName, TicketSource), String> {
        let of_variable = security_variables(self.around.java).get("KRB5CCNAME").map(String::as_str);
        let default = format!("/tmp/krb5cc_{}", rustix::process::getuid().as_raw());
        let name = self.entry.option("ticketCache").or(of_variable).unwrap_or(&default);
        let path = match name.split_once(':') {
            Some((kind, path)) if kind.eq_ignore_ascii_case("FILE") => path,
            Some((kind, _)) if !kind.contains('/') => {
                return Err(format!("credential cache {name} is not supported. Run kinit with KRB5CCNAME=FILE:PATH"));
            }
            _ => name,
        };
        let bytes = (self.around.read_file)(path).map_err(|why| format!("{why}. Run kinit, or set KRB5CCNAME"));
        let ticket = bytes.and_then(|bytes| Ok(cached_ticket(&bytes)?));
        let client = ticket.map_err(|why| format!("credential cache {path}: {why}"))?.client;
        match self.principal()? {
            Some(wanted) if !wanted.eq_ignore_case(&client) => {
                Err(format!("credential cache {path} belongs to {client}, but the JAAS principal is {wanted}"))
            }
            _ => Ok((client, TicketSource::Cache(path.to_owned()))),
        }
    }
}
