//! Tests for the bucket location and credential source that the settings select. None of them sends a request.

use super::config;
use crate::Bucket;
use crate::settings::{BucketLocation, Cloud, CredentialSource, StaticCredentials};
use ottla_base::env::Env;

/// What every source reads, so that a chain would find something at each step.
const EVERYTHING: &str = "azure.account=a access.key.id=id secret.access.key=c2VjcmV0 credentials.file=/f \
    AWS_ACCESS_KEY_ID=other AWS_SECRET_ACCESS_KEY=s AWS_WEB_IDENTITY_TOKEN_FILE=/t AWS_ROLE_ARN=r \
    AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/c GOOGLE_APPLICATION_CREDENTIALS=/g AZURE_STORAGE_SAS_TOKEN=sig=s \
    AZURE_FEDERATED_TOKEN_FILE=/t AZURE_CLIENT_ID=c AZURE_TENANT_ID=t";

fn chosen(words: &str) -> String {
    let Ok(Some(BucketLocation::Cloud(place))) = BucketLocation::of(&config(words)) else { return "-".into() };
    match place.source {
        CredentialSource::Keys(keys) => format!("keys:{}", keys.token.or(keys.id).unwrap()),
        CredentialSource::File(path) => format!("file:{}", path.display()),
        CredentialSource::WebIdentity { role, .. } => format!("web:{role}"),
        CredentialSource::Task(_) | CredentialSource::Pod { .. } => "container".into(),
        CredentialSource::Instance(_) => "instance".into(),
    }
}

#[test]
fn only_the_source_that_is_named_is_chosen() {
    let names = ["keys", "environment", "file", "web-identity", "container", "instance"];
    for (url, expected) in [
        ("s3://b", "keys:id keys:other file:/f web:r container instance"),
        ("gs://b", "keys:id file:/g file:/f - - instance"),
        ("az://b", "keys:id keys:sig=s file:/f web:c - instance"),
    ] {
        let with = |rest| names.map(|name| chosen(&format!("url={url} credentials={name} {rest}"))).join(" ");
        assert_eq!(with(EVERYTHING), expected);
        assert_eq!(with("azure.account=a"), "- - - - - instance", "a source that lacks something is no other source");
        assert_eq!(chosen(&format!("url={url} {EVERYTHING}")), "-", "there is no default");
    }
}

#[test]
fn a_wrong_setting_is_named_and_its_secret_is_not() {
    let keys = "credentials=keys access.key.id=id secret.access.key=hush!";
    for (words, said) in [
        ("url=s3://b".to_owned(), "ottla.tier.credentials must specify a credential source"),
        ("url=s3://b credentials=keys secret.access.key=hush".into(), "requires ottla.tier.access.key.id and"),
        ("url=s3://b credentials=environment AWS_SECRET_ACCESS_KEY=hush".into(), "requires AWS_ACCESS_KEY_ID and"),
        ("url=s3://b credentials=container".into(), "the environment variable AWS_CONTAINER_CREDENTIALS_FULL_URI"),
        (format!("url=s3://b session.token=hush\u{e4} {keys}"), "without spaces or special characters"),
        (format!("url=s3://id:hush@b/p {keys}"), "ottla.tier.url must be"),
        (format!("url=az://b/p?sig=hush {keys}"), "ottla.tier.url must be"),
        (format!("url=s3://b/../p {keys}"), "ottla.tier.url must be"),
        ("url=file://relative/folder".into(), "ottla.tier.url must be"),
        ("url=/folder".into(), "ottla.tier.url must be"),
        (format!("url=s3://b region=a/b {keys}"), "ottla.tier.region must be"),
        (format!("url=s3://b endpoint=localhost:9000 {keys}"), "ottla.tier.endpoint must be"),
        (format!("url=s3://b endpoint=http://localhost:99999 {keys}"), "ottla.tier.endpoint must be"),
        (format!("url=s3://b endpoint=http://127.0.0.256 {keys}"), "ottla.tier.endpoint must be"),
        (format!("url=s3://b endpoint=http://id:hush@localhost {keys}"), "ottla.tier.endpoint must be"),
        (format!("url=s3://b ca.file=/no/such/file {keys}"), "ottla.tier.ca.file"),
        (format!("url=az://b {keys}"), "ottla.tier.azure.account must"),
        (format!("url=az://b azure.account=a {keys}"), "is not valid base64"),
        (format!("url=gs://b {keys}"), "not a valid service account JSON key"),
    ] {
        let error = Bucket::open(&Env::real(), &config(&words)).unwrap_err();
        assert!(error.contains(said) && !error.contains("hush"), "{words}: {error}");
    }
}

#[test]
fn a_bucket_shows_its_place() {
    let shown = |words| Bucket::open(&Env::real(), &config(words)).unwrap().map(|one| one.below("c").to_string());
    assert_eq!(shown(""), None);
    assert_eq!(shown("url=file:///no/such/folder/").unwrap(), "file:///no/such/folder/c");
    assert_eq!(shown("url=s3://b/p/q/ credentials=file credentials.file=/f").unwrap(), "s3://b/p/q/c");
}

#[test]
fn a_file_of_keys_is_a_profile_or_a_script() {
    let read =
        |text| StaticCredentials::parse_file(Cloud::S3, text).map(|keys| [keys.id, keys.secret].map(Option::unwrap));
    let profiles = "[default]\r\naws_access_key_id = a\r\naws_secret_access_key = b=\r\n[other]\naws_access_key_id = c";
    assert_eq!(read(profiles).unwrap(), ["a", "b="]);
    assert_eq!(read("export AWS_ACCESS_KEY_ID=a\nexport AWS_SECRET_ACCESS_KEY='b'").unwrap(), ["a", "b"]);
    assert_eq!(read("[default] # x\rAWS_ACCESS_KEY_ID=a # new\rAWS_SECRET_ACCESS_KEY=b#\t; c").unwrap(), ["a", "b#"]);
    assert!(read("AWS_ACCESS_KEY_ID=a\n# AWS_SECRET_ACCESS_KEY=b").is_err());
}
