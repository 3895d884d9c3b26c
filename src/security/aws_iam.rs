//! Client-side IAM authentication for Amazon MSK. Both mechanisms send a request that is signed with AWS Signature
//! Version 4, and that only AWS can verify. Pure.

use std::collections::BTreeMap;

use aws_lc_rs::{digest, hmac};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{bearer, jaas};
use ottla_base::ids::WallMillis;
use ottla_base::timestamps::timestamp_text;

const MECHANISM: &str = "AWS_MSK_IAM";
const SERVICE: &str = "kafka-cluster";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const USER_AGENT: &str = concat!("ottla/", env!("CARGO_PKG_VERSION"));
/// The options of AWS's login module that do not select credentials.
const IGNORED_OPTIONS: [&str; 3] = ["awsDebugCreds", "awsMaxRetries", "awsMaxBackOffTimeMs"];

ottla_base::message_error! {
    /// Why an AWS IAM login could not be set up.
    pub struct IamLoginError;
}

/// How the signed request is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IamMechanism {
    /// `AWS_MSK_IAM`: as JSON, signed for the broker.
    Json,
    /// `OAUTHBEARER`: as a URL, signed for the region.
    Bearer,
}

/// The AWS credentials that sign a request.
pub struct AwsKeys<'a> {
    pub id: &'a str,
    pub secret: &'a str,
    pub session_token: Option<&'a str>,
}

impl IamMechanism {
    /// The IAM mechanism that a client's properties select; `None` if they use other authentication, or none.
    pub fn of(values: &BTreeMap<String, String>) -> Option<IamMechanism> {
        let text = |key: &str| values.get(key).map_or("", |text| text.trim());
        let has_handler = text("sasl.login.callback.handler.class").ends_with(".IAMOAuthBearerLoginCallbackHandler");
        let mechanism = match text("sasl.mechanism").to_uppercase().as_str() {
            MECHANISM => IamMechanism::Json,
            "OAUTHBEARER" if has_handler => IamMechanism::Bearer,
            _ => return None,
        };
        text("security.protocol").to_uppercase().starts_with("SASL_").then_some(mechanism)
    }

    pub fn name(self) -> &'static str {
        if self == IamMechanism::Json { MECHANISM } else { "OAUTHBEARER" }
    }

    /// The single SASL message that authenticates to the broker `host`.
    pub fn message(self, (host, region): (&str, &str), keys: &AwsKeys<'_>, now_ms: WallMillis) -> Vec<u8> {
        if self == IamMechanism::Json {
            let head = [("version", "2020_10_22"), ("host", host), ("user-agent", USER_AGENT)];
            let head = head.into_iter().map(|(key, value)| (key.to_owned(), value.into()));
            let query = signed_query(host, region, keys, now_ms).into_iter();
            let fields = head.chain(query.map(|(key, value)| (key.to_lowercase(), value.into())));
            return serde_json::Value::Object(fields.collect()).to_string().into_bytes();
        }
        let host = format!("kafka.{region}.amazonaws.com");
        let mut query = signed_query(&host, region, keys, now_ms);
        query.push(("User-Agent", USER_AGENT.to_owned()));
        bearer::message(&URL_SAFE_NO_PAD.encode(format!("https://{host}/?{}", encoded(&query))), &BTreeMap::new())
    }
}

/// The client properties without the SASL settings if they select IAM; otherwise unchanged.
pub fn without_iam_sasl(values: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut values = values.clone();
    if IamMechanism::of(&values).is_some() {
        values.retain(|key, _| !key.starts_with("sasl."));
        values.entry("security.protocol".into()).and_modify(|it| *it = it.trim().to_uppercase().replace("SASL_", ""));
    }
    values
}

/// Fails if `sasl.jaas.config` selects credentials, which would otherwise be ignored.
pub fn check_login_options(values: &BTreeMap<String, String>) -> Result<(), IamLoginError> {
    let Some(text) = values.get("sasl.jaas.config") else { return Ok(()) };
    let names = jaas::option_names(text).map_err(|why| format!("sasl.jaas.config: {why}"))?;
    match names.iter().find(|name| !IGNORED_OPTIONS.contains(&name.as_str())) {
        Some(name) => {
            Err(format!("sasl.jaas.config: option {name} is not supported; use sasl.aws.credentials instead").into())
        }
        None => Ok(()),
    }
}

/// The region in a broker's host name, such as `b-1.x.c2.kafka.us-east-1.amazonaws.com`.
pub fn region_of(host: &str) -> Option<&str> {
    let name = host.strip_suffix(".cn").unwrap_or(host).strip_suffix(".amazonaws.com")?;
    name.rsplit_once('.').map(|(_, region)| region).filter(|region| region.contains('-'))
}

/// True for a host name that can only belong to Amazon MSK.
pub fn is_msk_host(host: &str) -> bool {
    let service = region_of(host).and_then(|region| host.rsplit('.').skip_while(|label| *label != region).nth(1));
    matches!(service, Some("kafka" | "kafka-serverless"))
}

fn signed_query(host: &str, region: &str, keys: &AwsKeys<'_>, now_ms: WallMillis) -> Vec<(&'static str, String)> {
    let digits: String = timestamp_text(now_ms).chars().filter(char::is_ascii_digit).take(14).collect();
    let (day, time) = digits.split_at(digits.len().min(8));
    let date = format!("{day}T{time}Z");
    let scope = format!("{day}/{region}/{SERVICE}/aws4_request");
    let mut query = vec![
        ("Action", format!("{SERVICE}:Connect")),
        ("X-Amz-Algorithm", ALGORITHM.to_owned()),
        ("X-Amz-Credential", format!("{}/{scope}", keys.id)),
        ("X-Amz-Date", date.clone()),
        ("X-Amz-Expires", "900".to_owned()),
        ("X-Amz-SignedHeaders", "host".to_owned()),
    ];
    query.extend(keys.session_token.map(|token| ("X-Amz-Security-Token", token.to_owned())));
    let mut sorted = query.clone();
    sorted.sort();
    let hash = |text: &str| hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref());
    let request = format!("GET\n/\n{}\nhost:{host}\n\nhost\n{}", encoded(&sorted), hash(""));
    let signed = format!("{ALGORITHM}\n{date}\n{scope}\n{}", hash(&request));
    let sign = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
    };
    let signature = [day, region, SERVICE, "aws4_request", &signed]
        .into_iter()
        .fold(format!("AWS4{}", keys.secret).into_bytes(), sign);
    query.push(("X-Amz-Signature", hex(&signature)));
    query
}

fn encoded(query: &[(&str, String)]) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    Vec::from_iter(query.iter().map(|(key, value)| format!("{key}={}", utf8_percent_encode(value, ESCAPED)))).join("&")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_of_aws_has_a_region() {
        assert_eq!(region_of("boot-x.c1.kafka-serverless.eu-west-1.amazonaws.com"), Some("eu-west-1"));
        assert_eq!(region_of("b-1.x.c2.kafka.cn-north-1.amazonaws.com.cn"), Some("cn-north-1"));
        assert_eq!(["kafka.example.com", "s3.amazonaws.com", "a.s3.amazonaws.com"].map(region_of), [None; 3]);
        let hosts =
            ["b-1.x.c2.kafka.us-east-1.amazonaws.com", "x.kafka.s3.us-east-1.amazonaws.com", "kafka.a-b.example"];
        assert_eq!(hosts.map(is_msk_host), [true, false, false]);
    }
}
