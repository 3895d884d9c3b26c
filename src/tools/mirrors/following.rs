//! Follows a mirror until its topics have appeared, or are stopped. Both waits outlast brokers that die.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::commands::explained;
use super::words;
use ottla_admin::mirrors::{MirrorDetails, MirrorNotice, MirrorState};
use ottla_base::ids::Offset;
use ottla_client::{KafkaClient, RetryPolicy, is_retriable};

/// Producers wait for the end of a stop.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A report walks all partitions, so the pause is this many times as long as the answer took.
const PAUSE_FACTOR: u32 = 5;
/// For very large mirrors, the longest pause grows with their partitions.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);
/// After so long a broker that hangs is left for the next.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a round of syncing may take to replace the notices about topics, if no later round shows that it has.
const NOTICES_DELAY: Duration = Duration::from_secs(5);
/// A report rounds the age of a round down to a multiple of this.
const AGE_RESOLUTION: Duration = Duration::from_millis(1);
/// For so long the brokers that answer may not know of a command.
const COMMAND_DELAY: Duration = Duration::from_secs(10);

/// A stop that was commanded.
pub struct MirrorStop<'a> {
    pub mirror: &'a str,
    pub topics: BTreeSet<String>,
    /// Those that another stop had ended before. This one must not speak for them.
    pub earlier: BTreeSet<String>,
    /// It also takes the topics that the mirror finds meanwhile.
    pub is_of_everything: bool,
}

/// Reports of one mirror, none older than the one before it.
pub(super) struct MirrorWatch<'a> {
    client: KafkaClient,
    mirror: &'a str,
    metadata_offset: Offset,
    pause: Duration,
}

impl MirrorStop<'_> {
    /// Returns the mirror with the topics of the stop, once all are stopped. Until then `show` gets the progress, and
    /// what the stop waits for.
    pub async fn follow(
        &self,
        client: &KafkaClient,
        mut show: impl FnMut(&str, Option<String>),
    ) -> Result<MirrorDetails, String> {
        let env = client.env();
        let mut watch = MirrorWatch::new(client, self.mirror);
        let mut known_from = env.now() + COMMAND_DELAY;
        loop {
            let mut mirror = watch.next(|why| show("waiting for the brokers", Some(why))).await?;
            let is_found = |name: &str| self.is_of_everything && !self.earlier.contains(name);
            mirror.topics.retain(|topic| self.topics.contains(&topic.name) || is_found(&topic.name));
            let having = |states: &[MirrorState]| mirror.topics.iter().find(|topic| states.contains(&topic.state));
            match (having(&[MirrorState::Mirroring, MirrorState::Paused]), having(&[MirrorState::Stopping])) {
                (Some(topic), _) if env.now() >= known_from => {
                    return Err(format!(
                        "The cutover was cancelled by another command: the state of topic {} is now {}",
                        topic.name,
                        topic.state.word()
                    ));
                }
                (None, Some(_)) => known_from = env.now(),
                (None, None) if !self.is_of_everything || mirror.started.is_empty() => return Ok(mirror),
                _ => {}
            }
            let waits_for = mirror.sync.as_ref().and_then(|sync| sync.stop_waits_for.as_ref());
            show(&words::progress(&mirror), waits_for.map(words::notice));
        }
    }
}

/// Waits until each of the `topics` exists or has an error, at most for `timeout`. The start must be acknowledged.
/// Returns the mirror with those that exist, and a sentence for each that does not.
pub async fn await_start(
    client: &KafkaClient,
    mirror: &str,
    topics: &BTreeSet<String>,
    timeout: Duration,
) -> Result<(MirrorDetails, Vec<String>), String> {
    let env = client.env();
    let mut watch = MirrorWatch::new(client, mirror);
    let mut last = MirrorDetails::default();
    let commanded = env.now();
    let mut round_seen = None;
    let waiting = async {
        loop {
            let requested = env.now();
            last = watch.next(drop).await?;
            // The notices of a round before the command may name an obstacle that is gone.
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

/// Those of the `topics` that the mirror lacks, each with its error.
fn missing<'a>(
    mirror: &'a MirrorDetails,
    topics: &'a BTreeSet<String>,
) -> impl Iterator<Item = (&'a str, Option<&'a MirrorNotice>)> {
    let existing = BTreeSet::from_iter(mirror.topics.iter().map(|topic| &topic.name));
    let missing = topics.iter().filter(move |topic| !existing.contains(topic));
    missing.map(|topic| (topic.as_str(), errors(mirror).find(|notice| notice.topic.as_ref() == Some(topic))))
}

impl<'a> MirrorWatch<'a> {
    pub(super) fn new(client: &KafkaClient, mirror: &'a str) -> MirrorWatch<'a> {
        let client = client.with_request_timeout(REQUEST_TIMEOUT);
        let client = client.with_retries(RetryPolicy { timeout: REQUEST_TIMEOUT, ..RetryPolicy::DEFAULT });
        MirrorWatch { client, mirror, metadata_offset: 0, pause: Duration::ZERO }
    }

    /// Asks until brokers answer; `retried` gets the errors until then.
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
                Err(error) => return Err(explained(error)),
            }
        }
    }
}
