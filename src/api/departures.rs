//! Distinguishes a consumer that was shut down from one that left its group but is still running, for example after
//! exceeding `max.poll.interval.ms`. The latter keeps its connection open.
//!
//! Invariants: there is one short-lived task for each member that has left its group. The task does not keep the
//! connection alive.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::context::{Connection, Context, Services};
use ottla_coordinator::group::{GroupId, MemberId, MemberStillConnected};

/// Watches the connection of a member that leaves its group without giving a reason.
pub(crate) struct MemberDisconnectWatch {
    services: Weak<Services>,
    connection: Weak<Connection>,
    notice: MemberStillConnected,
}

impl MemberDisconnectWatch {
    pub(crate) fn new(ctx: &Context, group: &GroupId, member_id: &MemberId) -> MemberDisconnectWatch {
        let notice = MemberStillConnected { group: group.clone(), member_id: member_id.clone() };
        MemberDisconnectWatch {
            services: Arc::downgrade(&ctx.services),
            connection: Arc::downgrade(&ctx.connection),
            notice,
        }
    }

    /// Starts the watch after the member has left. If its connection stays open, the coordinator is notified.
    pub(crate) fn begin(self) {
        let Some(env) = self.services.upgrade().map(|services| services.env.clone()) else { return };
        let wait = Duration::from_millis(MemberStillConnected::AFTER_MS.unsigned_abs());
        env.clone().spawn(async move {
            env.sleep(wait).await;
            let Some(services) = self.services.upgrade().filter(|_| self.connection.strong_count() > 0) else { return };
            let group = self.notice.group.clone();
            // Errors are ignored, because a new coordinator has no history for the member.
            let _ = services.groups.send(&group, self.notice).await;
        });
    }
}
