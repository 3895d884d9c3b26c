//! Checks the source cluster's clients: their groups, request versions, users and delegation tokens.

use std::collections::BTreeSet;

use super::report::MigrationCheckReport;
use super::retention::ExpiringLogs;
use super::rules::{MISSING_USERS, OLD_CLIENTS, OLD_SOURCE, OLD_VERSIONS, SHARE_GROUPS, TOKENS, USERS};
use ottla_base::error::ErrorCode;
use ottla_client::migration::NameSelector;
use ottla_client::{Destination, KafkaClient, ListedGroupType};

const FETCH: i16 = 1;
const DESCRIBE_PRODUCERS: i16 = 61;
/// The oldest Fetch version that Kafka 4 supports.
const FETCH_VERSION_MIN: i16 = 4;
/// The number of groups whose offsets are held in memory at once.
const GROUPS_AT_ONCE: usize = 256;

/// Adds the findings about groups and supported API versions.
pub(super) async fn find_groups(
    client: &KafkaClient,
    chosen: &NameSelector,
    expiring: &ExpiringLogs,
    report: &mut MigrationCheckReport,
) {
    let versions = report.ok_or_report("supported API versions", client.versions(Destination::Any).await);
    if versions.as_ref().is_some_and(|versions| !versions.contains_key(&DESCRIBE_PRODUCERS)) {
        report.find(OLD_SOURCE, "the source does not support DescribeProducers");
    }
    let old_fetch = versions.and_then(|versions| Some(*versions.get(&FETCH)?.start()));
    let old_fetch = old_fetch.filter(|oldest| *oldest < FETCH_VERSION_MIN);
    if let Some(oldest) = old_fetch {
        report.find(OLD_VERSIONS, format!("for example, Fetch v{oldest}"));
    }
    let groups = match client.list_groups().await {
        Ok(groups) => Vec::from_iter(groups.into_iter().filter(|group| chosen.has(&group.id))),
        Err(error) => {
            report.lacks("group list", error.code());
            return;
        }
    };
    report.groups = Some(groups.len());
    for groups in groups.chunks(GROUPS_AT_ONCE) {
        for (group, commits) in groups.iter().zip(client.commits_of_groups(groups, &BTreeSet::new()).await) {
            match commits {
                Ok(commits) => expiring.check_group_expiry(&group.id, &commits, report),
                Err(error) => drop(report.lacks("Describe on groups", error.code()).insert(group.id.clone())),
            }
            if group.family == ListedGroupType::Share {
                report.find(SHARE_GROUPS, &group.id);
            }
        }
        if old_fetch.is_some() {
            for group in report.ok_or_report("group members", client.describe_groups(groups).await).unwrap_or_default()
            {
                for member in group.members.iter().filter(|member| member.client_id == "sarama") {
                    report.find_at(OLD_CLIENTS, format!("group {}", group.listing.id), &member.client_host);
                }
            }
        }
    }
}

/// Reports the delegation tokens and the SCRAM users. If the target's users are known, reports only the users that it
/// lacks.
pub(super) async fn find_users(
    source: &KafkaClient,
    target: Option<&KafkaClient>,
    has_token_secret: bool,
    report: &mut MigrationCheckReport,
) {
    let users = report.ok_or_report("SCRAM users", source.describe_users(None).await).unwrap_or_default();
    let of_target = match target.filter(|_| !users.is_empty()) {
        Some(target) => report.ok_or_report("SCRAM users on the target", target.describe_users(None).await),
        None => None,
    };
    let logins =
        of_target.iter().flatten().flat_map(|user| user.credentials.iter().map(|it| (&user.name, it.0.name())));
    let logins: BTreeSet<_> = logins.collect();
    let rule = if of_target.is_some() { MISSING_USERS } else { USERS };
    for user in &users {
        for mechanism in user.credentials.iter().map(|(mechanism, _)| mechanism.name()) {
            if !logins.contains(&(&user.name, mechanism)) {
                report.find_at(rule, &user.name, mechanism);
            }
        }
    }
    match source.token_owners().await {
        Ok(owners) if !owners.is_empty() => owners.iter().for_each(|owner| report.find_at(TOKENS, "owners", owner)),
        _ if has_token_secret => {
            report.find_at(TOKENS, "owners", "delegation tokens are enabled, but none are visible to this user")
        }
        Ok(_) => {}
        Err(error) => {
            use ErrorCode::{DelegationTokenAuthDisabled, DelegationTokenRequestNotAllowed};
            if ![DelegationTokenAuthDisabled, DelegationTokenRequestNotAllowed].contains(&error.code()) {
                report.ok_or_report::<()>("delegation tokens", Err(error));
            }
        }
    }
}
