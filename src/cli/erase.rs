//! `ottla erase`: erases the records with the given keys from every replica and from tiered storage.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgGroup, Args};

use super::client::with_schema_stack;
use super::jobs::{JobArgs, exit_code};
use super::output::{confirm, print_json, print_table};
use super::registry_access::{LOOKUP_TIMEOUT, RecordRegistryArgs};
use super::streaming::{run_stream, warn};
use super::{print_error, read_text};
use ottla_admin::jobs::JobPageRequest;
use ottla_admin::jobs::{JOB_KEYS_MAX, JobAction};
use ottla_base::ids::internal_topics::is_internal;
use ottla_base::phrases::{counted, grouped};
use ottla_base::timestamps::timestamp_text;
use ottla_client::KafkaClient;
use ottla_client::diagnostics::all_jobs;
use ottla_tools::receipt::{Receipt, job_text};
use ottla_tools::records::{JsonKeys, KeySample, serialized_keys};

/// The warning about the consequences of retiring a topic's encryption keys.
pub(super) const RETIRE_KEYS_WARNING: &str = "Retiring a topic's encryption keys re-encrypts the whole topic with \
    a new key and destroys the old keys. All records of this topic in older backups become unreadable. Create a new \
    backup afterwards.";

const USE_HEX: &str = "Nothing was changed. To specify the keys' bytes instead, use --hex";

const KEY_AS_WRITTEN: &str = "which would be treated as part of the key. Nothing was changed. Each line must contain \
    a key and nothing else. If a key really contains these characters, use --key or --hex";

