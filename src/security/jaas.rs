//! Parses authentication settings in Java's JAAS format: `sasl.jaas.config`, and the file that
//! `-Djava.security.auth.login.config` names.
//!
//! The settings are treated only as data: Kafka's login modules are recognized by name, and any other module is
//! rejected in a section that is used.
//!
//! Invariant: errors never include a value, because it may be a password.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

use super::Secret;
use ottla_config::JavaOptions;

/// One of Kafka's login modules.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoginModule {
    Plain,
    Scram,
    OAuthBearer,
    Kerberos,
}

impl LoginModule {
    fn named(class: &str) -> Result<LoginModule, JaasError> {
        match class {
            "org.apache.kafka.common.security.plain.PlainLoginModule" => Ok(LoginModule::Plain),
            "org.apache.kafka.common.security.scram.ScramLoginModule" => Ok(LoginModule::Scram),
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule" => Ok(LoginModule::OAuthBearer),
            "com.sun.security.auth.module.Krb5LoginModule" => Ok(LoginModule::Kerberos),
            _ => Err(JaasError(format!(
                "login module {class} is not supported, because Ottla cannot load Java classes. PlainLoginModule, \
                 ScramLoginModule, OAuthBearerLoginModule and Krb5LoginModule are built in"
            ))),
        }
    }
}

/// One login module with its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginEntry {
    pub module: LoginModule,
    pub options: BTreeMap<String, Secret>,
}

impl LoginEntry {
    /// The value of an option as a string.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).and_then(|value| std::str::from_utf8(&value.0).ok())
    }

    /// The options whose values are valid UTF-8.
    pub fn texts(&self) -> impl Iterator<Item = (String, String)> {
        self.options.keys().filter_map(|name| Some((name.clone(), self.option(name)?.to_owned())))
    }

    /// The users that PLAIN accepts, from options of the form `user_<name>="<password>"`.
    pub fn plain_users(&self) -> BTreeMap<String, Secret> {
        let user =
            |(name, password): (&String, &Secret)| Some((name.strip_prefix("user_")?.to_owned(), password.clone()));
        self.options.iter().filter_map(user).collect()
    }
}

/// An error in a JAAS configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JaasError(pub String);

impl fmt::Display for JaasError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Parses the single login module of a `sasl.jaas.config`.
pub fn entry(text: &str) -> Result<LoginEntry, JaasError> {
    let mut tokens = Tokens::new(text);
    let RawLoginEntry { class, options } = tokens.entry()?;
    match tokens.next()? {
        Token::End => Ok(LoginEntry { module: LoginModule::named(&class)?, options }),
        _ => Err(JaasError("only one login module is allowed".into())),
    }
}

/// The option names in a `sasl.jaas.config`, regardless of its module.
pub(crate) fn option_names(text: &str) -> Result<Vec<String>, JaasError> {
    Ok(Tokens::new(text).entry()?.options.into_keys().collect())
}

/// Parses all sections of a JAAS file that does not refer to Java system properties.
pub fn file(text: &str) -> Result<BTreeMap<String, Vec<LoginEntry>>, JaasError> {
    let file = JaasFile::parse(text)?;
    let none = JavaOptions::default();
    file.0
        .iter()
        .filter_map(|(name, _)| Some(file.section(name, &none)?.map(|entries| (name.clone(), entries))))
        .collect()
}

/// The sections of a JAAS file, `Name { module …; module …; };`. Some may be meant for other programs.
pub struct JaasFile(Vec<(String, Vec<RawLoginEntry>)>);

/// A login module of any class.
struct RawLoginEntry {
    class: String,
    options: BTreeMap<String, Secret>,
}

impl JaasFile {
    /// Parses a JAAS file. The error includes the line number.
    pub fn parse(text: &str) -> Result<JaasFile, JaasError> {
        let mut tokens = Tokens::new(text);
        tokens.sections().map(JaasFile).map_err(|JaasError(why)| {
            let read: String = text.chars().take(text.chars().count() - tokens.left.count()).collect();
            let line = read.trim_end().replace("\r\n", "\n").split(['\n', '\r']).count();
            JaasError(format!("line {line}: {why}"))
        })
    }

