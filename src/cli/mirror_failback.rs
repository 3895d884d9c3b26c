//! `ottla cluster-mirrors --failback`.
//!
//! Invariant: no diverged record is dropped before the file that it was saved to is on disk.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use super::mirror_commands::MirrorInvocation;
use ottla_admin::mirror_findings::MirrorProblemKind;
use ottla_admin::mirrors::MirrorAction;
use ottla_base::phrases::{counted, format_duration};
use ottla_metadata::state_table::RecoveryPath;
use ottla_tools::mirrors::{DivergedOffsets, await_diverged, await_truncated, save_diverged, words};

const GOES_ON: &str = "The failback is unfinished, so the topics stay read-only. Rerun with --failback to continue. \
    To abandon it and make the topics writable, force a cutover with --stop --force";

impl MirrorInvocation<'_> {
    pub(super) async fn fail_back(&self, file: Option<&Path>, timeout: Duration) -> Result<(), String> {
        let topics = BTreeSet::from_iter(self.send_action(MirrorAction::FailBack(self.choice.patterns.clone())).await?);
        let env = self.client.env();
        let chosen = (self.name, &topics);
        let mut reason = String::new();
        let late = |reason: &str| {
            format!(
                "The failback did not complete within {}: {reason}.\n{GOES_ON}.",
                format_duration(timeout.as_millis() as i64)
            )
        };
        let diverged = env.timeout(timeout, Box::pin(await_diverged(self.client, chosen, &mut reason))).await;
        let diverged = diverged.ok_or_else(|| late(&reason))??;
        Box::pin(self.save(&diverged, file)).await.map_err(|why| format!("{why}.\n{GOES_ON}."))?;
        let saved = BTreeSet::from_iter(diverged.into_keys().map(|name| name.topic));
        let dropped = self.send_action(MirrorAction::DropDiverged(Vec::from_iter(saved))).await;
        dropped.map_err(|why| format!("{}.\n{GOES_ON}.", why.trim_end_matches('.')))?;
        let truncated = env.timeout(timeout, Box::pin(await_truncated(self.client, chosen, &mut reason))).await;
        truncated.ok_or_else(|| late(&reason))??;
        self.print_losses(RecoveryPath::Failback);
        let mirror = self.find().await?;
        let notices = mirror.sync.iter().flat_map(|sync| &sync.notices).filter(|it| it.area == "erasures");
        notices.for_each(|notice| self.say(words::notice(notice)));
        Box::pin(self.report_start(&topics, timeout)).await?;
        let mirror = self.find().await?;
        words::unresolved(&mirror).for_each(|difference| self.say(difference));
        match self.report_findings(&mirror, MirrorProblemKind::Failed) {
            0 => Ok(()),
            failed => Err(format!("{} cannot be copied", counted(failed, "partition"))),
        }
    }

    async fn save(&self, diverged: &DivergedOffsets, file: Option<&Path>) -> Result<(), String> {
        let offsets: i64 = diverged.values().map(|(first, range)| range.end - range.start.min(*first)).sum();
        if offsets == 0 {
            self.say("No records have diverged from the source");
            return Ok(());
        }
        let lacks = || {
            format!(
                "This cluster has {} that never reached the source (the cluster that took over). Failing back removes \
                 these records. Rerun with --save FILE to keep a copy",
                counted(offsets, "offset")
            )
        };
        let path = file.ok_or_else(lacks)?;
        let failed = |why: io::Error| format!("--save {}: {why}", path.display());
        if path.symlink_metadata().is_ok() {
            return Err(format!("--save {}: the file already exists; choose another path", path.display()));
        }
        // An earlier attempt may have left this file behind.
        let partial = path.with_added_extension("partial");
        let _ = std::fs::remove_file(&partial);
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial);
        let mut out = BufWriter::new(created.map_err(failed)?);
        let written = async {
            let count = save_diverged(self.client, diverged, &mut out).await?;
            out.into_inner()
                .map_err(io::IntoInnerError::into_error)
                .and_then(|file| file.sync_all())
                .map_err(failed)?;
            std::fs::rename(&partial, path).map_err(failed)?;
            let folder = path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
            File::open(folder).and_then(|folder| folder.sync_all()).map(|()| count).map_err(failed)
        };
        let count = written.await.inspect_err(|_: &String| drop(std::fs::remove_file(&partial)))?;
        self.say(format!("Saved {} found only on this cluster to {}", counted(count, "record"), path.display()));
        Ok(())
    }
}
