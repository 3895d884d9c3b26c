//! Reads a new password from a file, from a pipe, or from a terminal, where it is typed twice with echo disabled.

use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use super::read_text;

/// The input size limit. It exceeds any password, and prevents a wrongly connected pipe from being read to its end.
const INPUT_BYTES_MAX: u64 = 64 << 10;

/// Reads a single-line password from `file`, or else from standard input. Error messages never contain the password.
pub(super) fn read_password(file: Option<&Path>) -> Result<String, String> {
    if let Some(file) = file {
        return single_line(&read_text(file).map_err(|why| format!("--password-file {why}"))?);
    }
    if io::stdin().is_terminal() {
        return prompt_twice();
    }
    let mut bytes = Vec::new();
    io::stdin().take(INPUT_BYTES_MAX).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 == INPUT_BYTES_MAX {
        return Err("the password on standard input is too long".into());
    }
    single_line(&ottla_config::decode(&bytes).map_err(|why| format!("standard input: {why}"))?)
}

fn prompt_twice() -> Result<String, String> {
    let read = |prompt: &str| {
        let mut line = String::new();
        write!(io::stderr(), "{prompt}: ").and_then(|()| io::stdin().read_line(&mut line)).map_err(unreadable)?;
        writeln!(io::stderr()).map_err(unreadable)?;
        single_line(&line)
    };
    set_terminal("-echo")?;
    let typed = read("Password").and_then(|first| Ok((first, read("Confirm password")?)));
    set_terminal("echo")?;
    let (first, second) = typed?;
    (first == second).then_some(first).ok_or_else(|| "the passwords do not match, so nothing was changed".into())
}

fn set_terminal(mode: &str) -> Result<(), String> {
    match Command::new("stty").arg(mode).stdout(Stdio::null()).status() {
        Ok(status) if status.success() => Ok(()),
        _ => Err("cannot hide the typed password (stty failed): use standard input or --password-file".into()),
    }
}

fn single_line(text: &str) -> Result<String, String> {
    let line = text.trim_end_matches(['\r', '\n']);
    match line.contains(['\r', '\n']) {
        true => Err("the password must be a single line".into()),
        false => Ok(line.to_owned()),
    }
}

fn unreadable(failure: io::Error) -> String {
    format!("cannot read the password: {failure}")
}
