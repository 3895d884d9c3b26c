//! Config providers, which resolve externalized values: `${file:/path:key}`, `${dir:/path:file}` and `${env:NAME}`
//! (KIP-297, KIP-421), and Strimzi's `${secrets:namespace/name:key}`.
//!
//! `config.providers` lists the providers and `config.providers.<name>.class` gives the type of each. Only the startup
//! configuration is resolved, never a value received over the network. Invariant: errors name the placeholder and never
//! show a value.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::{Component, Path};

use super::java_pattern::JavaPattern;
use super::properties;

/// Reads a file as text. The error is a sentence that names the file.
pub type ReadText = fn(&Path) -> Result<String, String>;

/// Reads the entries of a Secret or ConfigMap from the Kubernetes cluster that the environment identifies.
pub type ReadKubernetes = fn(&KubernetesObject, &[(String, String)]) -> Result<BTreeMap<String, String>, String>;

/// How values outside the settings are read.
#[derive(Clone, Copy, Debug)]
pub struct ExternalReaders {
    /// With `None`, no files are available.
    pub read_text: Option<ReadText>,
    pub is_file: fn(&Path) -> bool,
    pub read_kubernetes: Option<ReadKubernetes>,
}

impl ExternalReaders {
    /// A machine on which only the files that providers name can be read.
    pub fn reading(read_text: Option<ReadText>) -> ExternalReaders {
        ExternalReaders { read_text, is_file: |_| false, read_kubernetes: None }
    }

    pub(super) fn read(&self, path: &Path) -> Result<String, String> {
        self.read_text.ok_or(NO_VALUE)?(path)
    }
}

/// A Secret or a ConfigMap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KubernetesObject {
    pub is_secret: bool,
    /// `None` means the pod's own namespace.
    pub namespace: Option<String>,
    pub name: String,
}

const PREFIX: &str = "config.providers";
const NO_VALUE: &str = "value not found";

/// True for a provider's own settings, which are not in any settings table.
pub(super) fn is_provider_key(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with('.'))
}

/// Where a provider looks up values.
#[derive(Clone, Debug)]
enum Provider {
    /// Keys of a properties file.
    File {
        allowed: Vec<String>,
    },
    /// The whole contents of files in a directory.
    Directory {
        allowed: Vec<String>,
    },
    Environment {
        allowed: Option<Box<JavaPattern>>,
    },
    /// `separator` joins the values that match a key containing `*` or `?`.
    Kubernetes {
        is_secret: bool,
        separator: String,
    },
}

impl Provider {
    fn named(name: &str, settings: &BTreeMap<String, String>) -> Result<Provider, String> {
        let key = format!("{PREFIX}.{name}.class");
        let class = settings.get(&key).ok_or_else(|| format!("{PREFIX} lists {name}, but {key} is not set"))?.trim();
        let parameter = |parameter: &str| settings.get(&format!("{PREFIX}.{name}.param.{parameter}"));
        let allowed = list(parameter("allowed.paths"));
        let separator = parameter("separator").map_or("\n", String::as_str).to_owned();
        let of_kafka = class.strip_prefix("org.apache.kafka.common.config.provider.");
        Ok(match (of_kafka, class.strip_prefix("io.strimzi.kafka.")) {
            (Some("FileConfigProvider"), _) => Provider::File { allowed },
            (Some("DirectoryConfigProvider"), _) => Provider::Directory { allowed },
            (Some("EnvVarConfigProvider"), _) | (_, Some("EnvVarConfigProvider")) => {
                let allowed = parameter("allowlist.pattern")
                    .map(|pattern| JavaPattern::new(pattern.trim()).map(Box::new))
                    .transpose();
                let refused = |why| format!("{PREFIX}.{name}.param.allowlist.pattern: {why}");
                Provider::Environment { allowed: allowed.map_err(refused)? }
            }
            (_, Some("KubernetesSecretConfigProvider")) => Provider::Kubernetes { is_secret: true, separator },
            (_, Some("KubernetesConfigMapConfigProvider")) => Provider::Kubernetes { is_secret: false, separator },
            _ => {
                return Err(format!(
                    "{key}={class} is a Java class, which Ottla cannot load; use FileConfigProvider, \
                     DirectoryConfigProvider or EnvVarConfigProvider from org.apache.kafka.common.config.provider, or \
                     Strimzi's Secret or ConfigMap provider"
                ));
            }
        })
    }
}

fn list(text: Option<&String>) -> Vec<String> {
    let entries = text.into_iter().flat_map(|text| text.split(',')).map(str::trim);
    entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
}

/// The objects cached during one resolution, so that a key and its certificate come from the same version of their
/// Secret.
type KubernetesObjectCache = BTreeMap<KubernetesObject, BTreeMap<String, String>>;

/// The providers that the settings name.
pub(super) struct Providers {
    providers: BTreeMap<String, Provider>,
    environment: Vec<(String, String)>,
    machine: ExternalReaders,
}

