//! The parts of `krb5.conf` that Ottla uses: the default realm, the KDCs, the clock skew and the encryption types.

use std::io::ErrorKind;

use super::ciphers::ENCRYPTION_TYPES;
use crate::material::ReadFile;
use ottla_config::{JavaOptions, security_variables};

pub const DEFAULT_KRB5_CONF: &str = "/etc/krb5.conf";
const KDC_PORT: u16 = 88;
const FILES_MAX: usize = 100;
const RELATIONS_MAX: usize = 20_000;
const NAME_BYTES_MAX: usize = 256;

/// The settings of `krb5.conf`, with the Java options that override them.
#[derive(Clone, Debug)]
pub struct Krb5Config {
    path: String,
    /// The path of each relation, such as `["realms", "EXAMPLE.COM", "kdc"]`, and its value, in the file's order.
    relations: Vec<(Vec<String>, String)>,
    /// The number of files read so far, which limits `include`.
    file_count: usize,
    has_skipped_directory: bool,
}

/// The file that Java or MIT's library would read.
pub fn krb5_conf_path(java: &JavaOptions) -> &str {
    let of_variable = || security_variables(java).get("KRB5_CONFIG").map(String::as_str);
    java.value("java.security.krb5.conf").or_else(of_variable).unwrap_or(DEFAULT_KRB5_CONF)
}

impl Krb5Config {
    /// The default file may be missing, since a broker that only accepts tickets needs no KDC.
    pub fn read(java: &JavaOptions, read_file: ReadFile<'_>) -> Result<Krb5Config, String> {
        let path = krb5_conf_path(java);
        let mut realms =
            Krb5Config { path: path.to_owned(), relations: Vec::new(), file_count: 0, has_skipped_directory: false };
        let kdcs = match (java.value("java.security.krb5.realm"), java.value("java.security.krb5.kdc")) {
            (Some(realm), Some(kdcs)) => Some((realm, kdcs)),
            (None, None) => None,
            _ => return Err("java.security.krb5.realm and java.security.krb5.kdc must be set together".into()),
        };
        match read_file(path) {
            Err(why) if why.kind() == ErrorKind::NotFound && path == DEFAULT_KRB5_CONF => {}
            bytes => realms.add(path, bytes, read_file)?,
        }
        if let Some((realm, kdcs)) = kdcs {
            let relation = |path: &[&str], value: &str| (path.iter().map(|it| it.to_string()).collect(), value.into());
            realms.relations.retain(|(path, _)| *path != ["realms", realm, "kdc"]);
            realms.relations.insert(0, relation(&["libdefaults", "default_realm"], realm));
            realms.relations.extend(kdcs.split(':').map(|kdc| relation(&["realms", realm, "kdc"], kdc)));
        }
        Ok(realms)
    }

    pub(super) fn default_realm(&self) -> Option<&str> {
        self.values(&["libdefaults", "default_realm"]).next()
    }

    pub(super) fn clock_skew_ms(&self) -> Result<i64, String> {
        let text = self.values(&["libdefaults", "clockskew"]).next().unwrap_or("300");
        let (number, unit_s) = [('s', 1), ('m', 60), ('h', 3600)]
            .into_iter()
            .find_map(|(unit, seconds)| Some((text.strip_suffix(unit)?, seconds)))
            .unwrap_or((text, 1));
        let invalid = |_| format!("{}: clockskew = {text}: expected a number of seconds", self.path);
        Ok(i64::from(number.parse::<u32>().map_err(invalid)?) * unit_s * 1000)
    }

    /// The supported types that `permitted_enctypes` allows, the preferred one first.
    pub(super) fn encryption_types(&self) -> Result<Vec<i64>, String> {
        let text = self.values(&["libdefaults", "permitted_enctypes"]).next().unwrap_or("DEFAULT").to_lowercase();
        let mut permitted = Vec::new();
        for word in text.split([' ', '\t', ',']) {
            let named = types_named(word.trim_start_matches(['+', '-']));
            permitted.retain(|number| !named.contains(number));
            permitted.extend(named.into_iter().filter(|_| !word.starts_with('-')));
        }
        match permitted.is_empty() {
            true => Err(format!("{}: permitted_enctypes lists no AES type, and only AES is supported", self.path)),
            false => Ok(permitted),
        }
    }

