//! Reads root keys from their source, and parses the formats in which users write them.
//!
//! Invariant: an error names the source and the line. It never shows the contents of the source, or a command, which
//! may contain a token.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::data_key::KeyBytes;
use crate::key_error::KeyError;

/// A source that provides more than this is not a key source; it may be `/dev/urandom`, for example.
const SOURCE_BYTES_MAX: u64 = 16 << 10;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
const COMMAND_POLL: Duration = Duration::from_millis(5);
const USAGE_HINT: &str = "A root key is 32 random bytes in base64 or hex; generate one with `openssl rand -base64 32`";

/// Generates a random root key, in the format of a root key source.
pub fn new_root_key() -> String {
    base64::engine::general_purpose::STANDARD.encode(crate::data_key::random::<32>())
}

/// Reads the keys from `source`. Returns at least one key. Blocking.
pub(crate) fn read(source: &str) -> Result<Vec<KeyBytes>, KeyError> {
    let unusable = |why: String| KeyError::Unusable(format!("ottla.encryption.root.key: {why}"));
    let named = source.split_once(':').map(|(kind, name)| (kind.trim(), name.trim()));
    // A key that was pasted in place of a name must not be printed in an error message.
    let (what, bytes) = match named.filter(|(_, name)| !name.is_empty() && !is_inline_key(name)) {
        Some(("file", path)) => {
            let path = path.strip_prefix("//").filter(|path| path.starts_with('/')).unwrap_or(path);
            (format!("the file {path}"), File::open(path).and_then(read_bounded))
        }
        Some(("env", name)) => {
            let value = std::env::var_os(name).ok_or_else(|| io::Error::other("the variable is not set"));
            (format!("the environment variable {name}"), value.map(|value| value.into_encoded_bytes()))
        }
        Some(("command", command)) => ("the command output".to_owned(), run(command, COMMAND_TIMEOUT)),
        _ => {
            let why = "expected the key's location, not the key itself: file:PATH, env:NAME or command:COMMAND";
            return Err(unusable(why.into()));
        }
    };
    let bytes = bytes.map_err(|error| unusable(format!("cannot read {what}: {error}")))?;
    parse(&bytes).map_err(|why| unusable(format!("{what} {why}")))
}

/// Parses at least one key from text. Keys are separated by whitespace or commas, and `#` starts a comment.
pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<KeyBytes>, String> {
    if bytes.len() as u64 > SOURCE_BYTES_MAX {
        return Err(format!("is too large: the limit for root keys is 16 KiB. {USAGE_HINT}"));
    }
    let text = match bytes.strip_prefix(b"\xff\xfe") {
        // Windows PowerShell's `>` writes UTF-16.
        Some(wide) => {
            let units: Vec<u16> = wide.as_chunks().0.iter().map(|unit| u16::from_le_bytes(*unit)).collect();
            String::from_utf16_lossy(&units)
        }
        None => String::from_utf8_lossy(bytes).into_owned(),
    };
    let mut keys = Vec::new();
    for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).zip(1..) {
        let words = line.split('#').next().unwrap_or_default();
        for word in words.split(|c: char| c.is_whitespace() || c == ',' || c == '\u{feff}').filter(|w| !w.is_empty()) {
            keys.push(decode(word).ok_or_else(|| format!("has an invalid key on line {number}. {USAGE_HINT}"))?);
        }
    }
    if keys.is_empty() { Err(format!("contains no key. {USAGE_HINT}")) } else { Ok(keys) }
}

fn decode(word: &str) -> Option<KeyBytes> {
    let word = word.trim_matches(['"', '\'']);
    let bytes = match word.len() {
        64 => {
            let digit = |byte: u8| char::from(byte).to_digit(16).map(|digit| digit as u8);
            let pairs = word.as_bytes().as_chunks::<2>().0.iter();
            pairs.map(|&[high, low]| Some(digit(high)? << 4 | digit(low)?)).collect::<Option<Vec<u8>>>()?
        }
        _ => {
            let bare = word.strip_suffix('=').unwrap_or(word);
            STANDARD_NO_PAD.decode(bare).or_else(|_| URL_SAFE_NO_PAD.decode(bare)).ok()?
        }
    };
    bytes.try_into().ok()
}

/// True if `name` looks like a key. A path or name of 43 characters may be valid base64 by chance, so base64 is treated
/// as a key only with its padding.
fn is_inline_key(name: &str) -> bool {
    name.len() != 43 && decode(name).is_some()
}

fn read_bounded(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match source.take(SOURCE_BYTES_MAX + 1).read_to_end(&mut bytes) {
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(bytes),
    }
}

/// Runs a shell command and returns its standard output. Its standard error goes to that of this process.
#[allow(clippy::disallowed_methods, reason = "it waits for another process, which no Env simulates")]
pub(crate) fn run(command: &str, timeout: Duration) -> io::Result<Vec<u8>> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0);
    let mut child = shell.spawn().map_err(|error| io::Error::other(format!("/bin/sh: {error}")))?;
    for _ in 0..timeout.as_millis() / COMMAND_POLL.as_millis() {
        match (child.try_wait()?, child.stdout.as_mut()) {
            (Some(status), Some(output)) if status.success() => {
                // The command may have left a background agent running that keeps the pipe open.
                rustix::io::ioctl_fionbio(&*output, true)?;
                return read_bounded(output);
            }
            (Some(status), _) => return Err(io::Error::other(format!("the command failed ({status})"))),
            (None, _) => std::thread::sleep(COMMAND_POLL),
        }
    }
    // The process group may have just exited.
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    child.wait()?;
    Err(io::Error::other(format!("the command timed out after {} seconds", timeout.as_secs())))
}