impl Providers {
    /// Reads the settings of the providers.
    pub(super) fn new(
        settings: &BTreeMap<String, String>,
        environment: &[(String, String)],
        machine: ExternalReaders,
    ) -> Result<Providers, String> {
        let named = |name: String| Provider::named(&name, settings).map(|provider| (name, provider));
        let providers = list(settings.get(PREFIX)).into_iter().map(named).collect::<Result<_, _>>()?;
        Ok(Providers { providers, environment: environment.to_vec(), machine })
    }

    /// Adds a provider that reads whole files.
    pub(super) fn add_directories(&mut self, name: &str) {
        self.providers.entry(name.to_owned()).or_insert(Provider::Directory { allowed: Vec::new() });
    }

    /// Replaces the placeholders with their values.
    pub(super) fn resolve(&self, values: &mut BTreeMap<String, String>) -> Result<(), String> {
        let mut objects = KubernetesObjectCache::new();
        for (name, text) in values.iter_mut().filter(|(name, _)| !is_provider_key(name)) {
            *text = self.resolved(text, &mut objects).map_err(|why| format!("{name}: {why}"))?;
        }
        Ok(())
    }

    fn resolved(&self, text: &str, objects: &mut KubernetesObjectCache) -> Result<String, String> {
        let mut resolved = String::new();
        let mut rest = text;
        while let Some((before, behind)) = rest.split_once("${") {
            resolved.push_str(before);
            let Some((placeholder, after)) = behind.split_once('}') else {
                // Without a closing brace, this is not a placeholder.
                return Ok(resolved + "${" + behind);
            };
            let named = placeholder.split_once(':').and_then(|(name, rest)| Some((self.providers.get(name)?, rest)));
            match named.map(|(provider, place)| self.value(provider, place, objects)) {
                Some(value) => resolved.push_str(&value.map_err(|why| format!("${{{placeholder}}}: {why}"))?),
                // The placeholder belongs to another program, so it is left unchanged, as in Kafka.
                None => resolved.push_str(&format!("${{{placeholder}}}")),
            }
            rest = after;
        }
        Ok(resolved + rest)
    }

    /// The value at `place`, which is `path:key` or `key`.
    fn value(&self, provider: &Provider, place: &str, objects: &mut KubernetesObjectCache) -> Result<String, String> {
        let (path, key) = place.split_once(':').unwrap_or(("", place));
        let found = match provider {
            Provider::File { allowed } => {
                let text = self.machine.read(within(path, allowed)?)?;
                properties::parse_settings(&text)?.remove(key).map(|entry| entry.value)
            }
            Provider::Directory { .. } if key.contains('/') || key == ".." => None,
            Provider::Directory { allowed } => Some(self.machine.read(&within(path, allowed)?.join(key))?),
            Provider::Environment { allowed: Some(pattern) } if pattern.matches(key) != Some(true) => {
                return Err("the variable does not match the provider's allowlist.pattern".into());
            }
            Provider::Environment { .. } => {
                self.environment.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone())
            }
            Provider::Kubernetes { is_secret, separator } => {
                let entries = match objects.entry(kubernetes_object(*is_secret, path)?) {
                    Entry::Occupied(read) => read.into_mut(),
                    Entry::Vacant(unread) => {
                        let entries = self.machine.read_kubernetes.ok_or(NO_VALUE)?(unread.key(), &self.environment)?;
                        unread.insert(entries)
                    }
                };
                let pattern =
                    JavaPattern::new(&format!(r"\Q{}\E", key.replace('*', r"\E.*\Q").replace('?', r"\E.\Q")))?;
                let fitting = entries.iter().filter(|(name, _)| pattern.matches(name) == Some(true));
                fitting.map(|(_, value)| value.clone()).reduce(|all, next| all + separator + &next)
            }
        };
        found.ok_or_else(|| NO_VALUE.to_owned())
    }
}

/// Returns the path if the provider's `allowed.paths` is empty or covers it.
fn within<'a>(path: &'a str, allowed: &[String]) -> Result<&'a Path, String> {
    let path = Path::new(path);
    let climbs = path.components().any(|part| part == Component::ParentDir);
    match allowed.is_empty() || (!climbs && allowed.iter().any(|allowed| path.starts_with(allowed))) {
        true => Ok(path),
        false => Err("the path is outside the provider's allowed.paths".into()),
    }
}

