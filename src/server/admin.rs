//! The admin socket: commands to a running broker, over a socket file in its first data directory.
//!
//! Each connection carries one command: a line of JSON, followed by a line of JSON in response. The kernel lets only
//! the broker's own user and root connect (docs/decisions/0010). Commands run one after the other, and are cancelled if
//! their client disconnects. Invariants: the socket is not reachable over the network; both the length of a line and
//! the wait for it are bounded.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use ottla_base::env::{Duplex, Env, spawn_critical};
use ottla_partitions::Partitions;

use super::backup::{BackupRequest, BackupSource};

/// Name of the socket file.
pub const SOCKET: &str = "admin.sock";

const LINE_BYTES_MAX: u64 = 64 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);
/// How often a client that has stopped sending is probed to check that it is still reading.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// A command to a running broker.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase", tag = "order")]
pub enum AdminCommand {
    /// Writes a backup to a directory on the broker's machine, given by its absolute path.
    #[serde(rename_all = "camelCase")]
    Backup { destination: PathBuf, own_copies: bool },
}

/// Reports that the client cannot find the backup that the broker has just written, so that it does not count as the
/// last successful one. It is not a variant of [`AdminCommand`], which is exported.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RetractBackup {
    pub missing_backup: PathBuf,
}

/// The result of a command.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AdminResponse {
    Done { files: usize, bytes: u64 },
    Failed(String),
}

/// Starts serving commands, unless the disks are simulated. The broker keeps running even if the socket is unavailable.
pub(super) fn serve(env: &Env, source: Arc<BackupSource>, partitions: &Partitions) {
    let Some(first) = source.directories.first().filter(|_| !env.is_simulated()) else { return };
    let path = first.path.join(SOCKET);
    let listener = match env.bind_local(&path) {
        Ok(listener) => listener,
        Err(failure) => {
            tracing::warn!(%failure, path = %path.display(), "admin socket unavailable, online backups are disabled");
            return;
        }
    };
    let of_task = env.clone();
    let partitions = partitions.clone();
    spawn_critical(env, "admin socket", async move {
        loop {
            match listener.accept().await {
                Ok(stream) => serve_connection(&of_task, &source, &partitions, stream).await,
                Err(failure) => {
                    tracing::warn!(%failure, "error while accepting connection on the admin socket");
                    of_task.sleep(Duration::from_millis(100)).await;
                }
            }
        }
    });
}

async fn serve_connection(env: &Env, source: &Arc<BackupSource>, partitions: &Partitions, stream: Box<dyn Duplex>) {
    let (reading, mut writing) = tokio::io::split(stream);
    let mut line = String::new();
    let mut reading = BufReader::new(reading).take(LINE_BYTES_MAX);
    let Some(Ok(_)) = env.timeout(TIMEOUT, reading.read_line(&mut line)).await else { return };
    let response = match serde_json::from_str(&line) {
        Ok(command) => execute(env, source, partitions, command, disconnected(env, reading, &mut writing)).await,
        Err(malformed) => match serde_json::from_str(&line) {
            Ok(request) => retract(env, source, request).await,
            Err(_) => AdminResponse::Failed(format!("invalid command: {malformed}")),
        },
    };
    let Ok(mut text) = serde_json::to_vec(&response) else { return };
    text.push(b'\n');
    // The client may have disconnected.
    let _ = env.timeout(TIMEOUT, writing.write_all(&text)).await;
}

/// Waits until the client has closed its connection. One that has only shut down its sending side still waits for the
/// response, and gets spaces before it, which JSON ignores.
async fn disconnected(env: &Env, mut reading: impl AsyncRead + Unpin, writing: &mut (impl AsyncWrite + Unpin)) {
    // Any error surfaces in the next write.
    let _ = tokio::io::copy(&mut reading, &mut tokio::io::sink()).await;
    while writing.write_all(b" ").await.is_ok() {
        env.sleep(PROBE_INTERVAL).await;
    }
}

async fn execute(
    env: &Env,
    source: &Arc<BackupSource>,
    partitions: &Partitions,
    command: AdminCommand,
    is_abandoned: impl Future<Output = ()>,
) -> AdminResponse {
    let AdminCommand::Backup { destination, own_copies } = command;
    if !destination.is_absolute() {
        return AdminResponse::Failed(format!("backup destination {} is not an absolute path", destination.display()));
    }
    let shown = destination.display().to_string();
    match source.back_up(env, partitions, BackupRequest { to: &destination, own_copies }, is_abandoned).await {
        Ok(manifest) => {
            let bytes = manifest.files.iter().map(|(_, bytes)| bytes).sum();
            tracing::info!(to = shown, files = manifest.files.len(), bytes, "backup completed");
            AdminResponse::Done { files: manifest.files.len(), bytes }
        }
        Err(why) => {
            tracing::warn!(to = shown, why, "backup failed");
            AdminResponse::Failed(format!("{shown}: {why}"))
        }
    }
}

async fn retract(env: &Env, source: &BackupSource, request: RetractBackup) -> AdminResponse {
    let shown = request.missing_backup.display().to_string();
    if !source.retract(env, &request.missing_backup).await {
        return AdminResponse::Failed(format!("{shown} is not the destination of the last backup"));
    }
    tracing::warn!(to = shown, why = "its client cannot see the directory that the broker wrote to", "backup failed");
    AdminResponse::Done { files: 0, bytes: 0 }
}
