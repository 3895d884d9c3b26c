//! `ottla backup` and `ottla restore`.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::progress::with_progress;
use super::{print_line, refuse};
use ottla_base::env::Env;
use ottla_config::Loaded;
use ottla_server::{AdminCommand, AdminResponse, SOCKET};

/// What is said of a backup that the broker has made and this command cannot find.
const ELSEWHERE: &str = "the backup is not here: the broker sees another folder under this path, and has written it \
    there. A service has its own /tmp and /var/tmp, which are deleted when it stops, and a container has its own \
    files. Choose a folder that both see";

const RING_NOT_COPIED: &str = "The backup is encrypted, and does not hold the key ring. Copy this node's ring now (the \
    file key-ring in its data directory, or ottla.encryption.key.ring), and keep it apart from the backup.";
const RING_NOT_RESTORED: &str = "The directories are encrypted. Before the start, put a copy of the node's current key \
    ring into one of them as key-ring, or name it in ottla.encryption.key.ring, and set ottla.encryption.root.key.";

/// Copy a running broker, consistently, while it serves.
///
/// Everything acknowledged before the command began is in the backup: records, topics, settings, groups and their
/// offsets. The broker itself makes it, on its own machine: run this there, as its user or root, with the --data-dir,
/// --config or KAFKA_LOG_DIRS that the broker runs with. On one file system, files that never change again are shared
/// with the broker by hard links, which makes a backup quick and small: copy it elsewhere, or use --copy, for it to
/// outlive the disk. Check it with `ottla verify DEST`, use it with `ottla restore`.
///
/// Exit code: 0 done, 1 failed, 2 the broker could not be asked.
#[derive(Args)]
pub(super) struct Backup {
    /// A folder that is empty or does not exist, and that the broker sees under the same path.
    #[arg(value_name = "DEST")]
    destination: PathBuf,

    /// Share no file with the broker: every byte is copied.
    #[arg(long)]
    copy: bool,
}

impl Backup {
    pub(super) fn run(&self, loaded: &Loaded) -> ExitCode {
        let directories = &loaded.config.broker().log_dirs;
        let destination = match std::path::absolute(&self.destination) {
            Ok(destination) => destination,
            Err(failure) => return refuse(&format!("{}: {failure}", self.destination.display()), 2),
        };
        let was_backup = ottla_offline::is_backup(&destination);
        let order = AdminCommand::Backup { destination: destination.clone(), own_copies: self.copy };
        let made = || {
            if self.copy {
                ottla_offline::own_bytes(&destination)
            } else {
                ottla_offline::stored_bytes(&[&destination])
            }
        };
        match with_progress(
            "backup",
            || (made(), ottla_offline::stored_bytes(directories)),
            || ask(directories, &order),
        ) {
            Err(why) => refuse(&why, 2),
            Ok(AdminResponse::Failed(why)) => refuse(&why, 1),
            // The broker refuses a folder with a backup in it, so one that was here before is not the new one.
            Ok(AdminResponse::Done { .. }) if was_backup || !ottla_offline::is_backup(&destination) => {
                refuse(&format!("{}: {ELSEWHERE}", destination.display()), 1)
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

/// The broker listens in the first data directory that it could open.
fn ask(directories: &[String], order: &AdminCommand) -> Result<AdminResponse, String> {
    let mut failures = Vec::new();
    let connected = directories.iter().map(|directory| Path::new(directory).join(SOCKET)).find_map(|socket| {
        let stream =
            Env::real().connect_local(&socket).map_err(|e| failures.push(format!("{}: {e}", socket.display())));
        Some((stream.ok()?, socket))
    });
    let (stream, socket) = connected.ok_or_else(|| format!("no broker answers at {}", failures.join(", ")))?;
    let failed = |e: &dyn std::fmt::Display| format!("{}: {e}", socket.display());
    let mut line = serde_json::to_string(order).map_err(|e| failed(&e))?;
    line.push('\n');
    (&stream).write_all(line.as_bytes()).map_err(|e| failed(&e))?;
    let mut answer = String::new();
    BufReader::new(&stream).read_line(&mut answer).map_err(|e| failed(&e))?;
    serde_json::from_str(&answer).map_err(|_| failed(&"the broker ended before it answered"))
}

/// Make data directories from a backup.
///
/// They are copies: the backup stays as it is. A broker started on them is the one that was copied, with its cluster id
/// and node id; do not run both in one network under one name. To bring one topic back into a running cluster, use
/// `ottla restore-topic`.
///
/// Exit code: 0 done, 1 refused or failed.
#[derive(Args)]
pub(super) struct Restore {
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,

    /// As many as the backup has, each empty or not there yet; in the order of log.dirs.
    #[arg(required = true, value_name = "DATA_DIR")]
    directories: Vec<PathBuf>,
}

impl Restore {
    pub(super) fn run(&self) -> ExitCode {
        let measure = || (ottla_offline::stored_bytes(&self.directories), ottla_offline::stored_bytes(&[&self.backup]));
        match with_progress("restore", measure, || ottla_offline::restore(&self.backup, &self.directories)) {
            Err(why) => refuse(&why, 1),
            Ok(manifest) => {
                let (node, cluster) = (manifest.node_id, manifest.cluster_id);
                print_line(format!("restored node {node} of cluster {cluster} as of {} ms", manifest.begun_ms));
                if ottla_offline::is_encrypted(&self.directories) {
                    print_line(RING_NOT_RESTORED);
                }
                ExitCode::SUCCESS
            }
        }
    }
}