    /// The modules of a section, with `${name}` replaced by that Java system property; `None` if there is no such
    /// section.
    pub fn section(&self, name: &str, java: &JavaOptions) -> Option<Result<Vec<LoginEntry>, JaasError>> {
        /// The module with which ZooKeeper authenticates its own clients.
        const ZOOKEEPER_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
        let mut named = self.0.iter().filter(|(one, _)| one == name);
        let (_, entries) = named.next()?;
        if named.next().is_some() {
            return Some(Err(JaasError(format!("duplicate section {name}"))));
        }
        let entry = |written: &RawLoginEntry| {
            let option = |(key, value): (&String, &Secret)| Ok((key.clone(), expand_properties(key, value, java)?));
            Ok(LoginEntry {
                module: LoginModule::named(&written.class)?,
                options: written.options.iter().map(option).collect::<Result<_, _>>()?,
            })
        };
        Some(entries.iter().filter(|written| written.class != ZOOKEEPER_MODULE).map(entry).collect())
    }
}

/// The value of the option `key`, with system properties expanded as Java does in a JAAS file.
fn expand_properties(key: &str, value: &Secret, java: &JavaOptions) -> Result<Secret, JaasError> {
    let text = String::from_utf8_lossy(&value.0);
    let mut expand_properties = String::new();
    let mut rest = &*text;
    while let Some((before, (name, behind))) =
        rest.split_once("${").and_then(|(before, behind)| Some((before, behind.split_once('}')?)))
    {
        // Text that looks like a property reference may be part of a password.
        let is_secret = key.starts_with("user_")
            || ["password", "secret", "token"].iter().any(|it| key.to_lowercase().contains(it));
        let shown = if is_secret && text.len() > name.len() + "${}".len() { "NAME" } else { name };
        let unset =
            || JaasError(format!("option {key} refers to ${{{shown}}}, but KAFKA_OPTS has no -D{shown}=VALUE option"));
        let value = if name == "/" { "/" } else { java.value(name).ok_or_else(unset)? };
        expand_properties.extend([before, value]);
        rest = behind;
    }
    expand_properties.push_str(rest);
    match expand_properties.is_empty() && !text.is_empty() {
        true => Err(JaasError(format!("option {key} is empty after expanding system properties"))),
        false => Ok(Secret(expand_properties.into_bytes())),
    }
}

#[derive(PartialEq, Eq, Debug)]
enum Token {
    Text(String),
    Mark(char),
    End,
}

/// The subset of Java's `StreamTokenizer` that JAAS configurations need.
struct Tokens<'a> {
    left: Peekable<Chars<'a>>,
    /// A token that was peeked at and not consumed.
    held: Option<Token>,
}

