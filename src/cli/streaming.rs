//! Code shared by the commands that produce and consume records: graceful shutdown on a signal, and writing to standard
//! output without its lock.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use tokio::io::Interest;
use tokio::net::unix::pipe;

use super::client::run_client;
use super::signals::Signals;
use super::{print_error, refuse};
use ottla_base::env::Env;
use ottla_base::phrases::printable;
use ottla_records::Codec;
use ottla_tools::ToolError;
use ottla_tools::records::StopRequest;

/// How long a command may take to exit after a signal.
const STOP_GRACE: Duration = Duration::from_secs(15);
pub(super) const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// Like `run_command`, but for a command that chooses its own exit code when it returns no error.
pub(super) fn run_stream(command: impl AsyncFnOnce(Env) -> Result<ExitCode, String>) -> ExitCode {
    run_client(async |env| Box::pin(command(env)).await.unwrap_or_else(|why| report_error(&why)))
}

/// Prints an error, and returns exit code 1.
pub(super) fn report_error(why: &str) -> ExitCode {
    refuse(&why.lines().map(printable).collect::<Vec<_>>().join("\n"), 1)
}

pub(super) fn warn(sentence: &str) {
    print_error(&format!("ottla: warning: {}", printable(sentence)));
}

/// Runs `work`, which is notified of SIGINT and SIGTERM through `stop`. A second signal cancels it immediately. If a
/// signal arrived, also returns the shell's exit code for that signal.
pub(super) async fn until_signal<T>(
    env: &Env,
    signals: &Signals,
    stop: &StopRequest,
    work: impl Future<Output = Result<T, ToolError>>,
) -> (Result<T, ToolError>, Option<ExitCode>) {
    let mut work = pin!(work);
    let signal = tokio::select! {
        biased;
        name = signals.next() => if name == "SIGINT" { SIGINT } else { SIGTERM },
        outcome = &mut work => return (outcome, None),
    };
    stop.make();
    let outcome = tokio::select! {
        outcome = env.timeout(STOP_GRACE, work) => outcome,
        _ = signals.next() => None,
    };
    let unanswered = || Err("interrupted before the cluster responded to the last requests".into());
    (outcome.unwrap_or_else(unanswered), Some(ExitCode::from(128 + signal as u8)))
}

/// Returns a writer for standard output. A write that blocks on it does not prevent the process from exiting.
pub(super) fn record_output() -> Result<Box<dyn Write + Send>, String> {
    Ok(Box::new(output_file().map_err(|error| format!("cannot write the output: {error}"))?))
}

/// Waits until standard output is a pipe whose reader has closed it, as `head` does once it has read enough lines.
pub(super) async fn output_closed() {
    let pipe = output_file().ok().filter(|file| file.metadata().is_ok_and(|found| found.file_type().is_fifo()));
    // Use the unchecked constructor, so that the pipe stays in blocking mode.
    match pipe.map(pipe::Sender::from_file_unchecked) {
        Some(Ok(pipe)) if pipe.ready(Interest::ERROR).await.is_ok() => {}
        _ => std::future::pending().await,
    }
}

/// The codec with one of the names in [`CODECS`].
pub(super) fn codec_named(name: &str) -> Codec {
    CODECS.into_iter().zip(Codec::ALL).find(|(known, _)| *known == name).map_or(Codec::None, |(_, codec)| codec)
}

/// Parses a separator, in which `\t` means a tab, because a tab is hard to type in a shell.
pub(super) fn separator(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("the separator must not be empty") } else { Ok(text.replace("\\t", "\t")) }
}

fn output_file() -> io::Result<File> {
    io::stdout().as_fd().try_clone_to_owned().map(File::from)
}
