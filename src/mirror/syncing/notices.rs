//! The notices that a sync round reports to the operator, grouped by area. New errors are also logged.

use std::collections::BTreeSet;

use crate::link::MirrorLink;
use ottla_admin::mirrors::{MirrorNotice, MirrorState};
use ottla_metadata::{MirrorDefinition, MirroredTopic};

const NAMED_MAX: usize = 10;

/// What a notice is about.
#[derive(Clone, Copy)]
pub enum NoticeCategory {
    Source,
    Topics,
    Settings,
    Acls,
    Quotas,
    Groups,
    Retention,
    Erasures,
    Users,
    Failback,
}

/// The notices of one area in one round.
pub struct Notices {
    area: NoticeCategory,
    all: Vec<MirrorNotice>,
    /// The errors that would make a cutover of their topic incomplete.
    blocking: Vec<MirrorNotice>,
}

impl NoticeCategory {
    pub fn word(self) -> &'static str {
        const NAMES: [&str; 10] =
            ["source", "topics", "settings", "acls", "quotas", "groups", "retention", "erasures", "users", "failback"];
        NAMES[self as usize]
    }

    /// Creates an error notice for this area, optionally about a topic.
    pub fn error(self, topic: Option<&str>, text: impl Into<String>) -> MirrorNotice {
        let area = self.word().to_owned();
        let topic = topic.map(str::to_owned);
        MirrorNotice { area, is_error: true, is_incomplete: false, topic, group: None, text: text.into() }
    }
}

impl Notices {
    pub fn of(area: NoticeCategory) -> Notices {
        Notices { area, all: Vec::new(), blocking: Vec::new() }
    }

    /// Reports that something is deliberately not copied.
    pub fn leave_out(&mut self, topic: Option<&str>, text: impl Into<String>) {
        self.add(MirrorNotice { is_error: false, ..self.area.error(topic, text) }, false);
    }

    /// Reports that something could not be copied. This blocks the cutover.
    pub fn fail(&mut self, topic: Option<&str>, text: impl Into<String>) {
        self.add(self.area.error(topic, text), true);
    }

    pub fn add(&mut self, notice: MirrorNotice, is_blocking: bool) {
        self.blocking.extend(is_blocking.then(|| notice.clone()));
        self.all.push(MirrorNotice { is_incomplete: is_blocking && notice.is_error, ..notice });
    }

    pub fn is_blocking(&self) -> bool {
        !self.blocking.is_empty()
    }

    /// The first notice that blocks a cutover.
    pub fn into_blocking(self) -> Option<MirrorNotice> {
        self.blocking.into_iter().next()
    }

    /// Replaces the published notices of the area. Fails with the first notice that blocks a cutover.
    pub fn publish(mut self, link: &MirrorLink) -> Result<(), MirrorNotice> {
        let mut status = link.status.sync.lock();
        let notices = status.get_or_insert_default().notices.entry(self.area.word()).or_default();
        // The text may contain a time or an offset, so an error is logged only if its topic or group is new.
        let known: BTreeSet<_> = notices.iter().filter(|it| it.is_error).map(|it| (&it.topic, &it.group)).collect();
        for new in self.all.iter().filter(|it| it.is_error && !known.contains(&(&it.topic, &it.group))).take(10) {
            let MirrorNotice { area, topic, group, text, .. } = new;
            tracing::warn!(mirror = link.name, area, topic, group, why = text, "mirror synchronization error");
        }
        if let NoticeCategory::Groups = self.area {
            // A coordinator that is still loading causes an error for a single round.
            self.all.iter_mut().for_each(|it| it.is_incomplete &= known.contains(&(&it.topic, &it.group)));
        }
        *notices = self.all;
        drop(status);
        let image = link.parts.metadata.image();
        let takes_all = || MirrorDefinition::of(&image, &link.name).is_some_and(|it| it.state == MirrorState::Stopping);
        let takes_all = !self.blocking.is_empty() && takes_all();
        let is_taken =
            |topic: &String| takes_all || MirroredTopic::named(&image, topic).is_some_and(|it| it.is_stopping());
        self.blocking.into_iter().find(|it| it.topic.as_ref().is_none_or(is_taken)).map_or(Ok(()), Err)
    }

    /// Publishes the outcome of a step that fails as a whole.
    pub fn publish_result<T>(mut self, link: &MirrorLink, outcome: Result<T, String>) -> Result<T, MirrorNotice> {
        let outcome = outcome.map_err(|why| self.area.error(None, why));
        if let Err(failure) = &outcome {
            self.add(failure.clone(), true);
        }
        self.publish(link).and(outcome)
    }
}

/// Lists the first of the distinct `items`, and counts the others. `None` if there are none.
pub fn named(items: impl Iterator<Item = impl ToString>) -> Option<String> {
    let items = BTreeSet::from_iter(items.map(|item| item.to_string()));
    let first = Vec::from_iter(items.iter().take(NAMED_MAX).map(String::as_str)).join(", ");
    match items.len() {
        0 => None,
        1..=NAMED_MAX => Some(first),
        count => Some(format!("{first} and {} more", count - NAMED_MAX)),
    }
}