impl Tokens<'_> {
    fn new(text: &str) -> Tokens<'_> {
        Tokens { left: text.chars().peekable(), held: None }
    }

    fn sections(&mut self) -> Result<Vec<(String, Vec<RawLoginEntry>)>, JaasError> {
        let mut sections = Vec::new();
        loop {
            let name = match self.next()? {
                Token::End => return Ok(sections),
                Token::Text(name) => name,
                Token::Mark(mark) => return Err(JaasError(format!("expected a section name, found `{mark}`"))),
            };
            self.expect('{')?;
            let mut entries = Vec::new();
            while !self.takes('}')? {
                entries.push(self.entry()?);
            }
            self.expect(';')?;
            sections.push((name, entries));
        }
    }

    fn next(&mut self) -> Result<Token, JaasError> {
        if let Some(held) = self.held.take() {
            return Ok(held);
        }
        self.skip_whitespace();
        let Some(first) = self.left.next() else { return Ok(Token::End) };
        match first {
            '"' | '\'' => self.quoted(first),
            '{' | '}' | ';' | '=' => Ok(Token::Mark(first)),
            _ if is_word(first) => {
                let mut word = String::from(first);
                while let Some(next) = self.left.next_if(|next| is_word(*next)) {
                    word.push(next);
                }
                Ok(Token::Text(word))
            }
            other => Err(JaasError(format!("unexpected `{other}` outside quotes"))),
        }
    }

    /// Skips whitespace and comments.
    fn skip_whitespace(&mut self) {
        loop {
            while self.left.next_if(|next| *next <= ' ' || next.is_whitespace()).is_some() {}
            if self.left.next_if_eq(&'/').is_none() {
                return;
            }
            if self.left.next_if_eq(&'*').is_some() {
                let mut last = ' ';
                for next in self.left.by_ref() {
                    if last == '*' && next == '/' {
                        break;
                    }
                    last = next;
                }
            } else {
                // A single slash also starts a comment.
                while self.left.next_if(|next| !matches!(next, '\n' | '\r')).is_some() {}
            }
        }
    }

    fn quoted(&mut self, quote: char) -> Result<Token, JaasError> {
        let mut text = String::new();
        loop {
            match self.left.next() {
                Some(end) if end == quote => return Ok(Token::Text(text)),
                Some('\\') => text.push(self.escaped()?),
                None | Some('\n' | '\r') => return Err(JaasError("unterminated quoted string".into())),
                Some(other) => text.push(other),
            }
        }
    }

    fn escaped(&mut self) -> Result<char, JaasError> {
        let escaped = self.left.next().ok_or_else(|| JaasError("input ends after a backslash".into()))?;
        Ok(match escaped {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'a' => '\u{7}',
            'v' => '\u{b}',
            '0'..='7' => {
                let mut code = escaped.to_digit(8).unwrap_or(0);
                let digits = if escaped <= '3' { 2 } else { 1 };
                for _ in 0..digits {
                    let Some(digit) = self.left.next_if(|next| next.is_digit(8)) else { break };
                    code = code * 8 + digit.to_digit(8).unwrap_or(0);
                }
                char::from_u32(code).unwrap_or_default()
            }
            other => other,
        })
    }

    fn expect(&mut self, mark: char) -> Result<(), JaasError> {
        match self.next()? {
            Token::Mark(found) if found == mark => Ok(()),
            Token::End => Err(JaasError(format!("expected `{mark}`, found end of input"))),
            _ => Err(JaasError(format!("`{mark}` is missing"))),
        }
    }

    fn takes(&mut self, mark: char) -> Result<bool, JaasError> {
        let next = self.next()?;
        let takes = next == Token::Mark(mark);
        if !takes {
            self.held = Some(next);
        }
        Ok(takes)
    }

    fn text(&mut self, what: &str) -> Result<String, JaasError> {
        match self.next()? {
            Token::Text(text) => Ok(text),
            _ => Err(JaasError(format!("{what} is missing"))),
        }
    }

    /// Parses `Module flag key=value … ;`.
    fn entry(&mut self) -> Result<RawLoginEntry, JaasError> {
        const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
        let class = self.text("the login module")?;
        let flag = self.text("the control flag, such as `required`,")?;
        if !FLAGS.contains(&flag.to_lowercase().as_str()) {
            return Err(JaasError(format!("invalid control flag `{flag}`: expected one of {}", FLAGS.join(", "))));
        }
        let mut options = BTreeMap::new();
        while !self.takes(';')? {
            let name = match self.next()? {
                Token::Text(name) => name,
                _ => return Err(JaasError("the semicolon at the end of the login module is missing".into())),
            };
            self.expect('=')?;
            let value = self.text(&format!("the value of option {name}"))?;
            options.insert(name, Secret(value.into_bytes()));
        }
        Ok(RawLoginEntry { class, options })
    }
}

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || matches!(letter, '_' | '$' | '.' | '-' | '*')
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

    fn options(text: &str) -> Vec<(String, String)> {
        let entry = entry(&format!("{PLAIN} required {text}")).unwrap();
        let text = |value: &Secret| String::from_utf8(value.0.clone()).unwrap();
        entry.options.iter().map(|(name, value)| (name.clone(), text(value))).collect()
    }

    #[test]
    fn values_are_read_as_java_reads_them() {
        let pairs = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect::<Vec<_>>()
        };
        assert_eq!(options(";"), []);
        assert_eq!(
            options("username=\"a\" password='va\"l;ue' ;"),
            pairs(&[("password", "va\"l;ue"), ("username", "a")])
        );
        assert_eq!(options(r#"p="a\"\\\n\101";"#), pairs(&[("p", "a\"\\\nA")]));
        assert_eq!(
            options("\n  a=b.c-d_$ // why\n /* a=c */ \"user_a@b\"=\"x\";"),
            pairs(&[("a", "b.c-d_$"), ("user_a@b", "x")])
        );
    }

    #[test]
    fn mistakes_are_named_and_values_are_not() {
        let error = |text: &str| entry(text).unwrap_err().0;
        assert!(error("").contains("login module is missing"));
        assert!(error(PLAIN).contains("control flag"));
        assert!(error(&format!("{PLAIN} needed;")).contains("invalid control flag `needed`"));
        assert!(error(&format!("{PLAIN} required a=b")).contains("semicolon"));
        assert!(error(&format!("{PLAIN} required a;")).contains("`=` is missing"));
        assert!(error(&format!("{PLAIN} required a=;")).contains("the value of option a is missing"));
        assert!(error(&format!("{PLAIN} required a=\"secret\n\";")).contains("unterminated quoted string"));
        assert!(error(&format!("{PLAIN} required; {PLAIN} required;")).contains("only one login module"));
        assert!(error("com.example.Module required;").contains("com.example.Module is not supported"));
        let shown = format!("{:?}", entry(&format!("{PLAIN} required password=secret;")));
        assert!(!shown.contains("secret"), "{shown}");
    }

    #[test]
    fn a_file_has_sections() {
        let text = format!(
            "// comment\nKafkaServer {{\n  {PLAIN} required\n  username=\"admin\"\n  password=\"p\"\n  \
             user_admin=\"p\"\n  user_alice=\"q\";\n  \
             org.apache.kafka.common.security.scram.ScramLoginModule REQUIRED;\n}};\n\
             KafkaClient {{ }};"
        );
        let sections = file(&text).unwrap();
        assert_eq!(sections["KafkaServer"].len(), 2);
        assert_eq!(sections["KafkaServer"][1].module, LoginModule::Scram);
        let users = sections["KafkaServer"][0].plain_users();
        assert_eq!(users.keys().collect::<Vec<_>>(), ["admin", "alice"]);
        assert_eq!(sections["KafkaServer"][0].option("username"), Some("admin"));
        assert!(file("KafkaServer {").unwrap_err().0.contains("missing"));
        assert!(file("KafkaServer { }").unwrap_err().0.contains("expected `;`, found end of input"));
    }

    #[test]
    fn only_the_section_that_is_used_is_judged_and_expanded() {
        let text = format!(
            "Client {{ com.example.Other required a=\"${{none}}\"; }};\r// comment\rKafkaServer {{ {PLAIN} required \
             user_admin=\"a${{admin.pw}}${{/}}${{\"; }};"
        );
        let file = JaasFile::parse(&text).unwrap();
        let java = JavaOptions::of(&[("KAFKA_OPTS".into(), "-Dadmin.pw=secret".into())]);
        assert_eq!(file.section("KafkaServer", &java).unwrap().unwrap()[0].option("user_admin"), Some("asecret/${"));
        let refused = |name: &str| file.section(name, &JavaOptions::default()).unwrap().unwrap_err().0;
        assert!(refused("KafkaServer").contains("user_admin refers to ${NAME}") && refused("Client").contains("Other"));
        assert!(file.section("KafkaClient", &java).is_none());
        let twice = JaasFile::parse("A { }; A { };").unwrap();
        assert!(twice.section("A", &java).unwrap().unwrap_err().0.contains("duplicate section A"));
        assert!(JaasFile::parse("A {\r\n\r\n b c; };").err().unwrap().0.starts_with("line 3: "));
    }

    #[test]
    fn any_text_is_read_or_refused() {
        let pieces = ["a", "=", ";", "\"", "'", "\\", "/", "*", "{", "}", " ", "\n", "required", PLAIN, "7", "ż", "-"];
        let mut state = 7u64;
        for _ in 0..20_000 {
            let mut text = String::new();
            for _ in 0..12 {
                state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                text.push_str(pieces[(state >> 33) as usize % pieces.len()]);
            }
            let _ = (entry(&text), file(&text));
        }
    }
}