/// The object that `namespace/name` or `name` stands for.
fn kubernetes_object(is_secret: bool, path: &str) -> Result<KubernetesObject, String> {
    let (namespace, name) = path.split_once('/').map_or((None, path), |(namespace, name)| (Some(namespace), name));
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.'))
    };
    match is_name(name) && namespace.is_none_or(is_name) {
        true => Ok(KubernetesObject { is_secret, namespace: namespace.map(str::to_owned), name: name.to_owned() }),
        false => Err("expected a Kubernetes Secret or ConfigMap reference in the form namespace/name:key".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Sources};

    fn files(path: &Path) -> Result<String, String> {
        match path.to_str() {
            Some("/run/secrets.properties") => Ok("port=1234\nname = a b".into()),
            Some("/run/d/password") => Ok("secret".into()),
            _ => Err(format!("{}: not found", path.display())),
        }
    }

    fn load(settings: &[(&str, &str)]) -> Result<Config, String> {
        let provider = "org.apache.kafka.common.config.provider.";
        let file = format!("{provider}FileConfigProvider");
        let dir = format!("{provider}DirectoryConfigProvider");
        let env = format!("{provider}EnvVarConfigProvider");
        let providers = [
            ("config.providers", "file,dir,env"),
            ("config.providers.file.class", file.as_str()),
            ("config.providers.dir.class", dir.as_str()),
            ("config.providers.env.class", env.as_str()),
        ];
        let settings = providers.iter().chain(settings).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let sources = Sources {
            overrides: settings.collect(),
            env: vec![("RACK".into(), "r1".into())],
            read_text: Some(files),
            ..Sources::default()
        };
        let loaded = Config::load(sources).map_err(|error| error.to_string())?;
        assert_eq!(loaded.warnings, Vec::<String>::new());
        Ok(loaded.config)
    }

    #[test]
    fn placeholders_are_replaced() {
        let config = load(&[
            ("ssl.keystore.password", "${dir:/run/d:password}"),
            ("broker.rack", "${env:RACK}-${file:/run/secrets.properties:name}!"),
            ("ssl.truststore.location", "/${other:a}/${open"),
        ]);
        let config = config.unwrap();
        let broker = config.broker();
        assert_eq!(broker.ssl_keystore_password.as_ref().map(|password| password.reveal()), Some("secret"));
        assert_eq!(broker.broker_rack.as_deref(), Some("r1-a b!"));
        assert_eq!(broker.ssl_truststore_location.as_deref(), Some("/${other:a}/${open"));
    }

    #[test]
    fn strimzi_reads_secrets_and_stores_are_read_again() {
        use std::sync::atomic::{AtomicU8, Ordering};
        static READS: AtomicU8 = AtomicU8::new(0);
        let read: ReadKubernetes = |object, _| {
            assert_eq!((object.is_secret, object.namespace.as_deref(), &*object.name), (true, Some("n"), "s"));
            let version = READS.fetch_add(1, Ordering::Relaxed);
            Ok(["a.crt", "a.key", "b.crt"].map(|key| (key.to_owned(), format!("{key}{version}"))).into())
        };
        let settings = [
            ("config.providers", "secrets"),
            ("config.providers.secrets.class", "io.strimzi.kafka.KubernetesSecretConfigProvider"),
            ("listener.name.plaintext.ssl.keystore.key", "${secrets:n/s:a.key}"),
            ("ssl.truststore.certificates", "${secrets:n/s:*.crt}"),
            ("broker.rack", "${secrets:n/s:a.crt}"),
        ];
        let overrides = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let machine = ExternalReaders { read_kubernetes: Some(read), ..ExternalReaders::reading(None) };
        let config = Config::load_on(Sources { overrides, ..Sources::default() }, machine).unwrap().config;
        let texts = |config: &Config| [2, 3, 4].map(|at| config.text(settings[at].0).unwrap().to_owned());
        assert_eq!(texts(&config), ["a.key0", "a.crt0\nb.crt0", "a.crt0"]);
        assert_eq!(texts(&config.with_stores_read_again().unwrap()), ["a.key1", "a.crt1\nb.crt1", "a.crt0"]);
    }

    #[test]
    fn what_is_missing_is_named() {
        let refused = |settings: &[(&str, &str)]| load(settings).err().unwrap_or_default();
        assert!(refused(&[("broker.rack", "${env:NONE}")]).contains("broker.rack: ${env:NONE}: value not found"));
        assert!(refused(&[("broker.rack", "${file:/none:key}")]).contains("/none: not found"));
        assert!(refused(&[("broker.rack", "${dir:/run/d:../x}")]).contains("value not found"));
        let outside =
            [("config.providers.dir.param.allowed.paths", "/other"), ("broker.rack", "${dir:/run/d:password}")];
        assert!(refused(&outside).contains("allowed.paths"));
        let climbing = [outside[0], ("broker.rack", "${dir:/other/../run/d:password}")];
        assert!(refused(&climbing).contains("allowed.paths"));
        let unlisted = [("config.providers.env.param.allowlist.pattern", "MY_.*"), ("broker.rack", "${env:RACK}")];
        assert!(refused(&unlisted).contains("allowlist.pattern"));
        assert!(refused(&[("config.providers.env.class", "com.example.Vault")]).contains("com.example.Vault"));
    }
}
