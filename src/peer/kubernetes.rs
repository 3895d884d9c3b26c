//! Reads a Secret or a ConfigMap from the Kubernetes API, as Strimzi's config providers do.
//!
//! It uses the pod's service account. The environment variables that override parts of it are those of the library that
//! these providers use.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;

use super::web::{self, WebRequest};
use ottla_base::env::Env;
use ottla_config::{JavaOptions, KubernetesObject};
use ottla_security::Secret;
use ottla_security::web_access::WebAccess;

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Reads the entries of an object. Blocks, and must not be called from an async task.
pub fn read(object: &KubernetesObject, environment: &[(String, String)]) -> Result<BTreeMap<String, String>, String> {
    let variable = |name: &str| {
        let found =
            environment.iter().find(|(one, value)| one.strip_prefix("KUBERNETES_") == Some(name) && !value.is_empty());
        found.map(|(_, value)| value.clone())
    };
    let of_account = |name: &str| format!("{SERVICE_ACCOUNT}/{name}");
    let text = |path: String| {
        std::fs::read_to_string(&path).map(|text| text.trim().to_owned()).map_err(|why| format!("{path}: {why}"))
    };
    let of_pod = variable("SERVICE_HOST").map(|host| {
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        format!("https://{host}:{}", variable("SERVICE_PORT").unwrap_or_else(|| "443".into()))
    });
    let server =
        variable("MASTER").or(of_pod).ok_or("not running in a Kubernetes pod: KUBERNETES_SERVICE_HOST is not set")?;
    let namespace =
        object.namespace.clone().or_else(|| variable("NAMESPACE")).map_or_else(|| text(of_account("namespace")), Ok)?;
    let token_file = || text(variable("AUTH_SERVICEACCOUNT_TOKEN").unwrap_or_else(|| of_account("token")));
    let authorization = Secret(format!("Bearer {}", variable("AUTH_TOKEN").map_or_else(token_file, Ok)?).into_bytes());
    let kind = if object.is_secret { "secrets" } else { "configmaps" };
    let url = format!("{}/api/v1/namespaces/{namespace}/{kind}/{}", server.trim_end_matches('/'), object.name);
    let trusted =
        [("ssl.truststore.location".into(), variable("CERTS_CA_FILE").unwrap_or_else(|| of_account("ca.crt")))];
    let access =
        WebAccess::to(&url, &trusted.into(), &JavaOptions::default(), &|path| std::fs::read(path))?.retrying(100, 5000);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|why| why.to_string())?;
    let request = WebRequest { url: &url, authorization: Some(&authorization), form: None };
    let body = runtime
        .block_on(async { web::send(&Env::real(), &access, &request).await })
        .map_err(|why| format!("{url}: {why}"))?;
    entries(&body, object.is_secret).ok_or_else(|| format!("{url}: malformed response"))
}

fn entries(body: &[u8], is_secret: bool) -> Option<BTreeMap<String, String>> {
    let json: Value = serde_json::from_slice(body).ok()?;
    let entry = |(key, value): (&String, &Value)| {
        let bytes = if is_secret { BASE64.decode(value.as_str()?).ok()? } else { value.as_str()?.into() };
        Some((key.clone(), String::from_utf8_lossy(&bytes).into_owned()))
    };
    json["data"].as_object().into_iter().flatten().map(entry).collect()
}