/// Permanently erase records by key, for example for a GDPR erasure request.
///
/// Erases the records with the given keys from one topic, on every replica and in tiered storage. Use this command to
/// fulfill "right to be forgotten" requests. Consumers stop receiving the records immediately, and every broker then
/// rewrites the files that contain them. Offsets, transactions and records produced later are not affected. Only hashes
/// of the keys are sent to the cluster.
///
/// The erasure runs as a background job. Its receipt is a report that lists where the records were erased and where
/// copies may remain. Check the erasure independently with `ottla verify --receipt`. Existing backups still contain the
/// records, unless the topic is encrypted and you use --retire-keys.
///
/// Requires the Delete permission on the topic. --retire-keys also requires the Alter permission on the cluster.
#[derive(Args)]
#[command(group(ArgGroup::new("what").args(["name", "topic", "order", "list"]).required(true)))]
#[command(group(ArgGroup::new("which").args(["key", "keys_file"]).multiple(true)))]
#[command(after_help = "\
Exit codes:
  0  the job completed on every broker and in tiered storage
  1  the request was rejected, you declined the prompt, or the receipt (the job's report) could not be saved
  2  invalid command line
  3  the job is not complete yet, and continues in the background

Examples:
  ottla erase --topic customers --key alice --key bob
  ottla erase --topic customers --keys-file leavers.txt --retire-keys
  ottla erase --topic events --hex --key 00000000000004d2    # a binary key
  ottla erase --list
  ottla erase --order 7                                      # wait for the job with ID 7 and print its receipt")]
pub(super) struct EraseArgs {
    /// The topic to erase from. All partitions are searched
    #[arg(value_name = "TOPIC", requires = "which")]
    name: Option<String>,

    /// The topic, as an alternative to the argument
    #[arg(long, short, requires = "which")]
    topic: Option<String>,

    /// A record key to erase; can be repeated. If the schema registry has a TOPIC-key subject, the key is also
    /// serialized with each schema version, and records with those serialized keys are erased too
    #[arg(id = "key", long, value_name = "KEY", allow_hyphen_values = true)]
    keys: Vec<String>,

    /// A file with one key per line. Use it to keep the keys out of your shell history
    #[arg(long, value_name = "FILE")]
    keys_file: Option<PathBuf>,

    /// Interpret the keys as hexadecimal, two digits per byte
    #[arg(long, conflicts_with_all = ["order", "list"])]
    hex: bool,

    /// Also destroy the topic's encryption keys, making the topic's older backups unreadable. Only for encrypted
    /// topics; asks for confirmation
    #[arg(long, conflicts_with_all = ["order", "list"])]
    retire_keys: bool,

    /// Wait for the existing job with this ID, and print its receipt (a report of what was done)
    #[arg(long, visible_alias = "job", value_name = "NUMBER")]
    order: Option<u32>,

    /// List all erasure jobs, and the key changes started by `ottla encryption`
    #[arg(long)]
    list: bool,

    #[command(flatten)]
    registry: RecordRegistryArgs,

    #[command(flatten)]
    shared: JobArgs,
}

impl EraseArgs {
    pub(super) fn run(mut self) -> ExitCode {
        self.topic = self.topic.take().or(self.name.take());
        with_schema_stack(|| {
            run_stream(async |env| {
                let keys = self.read_keys()?;
                let client = self.shared.connect(&env).await?;
                match (&self.topic, self.order) {
                    (Some(topic), _) => self.erase(&client, topic, &keys).await.map(exit_code),
                    (None, Some(id)) => self.follow(&client, id).await.map(exit_code),
                    (None, None) => self.print_list(&client).await.map(|()| ExitCode::SUCCESS),
                }
            })
        })
    }

    async fn erase(&self, client: &KafkaClient, topic: &str, keys: &[Vec<u8>]) -> Result<Receipt, String> {
        let forms = self.with_serialized(client, topic, keys).await?;
        if !self.retire_keys {
            return self.shared.submit_keys(client, JobAction::Erase, topic, &forms, keys.len()).await;
        }
        print_error(RETIRE_KEYS_WARNING);
        let count = counted(keys.len(), "key");
        let cluster = self.shared.client.cluster_name();
        confirm(
            &format!("Erase the records of {count} from {topic} in {cluster}, and destroy its old encryption keys?"),
            self.shared.yes,
        )?;
        self.shared.submit_keys(client, JobAction::EraseAndRetire, topic, &forms, keys.len()).await
    }

    /// Waits for an existing job. Its receipt counts each serialized form of a key as a separate key.
    async fn follow(&self, client: &KafkaClient, id: u32) -> Result<Receipt, String> {
        let mut receipt = self.shared.wait(client, id).await?;
        if let Some(warning) = receipt.warnings.first_mut()
            && let Ok(loader) = self.registry.schemas(&self.shared.client, client).await
            && let Some(Ok(versions)) = client.env().timeout(LOOKUP_TIMEOUT, loader.of_keys(&receipt.order.topic)).await
            && !versions.is_empty()
        {
            warning.push_str(
                ". This may be normal: each key is counted once for every schema that it was serialized with, and only \
                 one form of a key is expected to match",
            );
        }
        self.shared.report(receipt)
    }

    /// Returns the keys, plus their serialized forms under each version of the topic's key schema.
    async fn with_serialized(
        &self,
        client: &KafkaClient,
        topic: &str,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Vec<u8>>, String> {
        let mut forms = keys.to_vec();
        // The binary keys of internal topics can look as if they had a schema ID.
        if self.hex || is_internal(topic) {
            return Ok(forms);
        }
        let sample = KeySample::sample_both_ends(client, topic, warn).await;
        let may_read = sample.is_some();
        // A keys file may contain keys that are already serialized.
        let sample = sample.filter(|_| !keys.iter().all(|key| key.starts_with(&[0]))).unwrap_or_default();
        let loader = self.registry.schemas(&self.shared.client, client).await;
        let found = self.registry.key_schemas(loader, client, topic, &sample).await;
        let versions = match found.map_err(|why| format!("{why}. {USE_HEX}"))? {
            (_, Some(doubt)) => return Err(format!("{doubt}. {USE_HEX}")),
            (versions, None) => versions,
        };
        let mut misfits = 0;
        let mut json_keys = JsonKeys::default();
        for key in keys.iter().filter(|_| !versions.is_empty()) {
            let before = forms.len();
            let text = String::from_utf8_lossy(key);
            json_keys.add(&versions, &text);
            forms.extend(serialized_keys(&versions, &text)?.into_iter().map(|[stored, _]| stored));
            misfits += usize::from(forms.len() == before);
        }
        if misfits > 0 {
            warn(&format!(
                "cannot serialize {} with any schema of subject {topic}-key. Such keys are matched only as plain text",
                counted(misfits, "key")
            ));
        }
        match json_keys.spellings(client, topic, warn).await {
            Ok(spellings) => forms.extend(spellings),
            Err(why) if may_read => return Err(format!("cannot search topic {topic} for JSON keys: {why}. {USE_HEX}")),
            Err(why) => warn(&format!(
                "cannot read topic {topic}, so this job will miss JSON keys with different whitespace or field \
                 order: {why}"
            )),
        }
        forms.sort_unstable();
        forms.dedup();
        if forms.len() > JOB_KEYS_MAX {
            let most = grouped((JOB_KEYS_MAX * keys.len() / forms.len()) as u64);
            return Err(format!(
                "too many keys: the limit is {most}, because each key is also serialized with every schema of subject \
                 {topic}-key. Nothing was changed. Split the file"
            ));
        }
        Ok(forms)
    }

    /// Returns the keys, sorted and deduplicated. Error messages never contain a key, because they end up in logs.
    fn read_keys(&self) -> Result<Vec<Vec<u8>>, String> {
        let file = self.keys_file.as_deref().map(read_text).transpose().map_err(|why| format!("--keys-file {why}"))?;
        let file = file.map(|text| text.replace("\r\n", "\n"));
        let lines = file.iter().flat_map(|text| text.split(['\n', '\r']));
        let mut flaws = lines.clone().zip(1..).filter_map(|(line, number)| Some((stray_characters(line)?, number)));
        if let Some((flaw, number)) = flaws.next().filter(|_| !self.hex) {
            return Err(format!("--keys-file: line {number} has {flaw}, {KEY_AS_WRITTEN}"));
        }
        let lines = lines.filter(|line| !line.is_empty());
        let bytes = |(text, number): (&str, usize)| match self.hex {
            true => from_hex(text).ok_or(format!("--hex: key number {number} is not valid hexadecimal")),
            false => Ok(text.as_bytes().to_vec()),
        };
        let texts = self.keys.iter().map(String::as_str).chain(lines);
        let mut keys = texts.zip(1..).map(bytes).collect::<Result<Vec<_>, _>>()?;
        keys.sort_unstable();
        keys.dedup();
        match keys.len() {
            0 if self.topic.is_some() => Err("--keys-file: the file contains no keys; nothing was changed".into()),
            count if count > JOB_KEYS_MAX => {
                let most = grouped(JOB_KEYS_MAX as u64);
                Err(format!("an erasure job accepts at most {most} keys; nothing was changed. Split the file"))
            }
            _ => Ok(keys),
        }
    }

    async fn print_list(&self, client: &KafkaClient) -> Result<(), String> {
        let list = all_jobs(client, JobPageRequest { with_hashes: self.shared.json, ..Default::default() }).await?;
        let receipts: Vec<_> = list.orders.into_iter().map(|it| Receipt::new(list.cluster_id.clone(), it)).collect();
        let row = |Receipt { order: job, is_complete, .. }: &Receipt| {
            let state = if *is_complete { "complete" } else { "not complete" };
            vec![job.id.to_string(), timestamp_text(job.given_ms), state.to_owned(), job_text(job)]
        };
        match self.shared.json {
            true => print_json(&receipts),
            false => print_table(&["JOB", "STARTED", "STATE", "DESCRIPTION"], receipts.iter().map(row)),
        }
        Ok(())
    }
}

/// Describes any characters that an editor or a spreadsheet added to a line and that would keep it from matching a key.
fn stray_characters(line: &str) -> Option<&'static str> {
    let is_quoted = ['"', '\''].into_iter().any(|quote| line.starts_with(quote) && line.ends_with(quote));
    if line.trim() != line || is_quoted {
        Some("surrounding whitespace or quotes")
    } else if line.contains('\t') || line.ends_with([',', ';']) {
        Some("a tab, or a trailing comma or semicolon")
    } else {
        line.contains(['\u{a0}', '\u{200b}', '\u{feff}']).then_some("an invisible character, such as a byte order mark")
    }
}

pub(super) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u32> = text.trim().chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    digits.chunks(2).map(|pair| u8::try_from(pair.first()? * 16 + pair.get(1)?).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_would_match_nothing_are_refused() {
        for line in [" a", "a\u{a0}", "'a'", "a\tb", "a,", "a;", "\u{feff}a", "a\u{a0}b"] {
            assert!(stray_characters(line).is_some(), "{line:?}");
        }
        for line in ["", "a b", "a,b", "#1", "{\"id\":1}", "Zoë"] {
            assert_eq!(stray_characters(line), None, "{line:?}");
        }
    }
}