    /// The hosts and ports of a realm's KDCs. Not empty.
    pub(super) fn kdcs(&self, realm: &str) -> Result<Vec<(String, u16)>, String> {
        let invalid =
            |text| format!("{}: kdc = {text}: expected HOST or HOST:PORT; KDC proxies are not supported", self.path);
        let path = ["realms", realm, "kdc"];
        let kdcs =
            self.values(&path).flat_map(str::split_whitespace).map(|it| kdc_address(it).ok_or_else(|| invalid(it)));
        let kdcs: Vec<_> = kdcs.collect::<Result<_, _>>()?;
        if kdcs.is_empty() {
            let note = if self.has_skipped_directory { ". An includedir was not available" } else { "" };
            return Err(format!(
                "{} lists no kdc for realm {realm}. Add one to [realms], because Ottla does not look up KDCs in \
                 DNS{note}",
                self.path
            ));
        }
        Ok(kdcs)
    }

    /// The realm that `[domain_realm]` assigns to a host or to its closest parent domain.
    pub(super) fn realm_of_host(&self, host: &str) -> Option<&str> {
        let domains = host.match_indices('.').flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        std::iter::once(host).chain(domains).find_map(|domain| self.values(&["domain_realm", domain]).next())
    }

    fn values<'a>(&'a self, wanted: &[&str]) -> impl Iterator<Item = &'a str> {
        self.relations.iter().filter(move |(path, _)| path == wanted).map(|(_, value)| value.as_str())
    }

    fn add(&mut self, path: &str, bytes: std::io::Result<Vec<u8>>, read_file: ReadFile<'_>) -> Result<(), String> {
        let text = bytes.map_err(|why| why.to_string()).and_then(|bytes| ottla_config::decode(&bytes));
        let text = text.map_err(|why| format!("{path}: {why}"))?;
        self.file_count += 1;
        let mut open: Vec<String> = Vec::new();
        for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).map(str::trim).zip(1..) {
            let wrong = |why: &str| Err(format!("{path}: line {number}: {why}"));
            let directive = line.split_once([' ', '\t']).filter(|_| !line.contains('='));
            match (directive, line.split_once('=').map(|(key, value)| (key.trim(), value.trim()))) {
                _ if line.is_empty() || line.starts_with(['#', ';']) || line == "{" => {}
                _ if self.relations.len() >= RELATIONS_MAX => return wrong("too many settings"),
                _ if open.last().is_some_and(|name| name.len() > NAME_BYTES_MAX) => {
                    return wrong("the name of the enclosing section is too long");
                }
                (Some(("include" | "includedir", _)), _) if self.file_count >= FILES_MAX => {
                    return wrong("too many included files");
                }
                (Some(("includedir", directory)), _) => self.add_directory(directory.trim(), read_file)?,
                (Some(("include", file)), _) => self.add(file.trim(), read_file(file.trim()), read_file)?,
                _ if line.starts_with('[') => match line[1..].split_once(']') {
                    Some((section, _)) if open.len() <= 1 => open = vec![section.trim().to_lowercase()],
                    _ => return wrong("a closing bracket or brace is missing"),
                },
                // MIT's library and Java ignore text before the first section.
                _ if open.is_empty() => {}
                _ if line.starts_with('}') && open.len() > 1 => drop(open.pop()),
                (_, Some((key, value))) if value.starts_with('{') && open.len() < 8 => {
                    open.extend((!value.ends_with('}')).then(|| key.to_owned()));
                }
                (_, Some((key, ""))) if open == ["realms"] => open.push(key.to_owned()),
                (_, Some((key, value))) => {
                    let value = value.split(" #").next().unwrap_or_default().trim().trim_matches('"');
                    self.relations.push(([&open[..], &[key.to_owned()]].concat(), value.to_owned()));
                }
                (_, None) => return wrong("expected NAME = VALUE"),
            }
        }
        Ok(())
    }

    /// A directory is listed only if `read_file` reads this machine's files, which it does not for a mirror.
    fn add_directory(&mut self, directory: &str, read_file: ReadFile<'_>) -> Result<(), String> {
        match read_file(directory).map_err(|why| why.kind()) {
            Err(ErrorKind::IsADirectory) => {}
            // The directory's files may restrict the encryption types, so it must not be skipped.
            Err(ErrorKind::PermissionDenied) => return Err(format!("includedir {directory}: permission denied")),
            _ => {
                self.has_skipped_directory = true;
                return Ok(());
            }
        }
        let is_plain = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        let entries = std::fs::read_dir(directory).map_err(|why| format!("{directory}: {why}"))?;
        let files = entries.filter_map(Result::ok).filter(|entry| entry.path().is_file());
        let mut names = Vec::from_iter(files.filter_map(|entry| entry.file_name().into_string().ok()));
        names.retain(|name| is_plain(name) || name.ends_with(".conf") && !name.starts_with('.'));
        names.sort_unstable();
        let mut paths = names.into_iter().map(|name| format!("{}/{name}", directory.trim_end_matches('/')));
        paths.try_for_each(|path| self.add(&path, read_file(&path), read_file))
    }
}

