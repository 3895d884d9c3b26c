//! Polls a mirror until its topics have been created, or their cutover is complete. Both waits survive broker failures.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::commands::explain_error;
use super::words;
use crate::error::ToolError;
use ottla_admin::mirrors::{MirrorDetails, MirrorNotice, MirrorState};
use ottla_base::ids::Offset;
use ottla_client::{KafkaClient, RetryPolicy, is_retriable};

/// Kept short because producers are waiting for the cutover to finish.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A report covers all partitions, so the pause between polls is this multiple of the response time.
const PAUSE_FACTOR: u32 = 5;
/// For very large mirrors, the maximum pause grows with the partition count.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);
/// After this long, an unresponsive broker is skipped in favour of the next.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to allow for a sync round to replace the topic notices, if no later round confirms that it has.
const NOTICES_DELAY: Duration = Duration::from_secs(5);
/// A report rounds the age of a sync round down to a multiple of this.
const AGE_RESOLUTION: Duration = Duration::from_millis(1);
/// For this long, the responding brokers may not know about a command yet.
const COMMAND_DELAY: Duration = Duration::from_secs(10);

/// A cutover that has been requested.
pub struct MirrorCutover<'a> {
    pub mirror: &'a str,
    pub topics: BTreeSet<String>,
    /// The topics that an earlier cutover already completed. This cutover must not report on them.
    pub earlier: BTreeSet<String>,
    /// True if the cutover also covers topics that the mirror discovers in the meantime.
    pub covers_all_topics: bool,
}

/// Polls the status of one mirror, and never returns a report older than the previous one.
pub(super) struct MirrorStatusPoller<'a> {
    client: KafkaClient,
    mirror: &'a str,
    metadata_offset: Offset,
    pause: Duration,
}

impl MirrorCutover<'_> {
    /// Waits until all topics of the cutover are stopped, and returns the mirror with those topics. Until then, `show`
    /// receives the progress and what the cutover is waiting for.
    pub async fn follow(
        &self,
        client: &KafkaClient,
        mut show: impl FnMut(&str, Option<String>),
    ) -> Result<MirrorDetails, ToolError> {
        let env = client.env();
        let mut watch = MirrorStatusPoller::new(client, self.mirror);
        let mut known_from = env.now() + COMMAND_DELAY;
        loop {
            let mut mirror = watch.next(|why| show("waiting for the brokers", Some(why))).await?;
            let is_found = |name: &str| self.covers_all_topics && !self.earlier.contains(name);
            mirror.topics.retain(|topic| self.topics.contains(&topic.name) || is_found(&topic.name));
            let having = |states: &[MirrorState]| mirror.topics.iter().find(|topic| states.contains(&topic.state));
            match (having(&[MirrorState::Mirroring, MirrorState::Paused]), having(&[MirrorState::Stopping])) {
                (Some(topic), _) if env.now() >= known_from => {
                    return Err(format!(
                        "The cutover was cancelled by another command: the state of topic {} is now {}",
                        topic.name,
                        topic.state.word()
                    )
                    .into());
                }
                (None, Some(_)) => known_from = env.now(),
                (None, None) if !self.covers_all_topics || mirror.started.is_empty() => return Ok(mirror),
                _ => {}
            }
            let waits_for = mirror.sync.as_ref().and_then(|sync| sync.stop_waits_for.as_ref());
            show(&words::progress(&mirror), waits_for.map(words::notice));
        }
    }
}

