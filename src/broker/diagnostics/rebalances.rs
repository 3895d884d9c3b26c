//! Converts a coordinator's record of a rebalance into its form in an admin response. Pure.

use ottla_admin::groups::{Rebalance, RebalanceMember};
use ottla_base::phrases::counted;
use ottla_coordinator::group::{GroupRebalance, MemberLabel, RebalanceTrigger};

pub(super) fn explained(entry: &GroupRebalance) -> Rebalance {
    let headline = entry.headline();
    let others = entry.triggers.iter().filter(|trigger| !std::ptr::eq(*trigger, headline));
    let mut also: Vec<String> = others.map(RebalanceTrigger::sentence).collect();
    if entry.triggers_left_out > 0 {
        also.push(format!("{} not recorded.", counted(entry.triggers_left_out, "more event")));
    }
    Rebalance {
        at_ms: entry.began_ms,
        duration_ms: entry.ended_ms.map(|ended_ms| ended_ms - entry.began_ms),
        is_rebalance: entry.is_rebalance,
        cause: headline.name().into(),
        is_fault: headline.is_fault(),
        is_inferred: headline.is_inferred(),
        sentence: headline.sentence(),
        advice: headline.advice().map(Into::into),
        also,
        member: headline.member.as_ref().map(member),
        reason: headline.reason.as_deref().map(Into::into),
        slowest: entry.slowest.as_ref().map(|(slowest, _)| member(slowest)),
        slowest_ms: entry.slowest.as_ref().map(|(_, waited_ms)| *waited_ms),
        partitions_moved: entry.moved,
        members: entry.members,
    }
}

fn member(label: &MemberLabel) -> RebalanceMember {
    RebalanceMember {
        member_id: label.member_id.to_string(),
        instance_id: label.instance_id.as_deref().map(Into::into),
        client_id: label.client_id.to_string(),
        host: label.client_host.trim_start_matches('/').into(),
    }
}
