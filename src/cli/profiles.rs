//! Profiles: Kafka client properties files in the user's configuration directory, one for each cluster and set of
//! credentials.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

const VARIABLE: &str = "OTTLA_PROFILE";
const FILE_EXTENSION: &str = ".properties";

/// Returns the file of the profile that `--profile` selects, or else `OTTLA_PROFILE`. Returns `None` if neither is set.
pub(super) fn file_of(flag: Option<&str>) -> Result<Option<PathBuf>, String> {
    let (given, name) = match (flag, variable(VARIABLE)) {
        (Some(name), _) => ("--profile ".to_owned(), name.to_owned()),
        (None, Some(name)) => (format!("{VARIABLE}="), name.to_string_lossy().into_owned()),
        (None, None) => return Ok(None),
    };
    find(&name).map(Some).map_err(|why| format!("{given}{name}: {why}"))
}

fn find(name: &str) -> Result<PathBuf, String> {
    if name.contains('/') || name.ends_with(FILE_EXTENSION) && Path::new(name).exists() {
        return Ok(name.into());
    }
    let home = || Some(PathBuf::from(variable("HOME")?).join(".config"));
    let base = variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home);
    let folder = base
        .ok_or("cannot locate the profile because HOME is not set; specify its file path instead")?
        .join("ottla/profiles");
    let file = folder.join(format!("{}{FILE_EXTENSION}", name.strip_suffix(FILE_EXTENSION).unwrap_or(name)));
    // If the file's existence cannot be checked, reading it will produce a better error message.
    if file.try_exists().unwrap_or(true) {
        return Ok(file);
    }
    let others = match names_in(&folder).join(", ") {
        names if names.is_empty() => "A profile is a Kafka client properties file that sets bootstrap.servers.".into(),
        names => format!("Available profiles: {names}."),
    };
    Err(format!("{} does not exist. {others}", file.display()))
}

fn names_in(folder: &Path) -> Vec<String> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(FILE_EXTENSION)?.to_owned())).collect();
    names.sort();
    names
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}
