//! `ottla backup` and `ottla restore`.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;
use serde::Serialize;

use super::progress::with_progress;
use super::{print_line, refuse};
use ottla_base::env::Env;
use ottla_config::LoadedConfig;
use ottla_metadata::state_table::RecoveryPath;
use ottla_server::{AdminCommand, AdminResponse, RetractBackup, SOCKET};
use ottla_storage::backups::{self, Manifest};

/// The error message for a backup that the broker has created but that this command cannot find.
const BACKUP_NOT_FOUND: &str = "backup not found: the broker wrote the backup to a directory that this command cannot \
    see. The broker may be running in a container, or under systemd with a private /tmp and /var/tmp (deleted when the \
    service stops). Choose a directory that the broker and this command share";

const RING_NOT_COPIED: &str = "The backup is encrypted and does not include the key ring, the file that holds the \
    encryption keys. Copy that file now and store it separately from the backup. The file's path is set by \
    ottla.encryption.key.ring (default: `key-ring` in the data directory).";
const CHANGES_LOST: &str = "Changes made after the backup are lost. Repeat any erasures, password changes, and \
    deletions of users and ACLs.";
const RING_NOT_RESTORED: &str = "The restored data is encrypted. Before you start the node:\n  1. Set \
    ottla.encryption.root.key.\n  2. Copy the node's current key ring (the file `key-ring`) into a restored \
    directory, or set ottla.encryption.key.ring to the file's path.";

/// Create a consistent backup of a running broker.
///
/// The backup contains everything that was acknowledged before the command started: records, topics, settings, groups
/// and their offsets.
///
/// The broker writes the backup itself, so run this command on the broker's machine, as the broker's user or as root.
/// Use the same --data-dir, --config or KAFKA_LOG_DIRS as the broker.
///
/// If the backup is on the same file system as the data, immutable files are hard-linked, which makes the backup fast
/// and small. To protect the backup from a disk failure, copy it elsewhere or use --copy. Check the backup with `ottla
/// verify DEST`, and restore it with `ottla restore`.
///
/// To cancel the backup, interrupt this command. The broker deletes the files of a cancelled or failed backup.
///
/// `ottla status` and the metrics show when each broker was last backed up successfully.
///
/// Exit codes: 0 success, 1 the backup failed, 2 the broker could not be reached.
#[derive(Args)]
pub(super) struct Backup {
    /// An empty or new directory for the backup. The broker must be able to access it at the same path.
    #[arg(value_name = "DEST")]
    destination: PathBuf,

    /// Copy all files instead of hard-linking them.
    #[arg(long)]
    copy: bool,
}

impl Backup {
    pub(super) fn run(&self, loaded: &LoadedConfig) -> ExitCode {
        let directories = &loaded.config.broker().log_dirs;
        let destination = match std::path::absolute(&self.destination) {
            Ok(destination) => destination,
            Err(failure) => return refuse(&format!("{}: {failure}", self.destination.display()), 2),
        };
        let was_backup = ottla_offline::is_backup(&destination);
        let command = AdminCommand::Backup { destination: destination.clone(), own_copies: self.copy };
        let (stream, socket) = match connect(directories) {
            Ok(connected) => connected,
            Err(why) => return refuse(&why, 2),
        };
        let was_unused = backups::is_unused(&destination);
        let measure = || (ottla_offline::stored_bytes(&[&destination]), ottla_offline::stored_bytes(directories));
        match with_progress("backup", measure, || send(stream, &socket, &command)) {
            Err(why) => {
                // A broker that was killed could not delete its partial backup. A failure here is ignored, because the
                // error below matters more.
                if was_unused && !ottla_offline::is_backup(&destination) {
                    let _ = backups::discard(&destination, directories.len());
                }
                refuse(&why, 2)
            }
            Ok(AdminResponse::Failed(why)) => refuse(&why, 1),
            // The broker rejects a directory that already contains a backup, so a backup that was here before is not
            // the new one.
            Ok(AdminResponse::Done { .. }) if was_backup || !ottla_offline::is_backup(&destination) => {
                // A failure here is ignored: the error below matters more, and a broker of an earlier version rejects
                // the request.
                let request = RetractBackup { missing_backup: destination.clone() };
                let _ = connect(directories).and_then(|(stream, socket)| send(stream, &socket, &request));
                refuse(&format!("{}: {BACKUP_NOT_FOUND}", destination.display()), 1)
            }
            Ok(AdminResponse::Done { files, bytes }) => {
                print_line(format!("{}: {files} files, {bytes} bytes", self.destination.display()));
                if ottla_offline::is_encrypted(&[destination]) {
                    print_line(RING_NOT_COPIED);
                }
                ExitCode::SUCCESS
            }
        }
    }
}

