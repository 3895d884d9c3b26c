//! The actions of `ottla cluster-mirrors`, and the messages that are printed before and after each.
//!
//! Invariant: with `--json`, standard output has exactly one line if the action completes, and human-readable messages
//! go to standard error.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use super::balancing_view::unless_interrupted;
use super::output::print_json;
use super::progress::ProgressLine;
use super::signals::Signals;
use super::{print_error, print_line};
use ottla_admin::mirror_findings::MirrorProblemKind;
use ottla_admin::mirrors::{MirrorAction, MirrorDetails, MirrorSource, MirrorState};
use ottla_base::phrases::{counted, format_duration, printable};
use ottla_client::KafkaClient;
use ottla_metadata::state_table::RecoveryPath;
use ottla_tools::mirrors::{self, MirrorCutover, MirrorTopicFilter, words};

const GOES_ON: &str = "The cutover continues in the background. Rerun this command to keep waiting. To cancel the \
    cutover and go back to mirroring, use --resume.";
const NO_TOPICS: &str =
    "The mirror has no topics, so nothing was copied. First run `ottla cluster-mirrors` with --start or --failback";
const IS_FINAL: &str = "Mirroring of these topics ended with a cutover, which cannot be undone. To mirror a topic \
    again, first delete the topic from this cluster";

/// A single invocation of a command on one mirror.
pub(super) struct MirrorInvocation<'a> {
    pub client: &'a KafkaClient,
    pub name: &'a str,
    pub choice: &'a MirrorTopicFilter,
    pub json: bool,
    pub began: Instant,
}