/// The supported types that a name, an alias or a family stands for.
fn types_named(name: &str) -> Vec<i64> {
    match name {
        "default" | "aes" => ENCRYPTION_TYPES.map(|(number, _)| number).to_vec(),
        "aes-sha1" => vec![18, 17],
        "aes-sha2" => vec![20, 19],
        "aes256-cts" | "aes256-sha1" => vec![18],
        "aes128-cts" | "aes128-sha1" => vec![17],
        "aes256-sha2" => vec![20],
        "aes128-sha2" => vec![19],
        _ => ENCRYPTION_TYPES.iter().filter(|(_, full)| *full == name).map(|(number, _)| *number).collect(),
    }
}

fn kdc_address(text: &str) -> Option<(String, u16)> {
    let text = text.strip_prefix("tcp/").unwrap_or(text);
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, KDC_PORT),
    };
    (!host.is_empty() && !host.contains('/')).then(|| (host.trim_matches(['[', ']']).to_owned(), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn realms(text: &str) -> Result<Krb5Config, String> {
        let read = |path: &str| Ok(if path == "more" { "[realms]\nB = {\nkdc = b\n}" } else { text }.into());
        Krb5Config::read(&JavaOptions::default(), &read)
    }

    #[test]
    fn a_usual_file_is_understood() {
        let text = "# site\r\nincludedir /etc/krb5.conf.d/\r\ninclude more\r\n[libdefaults]\r\n default_realm = A\r\n\
                    clockskew = 2m\r\n permitted_enctypes = aes -aes128-cts rc4-hmac\r\n[realms]\r\n A =\r\n {\r\n\
                    kdc = one:750\r\n kdc = [::1]\r\n auth_to_local_names = {\r\n kdc = no\r\n }\r\n }\r\n\
                    [domain_realm]\r\n .a.example = A\r\n h.a.example = B";
        let read = realms(text).unwrap();
        assert_eq!((read.default_realm(), read.clock_skew_ms()), (Some("A"), Ok(120_000)));
        assert_eq!(read.encryption_types().unwrap(), [18, 20, 19]);
        assert_eq!(read.kdcs("A").unwrap(), [("one".into(), 750), ("::1".into(), 88)]);
        assert_eq!(read.kdcs("B").unwrap(), [("b".into(), 88)]);
        assert!(read.kdcs("C").unwrap_err().contains("in DNS. An includedir was not available"));
        let hosts = ["x.y.a.example", "h.a.example", "other"];
        assert_eq!(hosts.map(|host| read.realm_of_host(host)), [Some("A"), Some("B"), None]);
    }

    #[test]
    fn errors_name_the_line_or_the_setting() {
        assert!(realms("[libdefaults]\ndefault_realm A").unwrap_err().contains("line 2"));
        assert!(realms("include itself").unwrap_err().contains("too many included files"));
        assert!(realms("[libdefaults]\npermitted_enctypes = rc4-hmac").unwrap().encryption_types().is_err());
        assert!(realms("[realms]\nA = {\nkdc = https://proxy/kdc\n}").unwrap().kdcs("A").is_err());
    }
}
