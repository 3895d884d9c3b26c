//! `ottla cluster-mirrors --list` and `--describe`: prints mirrors as tables and text, or as JSON.

use super::output::{print_json, print_table, warn_unresponsive};
use super::print_line;
use ottla_admin::mirror_findings::MirrorProblemKind;
use ottla_admin::mirrors::{MirrorDetails, MirroredTopicStatus};
use ottla_base::phrases::{counted, printable};
use ottla_client::KafkaClient;
use ottla_client::diagnostics::{ClusterMirrors, MirrorProgressStats};
use ottla_tools::mirrors::{self, MirrorTopicFilter, words};

const NO_MIRROR: &str = "No mirrors found. To create one, see `ottla cluster-mirrors --help`.";

/// The mirrors and topics to show.
pub(super) struct MirrorSelection<'a> {
    /// The mirror's name, or `None` for all mirrors.
    pub name: Option<&'a str>,
    pub choice: &'a MirrorTopicFilter,
}

/// Selects the rows that `--describe` prints.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MirrorDetail {
    /// One row per topic, plus the partitions that have a finding.
    Topics,
    Partitions,
    Failed,
}

pub(super) async fn list(client: &KafkaClient, selection: MirrorSelection<'_>, json: bool) -> Result<(), String> {
    let all = fetch_status(client, selection).await?;
    let row = |it: &MirrorDetails| {
        vec![it.name.clone(), it.bootstrap_servers.clone(), it.source_cluster_id.clone(), words::states(it)]
    };
    match all.mirrors.as_slice() {
        _ if json => print_json(&all),
        [] => print_line(NO_MIRROR),
        mirrors => print_table(&["MIRROR", "SOURCE", "CLUSTER-ID", "TOPICS"], mirrors.iter().map(row)),
    }
    Ok(())
}

/// Prints the selected mirrors, and then returns an error if a partition has failed or there are late records.
pub(super) async fn describe(
    client: &KafkaClient,
    selection: MirrorSelection<'_>,
    detail: MirrorDetail,
    json: bool,
) -> Result<(), String> {
    let mut all = fetch_status(client, selection).await?;
    for mirror in all.mirrors.iter_mut().filter(|_| detail == MirrorDetail::Failed) {
        mirror.topics.iter_mut().for_each(|topic| topic.partitions.retain(|partition| partition.failure.is_some()));
        mirror.topics.retain(|topic| !topic.partitions.is_empty());
    }
    match all.mirrors.as_slice() {
        _ if json => print_json(&all),
        [] => print_line(NO_MIRROR),
        [first, others @ ..] => {
            print_mirror(first, detail);
            for mirror in others {
                print_line("");
                print_mirror(mirror, detail);
            }
        }
    }
    let troubles = Vec::from_iter(all.mirrors.iter().flat_map(MirrorDetails::findings).map(|finding| finding.trouble));
    let alarms = [
        (
            MirrorProblemKind::Late,
            "The source received records after the cutover",
            "Stop the producers that still write to the source",
        ),
        (
            MirrorProblemKind::Failed,
            "Mirroring has failed",
            "For causes and fixes, run `ottla cluster-mirrors --describe --failed`",
        ),
    ];
    let alarms = alarms.into_iter().filter_map(|(trouble, what, cure)| {
        let count = troubles.iter().filter(|found| **found == trouble).count();
        (count > 0).then(|| format!("{what} in {}. {cure}.", counted(count, "partition")))
    });
    let alarms = Vec::from_iter(alarms);
    if alarms.is_empty() { Ok(()) } else { Err(alarms.join("\n")) }
}

async fn fetch_status(client: &KafkaClient, selection: MirrorSelection<'_>) -> Result<ClusterMirrors, String> {
    let mut all = mirrors::fetch_status(client).await?;
    warn_unresponsive(&all.silent);
    if let Some(name) = selection.name {
        all.mirrors = vec![mirrors::find(all.mirrors, name, selection.choice)?];
    }
    Ok(all)
}

fn print_mirror(mirror: &MirrorDetails, detail: MirrorDetail) {
    let MirrorDetails { name, bootstrap_servers, source_cluster_id, .. } = mirror;
    let states = match detail {
        MirrorDetail::Failed if mirror.topics.is_empty() => "mirroring has not failed for any partition".into(),
        _ => words::states(mirror),
    };
    say("", &format!("Mirror {name} of cluster {source_cluster_id} at {bootstrap_servers}: {states}"));
    say("", &format!("{}. {}", words::syncing(mirror), words::started(mirror)));
    if let Some(notice) = mirror.sync.as_ref().and_then(|sync| sync.stop_waits_for.as_ref()) {
        say("", &format!("The cutover is waiting: {}", words::notice(notice)));
    }
    if !mirror.topics.is_empty() {
        print_line("");
        let headings = ["TOPIC", "PARTITION", "STATE", "SOURCE-END", "END", "LAG", "BEHIND"];
        print_table(&headings, mirror.topics.iter().flat_map(|topic| rows(topic, detail)));
    }
    print_list("Partitions with problems", mirror.findings().iter().map(ToString::to_string).collect());
    for (heading, is_error) in [("Not copied because of an error", true), ("Skipped or pending", false)] {
        let notices = mirror.sync.iter().flat_map(|sync| &sync.notices).filter(|it| it.is_error == is_error);
        print_list(heading, notices.filter(|_| detail != MirrorDetail::Failed).map(words::notice).collect());
    }
}

/// Returns the topic's row, followed by the rows of its partitions.
fn rows(topic: &MirroredTopicStatus, detail: MirrorDetail) -> Vec<Vec<String>> {
    let row = |partition: String, figures: MirrorProgressStats| {
        let state = format!("{}{}", figures.state.word(), if topic.is_forced { " (forced)" } else { "" });
        Vec::from_iter([topic.name.clone(), partition, state].into_iter().chain(words::cells(&figures)))
    };
    let whole = MirrorProgressStats::of_topics([topic]).filter(|_| detail != MirrorDetail::Failed);
    let whole = whole.map(|figures| row(format!("all {}", topic.partitions.len()), figures));
    let shown = topic.partitions.iter().filter(|it| detail != MirrorDetail::Topics || topic.finding(it).is_some());
    whole
        .into_iter()
        .chain(shown.map(|it| row(it.partition.to_string(), MirrorProgressStats::of_partition(it))))
        .collect()
}

fn print_list(heading: &str, sentences: Vec<String>) {
    if !sentences.is_empty() {
        print_line(format_args!("\n{heading}:"));
        sentences.iter().for_each(|sentence| say("  ", sentence));
    }
}

fn say(indent: &str, sentence: &str) {
    print_line(format_args!("{indent}{}.", printable(sentence)));
}