/// Connects to the broker's admin socket, which is in the first data directory that the broker could open.
fn connect(directories: &[String]) -> Result<(impl Read + Write + Send, PathBuf), String> {
    let mut failures = Vec::new();
    let connected = directories.iter().map(|directory| Path::new(directory).join(SOCKET)).find_map(|socket| {
        let stream =
            Env::real().connect_local(&socket).map_err(|e| failures.push(format!("{}: {e}", socket.display())));
        Some((stream.ok()?, socket))
    });
    connected.ok_or_else(|| format!("cannot connect to a broker at {}", failures.join(", ")))
}

fn send(mut stream: impl Read + Write, socket: &Path, request: &impl Serialize) -> Result<AdminResponse, String> {
    let failed = |e: &dyn std::fmt::Display| format!("{}: {e}", socket.display());
    let mut line = serde_json::to_string(request).map_err(|e| failed(&e))?;
    line.push('\n');
    stream.write_all(line.as_bytes()).map_err(|e| failed(&e))?;
    let mut response = String::new();
    BufReader::new(stream).read_line(&mut response).map_err(|e| failed(&e))?;
    serde_json::from_str(&response).map_err(|_| failed(&"the broker exited before it responded"))
}

/// Restore data directories from a backup.
///
/// The files are copied, and the backup is not modified. A broker started on the restored directories has the same
/// cluster ID and node ID as the original broker, so do not run both brokers under the same name on one network. To
/// restore a single topic into a running cluster, use `ottla restore-topic`.
///
/// This command first verifies the checksums of the backup, and restores nothing if it is damaged. If a restore is
/// interrupted, run it again.
///
/// Exit codes: 0 success, 1 failure.
#[derive(Args)]
pub(super) struct Restore {
    #[arg(value_name = "BACKUP")]
    /// The backup directory.
    backup: PathBuf,

    /// The directories to restore into, which must be empty or new. Specify one for each data directory in the backup,
    /// in log.dirs order.
    #[arg(required = true, value_name = "DATA_DIR")]
    directories: Vec<PathBuf>,

    /// Do not verify the checksums. Use this if only a damaged backup is left; the broker reports the damaged records.
    #[arg(long)]
    allow_damage: bool,
}

impl Restore {
    pub(super) fn run(&self) -> ExitCode {
        match self.restore() {
            Err(why) => refuse(&why, 1),
            Ok(manifest) => {
                let node = manifest.node_id;
                let cluster = manifest.cluster_id;
                print_line(format!(
                    "restored node {node} of cluster {cluster} as of Unix time {} ms",
                    manifest.begun_ms
                ));
                if self.allow_damage {
                    print_line("Checksums were not verified. To verify them, run `ottla verify` on the directories.");
                }
                print_line(CHANGES_LOST);
                if ottla_offline::is_encrypted(&self.directories) {
                    RecoveryPath::Restore.losses().into_iter().for_each(print_line);
                    print_line(RING_NOT_RESTORED);
                }
                ExitCode::SUCCESS
            }
        }
    }

    fn restore(&self) -> Result<Manifest, String> {
        let Restore { backup, directories, allow_damage } = self;
        ottla_offline::check_restore(backup, directories)?;
        let total_bytes = ottla_offline::stored_bytes(&[backup]);
        if !allow_damage {
            let read_bytes = AtomicU64::default();
            let measure = || (read_bytes.load(Ordering::Relaxed) / 2, total_bytes);
            with_progress("verify", measure, || ottla_offline::verify_backup(backup, &read_bytes))?;
        }
        let measure = || (ottla_offline::stored_bytes(directories), total_bytes);
        Ok(with_progress("restore", measure, || ottla_offline::restore_unverified(backup, directories))?)
    }
}