impl MirrorInvocation<'_> {
    pub(super) async fn create(&self, source: MirrorSource) -> Result<(), String> {
        self.send_action(MirrorAction::Create(source)).await?;
        self.done(format!("Created mirror {}; its source is reachable. Use --start to begin mirroring", self.name), &[])
    }

    pub(super) async fn alter(&self, source: MirrorSource) -> Result<(), String> {
        self.send_action(MirrorAction::Alter(source)).await?;
        self.done(format!("Updated mirror {}; its source is reachable", self.name), &[])
    }

    pub(super) async fn start(&self, timeout: Duration) -> Result<(), String> {
        let topics = BTreeSet::from_iter(self.send_action(MirrorAction::Start(self.choice.patterns.clone())).await?);
        self.report_start(&topics, timeout).await
    }

    /// Waits until the `topics` are being copied.
    pub(super) async fn report_start(&self, topics: &BTreeSet<String>, timeout: Duration) -> Result<(), String> {
        let (mirror, missing) = mirrors::await_start(self.client, self.name, topics, timeout).await?;
        if !missing.is_empty() {
            let lines = Vec::from_iter(missing.iter().map(|line| line.trim_end_matches('.'))).join(".\n  ");
            let count = missing.len();
            let of = counted(topics.len(), "topic");
            return Err(format!(
                "Mirroring has not started for some topics: on this cluster, {count} of {of} did not \
                 appear.\n  {lines}.\nThe mirror keeps retrying."
            ));
        }
        self.choice.check(topics.iter().map(String::as_str), "the source").map_err(|why| {
            format!(
                "{why}. Check the mirror's topics.include and topics.exclude settings. Also check that the mirror has \
                 Describe permission on the source topics.\nIf a matching topic is created later, it will be \
                 mirrored. Current state: {}.",
                words::states(&mirror)
            )
        })?;
        let running = Vec::from_iter(unstopped(&mirror));
        if running.is_empty() && !topics.is_empty() {
            return Err(IS_FINAL.into());
        }
        self.done(format!("{}. Use --describe to see the lag", words::states(&mirror)), &running)
    }

    pub(super) async fn pause(&self) -> Result<(), String> {
        self.set_state(MirrorAction::Pause(self.choice.patterns.clone()), MirrorState::Paused).await
    }

    pub(super) async fn resume(&self) -> Result<(), String> {
        self.set_state(MirrorAction::Resume(self.choice.patterns.clone()), MirrorState::Mirroring).await
    }

    pub(super) async fn recover(&self) -> Result<(), String> {
        let mirror = self.find().await?;
        self.report_findings(&mirror, MirrorProblemKind::Failed);
        match mirrors::recover(self.client, &mirror).await?.as_slice() {
            [] => self.done("Nothing to recover: the mirror has no failed partitions", &[]),
            topics => {
                let count = counted(topics.len(), "topic");
                self.done(
                    format!(
                        "Mirroring of {count} will resume despite the data loss. Use --describe to check \
                         progress"
                    ),
                    topics,
                )
            }
        }
    }

    pub(super) async fn delete(&self) -> Result<(), String> {
        let all = mirrors::fetch_status(self.client).await?.mirrors;
        let Some(mirror) = all.iter().find(|mirror| mirror.name == self.name) else {
            return self.done(format!("Mirror {:?} does not exist, so nothing was changed", self.name), &[]);
        };
        mirrors::delete(self.client, self.name).await?;
        // Report the records that the source received after the cutover, because nothing tracks them from now on.
        self.report_findings(mirror, MirrorProblemKind::Late);
        self.done(
            format!(
                "Deleted mirror {}. The topics are kept. Ottla no longer checks the source cluster for new records",
                self.name
            ),
            &[],
        )
    }

    pub(super) async fn stop(&self, force: bool, timeout: Duration, signals: &Signals) -> Result<ExitCode, String> {
        let before = self.find().await?;
        let covers_all_topics = self.choice.selects_all();
        let is_stopped = before.topics.iter().all(|topic| topic.state == MirrorState::Stopped);
        if is_stopped && (before.started.is_empty() || !covers_all_topics) {
            if before.topics.is_empty() {
                return Err(NO_TOPICS.into());
            }
            self.report_findings(&before, MirrorProblemKind::LeftBehind);
            if self.report_findings(&before, MirrorProblemKind::Late) > 0 {
                return Err(
                    "The cutover is already complete, but the source has received new records since then".into()
                );
            }
            let sentence =
                format!("Nothing is left to stop, because the cutover is already complete: {}", words::states(&before));
            return self.done(sentence, &[]).map(|()| ExitCode::SUCCESS);
        }
        if force {
            words::losses(&before).iter().for_each(|loss| self.say(loss));
        }
        let topics = self.send_action(MirrorAction::Stop { topics: self.choice.patterns.clone(), force }).await?;
        // If the command was sent twice, the response omits the topics that the first request already cut over.
        let topics = topics.into_iter().chain(unstopped(&before)).collect();
        let earlier = before.topics.iter().filter(|topic| topic.state == MirrorState::Stopped);
        let earlier = earlier.map(|topic| topic.name.clone()).collect();
        let stop = MirrorCutover { mirror: self.name, topics, earlier, covers_all_topics };
        unless_interrupted(signals, GOES_ON, Box::pin(self.finish(&stop, force, timeout))).await
    }

    /// Waits for a cutover to finish, and reports the outcome.
    async fn finish(&self, stop: &MirrorCutover<'_>, force: bool, timeout: Duration) -> Result<(), String> {
        let env = self.client.env();
        let mut line = ProgressLine::new("stop", env.now());
        let mut reason = None;
        let following = stop.follow(self.client, |progress, waits_for| {
            // The reasons change with every poll, often only in their offsets, so digits are ignored when comparing
            // them.
            let shape = |text: &String| text.replace(|c: char| c.is_ascii_digit(), "");
            let is_new = waits_for.is_some() && waits_for.as_ref().map(shape) != reason.as_ref().map(shape);
            line.show(env.now(), progress, Vec::from_iter(waits_for.clone().filter(|_| is_new)));
            reason = waits_for.or(reason.take());
        });
        let ended = env.timeout(timeout, Box::pin(following)).await;
        drop(line);
        let Some(mut mirror) = ended.transpose()? else {
            let reason = reason.map(|reason| format!(" Still waiting: {reason}.")).unwrap_or_default();
            let waited = format_duration(timeout.as_millis() as i64);
            return Err(format!("The cutover did not complete within {waited}.{reason}\n{GOES_ON}"));
        };
        let notices = mirror
            .sync
            .iter()
            .flat_map(|sync| &sync.notices)
            .filter(|it| ["groups", "retention", "users", "erasures"].contains(&&*it.area));
        notices.for_each(|notice| self.say(words::notice(notice)));
        let stopped = BTreeSet::from_iter(mirror.topics.iter().map(|topic| topic.name.clone()));
        if let Some(gone) = stop.topics.difference(&stopped).next() {
            return Err(format!(
                "Topic {gone} was deleted during the cutover. Current state: {}",
                words::states(&mirror)
            ));
        }
        if stopped.is_empty() {
            return Err(NO_TOPICS.into());
        }
        mirror.topics.retain(|topic| stop.topics.contains(&topic.name) && topic.is_forced && !force);
        if let Some(topic) = mirror.topics.first() {
            return Err(format!(
                "Another command forced the cutover of {}, so some records may not have been copied",
                topic.name
            ));
        }
        let count = counted(stopped.len(), "topic");
        let how = if force { "by force" } else { "with all records copied" };
        self.print_losses(RecoveryPath::Cutover);
        let sentence = format!(
            "Cutover complete: {count} STOPPED {how} (took {}). Clients can now produce to this cluster",
            format_duration(self.elapsed_ms())
        );
        self.done(sentence, &Vec::from_iter(stopped))
    }

    async fn set_state(&self, action: MirrorAction, state: MirrorState) -> Result<(), String> {
        let before = self.find().await?;
        let topics = self.send_action(action).await?;
        // A cutover may have completed since the mirror's state was first queried.
        match before.topics.len().saturating_sub(topics.len()) {
            0 => {}
            _ if topics.is_empty() => return Err(IS_FINAL.into()),
            stopped => self.say(format!(
                "Skipped {} whose cutover is already complete. A cutover cannot be undone",
                counted(stopped, "topic")
            )),
        }
        self.report_findings(&before, MirrorProblemKind::Failed);
        self.done(format!("{} {}", counted(topics.len(), "topic"), state.word()), &topics)
    }

    pub(super) async fn find(&self) -> Result<MirrorDetails, String> {
        Ok(mirrors::find(mirrors::fetch_status(self.client).await?.mirrors, self.name, self.choice)?)
    }

    pub(super) async fn send_action(&self, action: MirrorAction) -> Result<Vec<String>, String> {
        Ok(mirrors::send_action(self.client, self.name, action).await?)
    }

    /// Prints the findings of one kind, and returns their number.
    pub(super) fn report_findings(&self, mirror: &MirrorDetails, trouble: MirrorProblemKind) -> usize {
        let findings = Vec::from_iter(mirror.findings().into_iter().filter(|finding| finding.trouble == trouble));
        findings.iter().for_each(|finding| self.say(finding.to_string()));
        findings.len()
    }

    fn done(&self, sentence: impl AsRef<str>, topics: &[String]) -> Result<(), String> {
        self.say(sentence);
        if self.json {
            print_json(&json!({ "mirror": self.name, "topics": topics, "took_ms": self.elapsed_ms() }));
        }
        Ok(())
    }

    /// Prints a sentence, and appends a period.
    pub(super) fn say(&self, sentence: impl AsRef<str>) {
        let line = format!("{}.", printable(sentence.as_ref()));
        if self.json { print_error(&line) } else { print_line(line) }
    }

    pub(super) fn print_losses(&self, path: RecoveryPath) {
        path.losses().iter().for_each(|losses| self.say(losses.trim_end_matches('.')));
    }

    fn elapsed_ms(&self) -> i64 {
        (self.client.env().now() - self.began).as_millis() as i64
    }
}

fn unstopped(mirror: &MirrorDetails) -> impl Iterator<Item = String> {
    mirror.topics.iter().filter(|topic| topic.state != MirrorState::Stopped).map(|topic| topic.name.clone())
}
