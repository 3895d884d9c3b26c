//! Command output and prompts: tables, JSON, warnings, and the confirmation prompt before a change.
//!
//! Invariants: text that comes from a client never reaches a terminal with a character that the terminal would
//! interpret. A failure to write the output makes the command fail, unless the reader has closed the pipe.

use std::io::{self, BufWriter, ErrorKind, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

use serde::Serialize;

use super::streaming::warn;
use super::{print_error, print_line, refuse};
use ottla_admin::UnresponsiveNode;
use ottla_base::phrases::{counted, is_unsafe_char, printable};
use ottla_client::{KafkaClient, take_denial};
use ottla_tools::change_warnings::{ChangeWarning, PlannedChange, WarningKind, change_warnings};

/// The maximum column width. A longer cell shifts the rest of its own row instead of widening the column.
const COLUMN_WIDTH_MAX: usize = 80;

/// The maximum number of warnings that are printed. A new broker default can affect thousands of topics.
const WARNINGS_SHOWN_MAX: usize = 20;

/// The error from the first failed write to standard output.
static FAILED_WRITE: OnceLock<io::Error> = OnceLock::new();

/// Prints rows in aligned columns, below their headings.
pub(super) fn print_table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    let headings = headings.iter().map(|heading| heading.to_string()).collect();
    let cells = |row: Vec<String>| row.iter().map(|cell| printable(cell).into_owned()).collect();
    let rows: Vec<Vec<String>> = std::iter::once(headings).chain(rows).map(cells).collect();
    let mut out = BufWriter::new(io::stdout().lock());
    record_write(aligned(&rows).try_for_each(|line| writeln!(out, "{line}")).and_then(|()| out.flush()));
}

/// Prints a value as one line of JSON.
pub(super) fn print_json(value: &impl Serialize) {
    let json = match serde_json::to_string(value) {
        Ok(json) => json,
        Err(failure) => return record_write(Err(failure.into())),
    };
    let mut line = String::with_capacity(json.len());
    for c in json.chars() {
        match is_unsafe_char(c) {
            true => line.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => line.push(c),
        }
    }
    print_line(line);
}

/// Warns on standard error about the nodes that did not respond, and are therefore missing from the output.
pub(super) fn warn_unresponsive(silent: &[UnresponsiveNode]) {
    for UnresponsiveNode { node, why } in silent {
        print_error(&format!("ottla: warning: no diagnostics from node {node}: {}", printable(why)));
    }
}

/// Returns the warnings to print before the command makes these changes.
pub(super) async fn preview(client: &KafkaClient, changes: &[PlannedChange]) -> Vec<ChangeWarning> {
    let mut warnings = change_warnings(client, changes).await;
    // Discard any authorization error from the preview, because it would not explain a later failure of the command.
    take_denial(client);
    warnings.retain(|warning| warning.kind != WarningKind::ShortensRetention);
    warnings
}

pub(super) fn print_warnings(warnings: &[ChangeWarning]) {
    let (shown, rest) = warnings.split_at(warnings.len().min(WARNINGS_SHOWN_MAX));
    shown.iter().for_each(|warning| warn(&warning.to_string()));
    if !rest.is_empty() {
        let deleted = match rest.iter().filter_map(|warning| warning.records).fold(0, u64::saturating_add) {
            0 => String::new(),
            records => format!(", about the deletion of {}", counted(records, "record")),
        };
        warn(&format!("{} not shown{deleted}", counted(rest.len(), "more warning")));
    }
}

/// Prints the warnings about a change, and asks for confirmation, unless `--yes` is given or the session is not
/// interactive.
pub(super) fn confirm_warnings(warnings: &[ChangeWarning], yes: bool) -> Result<(), String> {
    print_warnings(warnings);
    let is_interactive = io::stdin().is_terminal() && io::stderr().is_terminal();
    let asks = is_interactive && warnings.iter().any(|warning| warning.needs_confirmation);
    confirm("Make this change anyway?", yes || !asks)
}

/// Asks for confirmation, unless `--yes` is given. `request` must end with a question mark. Any reply other than yes is
/// an error.
pub(super) fn confirm(request: &str, yes: bool) -> Result<(), String> {
    if yes {
        return Ok(());
    }
    let request = printable(request);
    if !io::stdin().is_terminal() {
        return Err(format!(
            "{request} Cannot ask for confirmation without a terminal, so nothing was changed. Add --yes."
        ));
    }
    // The pipe may be closed.
    let _ = write!(io::stderr(), "{request} [y/N] ");
    let mut response = String::new();
    io::stdin().read_line(&mut response).map_err(|failure| format!("cannot read the confirmation: {failure}"))?;
    match response.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err("cancelled; nothing was changed".into()),
    }
}

/// Records the result of a write to standard output. A broken pipe, as with `| head`, is not a failure.
pub(super) fn record_write(outcome: io::Result<()>) {
    if let Some(failure) = outcome.err().filter(|failure| failure.kind() != ErrorKind::BrokenPipe) {
        FAILED_WRITE.get_or_init(|| failure);
    }
}

/// Returns the process's exit code: that of the command, unless the command succeeded but its output could not be
/// written.
pub(super) fn settle(code: ExitCode) -> ExitCode {
    record_write(io::stdout().flush());
    let Some(failure) = FAILED_WRITE.get() else { return code };
    let failed = refuse(&format!("cannot write the output: {failure}"), 1);
    if code == ExitCode::SUCCESS { failed } else { code }
}

fn aligned(rows: &[Vec<String>]) -> impl Iterator<Item = String> {
    let width = |column: usize| {
        let lengths = rows.iter().filter_map(|row| Some(row.get(column)?.chars().count()));
        lengths.filter(|length| *length <= COLUMN_WIDTH_MAX).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..rows.iter().map(Vec::len).max().unwrap_or(0)).map(width).collect();
    rows.iter().map(move |row| {
        let line: String = row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}  ")).collect();
        line.trim_end().to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_cells_but_for_very_long_ones() {
        let long = "x".repeat(COLUMN_WIDTH_MAX + 1);
        let rows = [["A", "B"], ["née", ""], [&long, "1"]].map(|row| row.map(String::from).to_vec());
        assert_eq!(aligned(&rows).collect::<Vec<_>>(), ["A    B", "née", &format!("{long}  1")]);
    }
}
