//! Tells a consumer that was shut down from one that left its group and lives on, as one does that exceeds
//! `max.poll.interval.ms`: the second keeps its connection.
//!
//! Invariants: there is one short task for each member that the coordinator has let go. It keeps no connection alive.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::context::{Connection, Context, Services};
use ottla_coordinator::group::{GroupId, MemberId, MemberStillConnected};

/// A request by which a member leaves without a reason.
pub(crate) struct DepartureWatch {
    services: Weak<Services>,
    connection: Weak<Connection>,
    news: MemberStillConnected,
}

impl DepartureWatch {
    pub(crate) fn new(ctx: &Context, group: &GroupId, member_id: &MemberId) -> DepartureWatch {
        let changes = MemberStillConnected { group: group.clone(), member_id: member_id.clone() };
        DepartureWatch {
            services: Arc::downgrade(&ctx.services),
            connection: Arc::downgrade(&ctx.connection),
            news: changes,
        }
    }

    /// The member has left. If its connection stays open, its coordinator is told so.
    pub(crate) fn begin(self) {
        let Some(env) = self.services.upgrade().map(|services| services.env.clone()) else { return };
        let wait = Duration::from_millis(MemberStillConnected::AFTER_MS.unsigned_abs());
        env.clone().spawn(async move {
            env.sleep(wait).await;
            let Some(services) = self.services.upgrade().filter(|_| self.connection.strong_count() > 0) else { return };
            let group = self.news.group.clone();
            // Another coordinator has no history of the member.
            let _ = services.groups.send(&group, self.news).await;
        });
    }
}