/// Waits up to `timeout` until each of the `topics` exists or has an error. The start command must already be
/// acknowledged. Returns the mirror with the topics that exist, and a message for each that does not.
pub async fn await_start(
    client: &KafkaClient,
    mirror: &str,
    topics: &BTreeSet<String>,
    timeout: Duration,
) -> Result<(MirrorDetails, Vec<String>), ToolError> {
    let env = client.env();
    let mut watch = MirrorStatusPoller::new(client, mirror);
    let mut last = MirrorDetails::default();
    let commanded = env.now();
    let mut round_seen = None;
    let waiting = async {
        loop {
            let requested = env.now();
            last = watch.next(drop).await?;
            // Notices from a sync round before the command may describe a problem that no longer exists.
            let answered = last.sync.as_ref().and_then(|sync| sync.answered_ms).map(Duration::from_millis);
            let has_round_after =
                |moment: Instant| answered.is_some_and(|ago| requested > moment + ago + AGE_RESOLUTION);
            round_seen = round_seen.or(has_round_after(commanded).then(|| env.now()));
            let are_fresh = round_seen.is_some_and(|seen| has_round_after(seen) || env.now() - seen >= NOTICES_DELAY);
            if missing(&last, topics).all(|(_, error)| are_fresh && error.is_some()) {
                return Ok::<(), String>(());
            }
        }
    };
    env.timeout(timeout, Box::pin(waiting)).await.transpose()?;
    let general = errors(&last).find(|notice| notice.topic.is_none() && ["source", "topics"].contains(&&*notice.area));
    let sentence = |(topic, error): (&str, Option<&MirrorNotice>)| {
        format!("{topic}: {}", error.or(general).map_or("not created yet", |notice| &notice.text))
    };
    let sentences = missing(&last, topics).map(sentence).collect();
    last.topics.retain(|topic| topics.contains(&topic.name));
    Ok((last, sentences))
}

fn errors(mirror: &MirrorDetails) -> impl Iterator<Item = &MirrorNotice> {
    mirror.sync.iter().flat_map(|sync| &sync.notices).filter(|notice| notice.is_error)
}

/// The `topics` that the mirror does not have, each with its error.
fn missing<'a>(
    mirror: &'a MirrorDetails,
    topics: &'a BTreeSet<String>,
) -> impl Iterator<Item = (&'a str, Option<&'a MirrorNotice>)> {
    let existing = BTreeSet::from_iter(mirror.topics.iter().map(|topic| &topic.name));
    let missing = topics.iter().filter(move |topic| !existing.contains(topic));
    missing.map(|topic| (topic.as_str(), errors(mirror).find(|notice| notice.topic.as_ref() == Some(topic))))
}

impl<'a> MirrorStatusPoller<'a> {
    pub(super) fn new(client: &KafkaClient, mirror: &'a str) -> MirrorStatusPoller<'a> {
        let client = client.with_request_timeout(REQUEST_TIMEOUT);
        let client = client.with_retries(RetryPolicy { timeout: REQUEST_TIMEOUT, ..RetryPolicy::DEFAULT });
        MirrorStatusPoller { client, mirror, metadata_offset: 0, pause: Duration::ZERO }
    }

    /// Polls until the brokers respond. `retried` receives the errors until then.
    pub(super) async fn next(&mut self, mut retried: impl FnMut(String)) -> Result<MirrorDetails, String> {
        let env = self.client.env();
        loop {
            env.sleep(self.pause).await;
            let requested = env.now();
            let response = self.client.mirrors().await;
            let topics = response.iter().flat_map(|all| &all.mirrors).flat_map(|mirror| &mirror.topics);
            let partitions = u32::try_from(topics.map(|it| it.partitions.len()).sum::<usize>()).unwrap_or(u32::MAX);
            let longest = PAUSE_MAX.max(PAUSE_PER_PARTITION * partitions);
            self.pause = ((env.now() - requested) * PAUSE_FACTOR).clamp(PAUSE_MIN, longest);
            match response {
                Ok(all) if all.metadata_offset < self.metadata_offset => {}
                Ok(all) => {
                    self.metadata_offset = all.metadata_offset;
                    let mirror = all.mirrors.into_iter().find(|mirror| mirror.name == self.mirror);
                    return mirror
                        .ok_or_else(|| format!("Mirror {} was deleted while this command was running", self.mirror));
                }
                Err(error) if is_retriable(error.code()) => retried(error.into()),
                Err(error) => return Err(explain_error(error).into()),
            }
        }
    }
}
