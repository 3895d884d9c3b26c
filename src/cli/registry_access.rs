//! How a command is told where a schema registry is and how to log in.
//!
//! Invariants: an option about TLS is refused with an address that has none; no error shows a secret.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::{environment, read_text};
use ottla_base::env::Env;
use ottla_config::JavaOptions;
use ottla_security::Secret;
use ottla_security::web_access::WebAccess;
use ottla_tools::remote_registry::{RemoteRegistry, basic_login, bearer_login};

/// Longer than a registry waits for its topic, so that its reason arrives.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The options that stand for settings of TLS, which errors name.
const TLS_OPTIONS: [(&str, &str); 5] = [
    ("ssl.truststore.location", "--ca-file"),
    ("ssl.keystore.location", "--cert-file"),
    ("ssl.keystore.certificate.chain", "--cert-file"),
    ("ssl.keystore.key", "--key-file"),
    ("ssl.key.password", "--key-password-file"),
];

/// The arguments that all commands for schemas share.
#[derive(Args)]
#[command(next_help_heading = "Registry options")]
pub(super) struct RegistryAccessArgs {
    /// The schema registry URL, as in schema.registry.url.
    #[arg(long, global = true, default_value = "http://localhost:8081")]
    url: String,

    /// The user for basic authentication. The password is read from --password, --password-file or
    /// OTTLA_REGISTRY_PASSWORD.
    #[arg(long, global = true, value_name = "NAME", conflicts_with_all = ["token", "token_file"])]
    user: Option<String>,

    /// The password. It is visible to other users of this machine, so prefer --password-file or
    /// OTTLA_REGISTRY_PASSWORD.
    #[arg(long, global = true, conflicts_with = "password_file")]
    password: Option<String>,

    /// A file that contains the password.
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// The bearer token. It can also be read from --token-file or OTTLA_REGISTRY_TOKEN.
    #[arg(long, global = true, conflicts_with = "token_file")]
    token: Option<String>,

    /// A file that contains the bearer token.
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,

    /// The CA certificates (PEM) to trust instead of the system's.
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<String>,

    /// The client certificate: PEM (with or without its private key), PKCS12 or JKS.
    #[arg(long, global = true, value_name = "FILE")]
    cert_file: Option<String>,

    /// The client certificate's private key (PEM), if it is in a separate file.
    #[arg(long, global = true, value_name = "FILE")]
    key_file: Option<PathBuf>,

    /// A file that contains the private key's password. Alternatively, set OTTLA_REGISTRY_KEY_PASSWORD.
    #[arg(long, global = true, value_name = "FILE")]
    key_password_file: Option<PathBuf>,
}

impl RegistryAccessArgs {
    /// Reads the files and variables. The error names the option.
    pub(super) fn registry(&self, env: &Env) -> Result<RemoteRegistry, String> {
        let url = self.url.trim().trim_end_matches('/');
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        if url.contains('@') {
            return Err("--url must not contain credentials: use --user and --password-file".into());
        }
        if !["http", "https"].contains(&&*scheme.to_lowercase()) || rest.is_empty() || rest.contains([',', '?', '#']) {
            return Err(format!("--url {url}: expected a single URL, such as http://localhost:8081"));
        }
        let tls = self.tls_settings()?;
        if scheme.eq_ignore_ascii_case("http") && !tls.is_empty() {
            return Err(format!("--url {url}: --ca-file and --cert-file require an https:// URL"));
        }
        let access = WebAccess::to(url, &tls, &JavaOptions::of(&environment()), &|path| std::fs::read(path));
        let access = access.map_err(|why| TLS_OPTIONS.iter().fold(why, |why, (key, name)| why.replace(key, name)))?;
        let access = WebAccess { timeout: TIMEOUT, ..access };
        Ok(RemoteRegistry { env: env.clone(), url: url.to_owned(), access, authorization: self.authorization()? })
    }

    fn authorization(&self) -> Result<Option<Secret>, String> {
        let Some(user) = &self.user else {
            if self.password.is_some() || self.password_file.is_some() {
                return Err("a password requires --user".into());
            }
            let token = secret(self.token.as_deref(), self.token_file.as_ref(), "OTTLA_REGISTRY_TOKEN")?;
            return Ok(token.map(|token| bearer_login(token.trim())));
        };
        let password = secret(self.password.as_deref(), self.password_file.as_ref(), "OTTLA_REGISTRY_PASSWORD")?;
        let password = password.ok_or("--user requires --password, --password-file or OTTLA_REGISTRY_PASSWORD")?;
        Ok(Some(basic_login(user, &password)))
    }

    fn tls_settings(&self) -> Result<BTreeMap<String, String>, String> {
        let mut settings = Vec::from_iter(self.ca_file.clone().map(|path| ("ssl.truststore.location", path)));
        match (&self.cert_file, &self.key_file) {
            (None, None) => {}
            (None, Some(_)) => return Err("--key-file requires --cert-file".into()),
            (Some(store), None) => settings.push(("ssl.keystore.location", store.clone())),
            (Some(chain), Some(key)) => settings.extend([
                ("ssl.keystore.certificate.chain", read_text(chain.as_ref())?),
                ("ssl.keystore.key", read_text(key)?),
            ]),
        }
        if self.cert_file.is_some()
            && let Some(password) = secret(None, self.key_password_file.as_ref(), "OTTLA_REGISTRY_KEY_PASSWORD")?
        {
            settings.extend([("ssl.key.password", password.clone()), ("ssl.keystore.password", password)]);
        }
        Ok(settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }
}

/// A secret from its option, its file or its variable, without the end of its line.
fn secret(given: Option<&str>, file: Option<&PathBuf>, variable: &str) -> Result<Option<String>, String> {
    let of_variable = || environment().into_iter().find(|(name, value)| name == variable && !value.is_empty());
    let of_file = file.map(|path| read_text(path)).transpose()?;
    let text = given.map(str::to_owned).or(of_file).or_else(|| Some(of_variable()?.1));
    Ok(text.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()))
}
