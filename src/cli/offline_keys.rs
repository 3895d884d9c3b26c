//! The encryption keys for the commands that read data directories or backups without a running broker.

use std::path::PathBuf;

use clap::Args;

use ottla_config::Config;
use ottla_encryption::KeySettings;

/// Loads the broker's settings from `--config`, the environment and `--override`.
pub(super) type LoadConfig<'a> = &'a dyn Fn() -> Result<Config, String>;

#[derive(Args)]
pub(super) struct KeyRingArgs {
    /// A node's key ring, the file that holds its data encryption keys; can be repeated. Required for encrypted
    /// backups, because they do not include the key ring. To unlock the key ring, provide the root key with --config or
    /// --override ottla.encryption.root.key=file:PATH.
    #[arg(long = "key-ring", value_name = "FILE")]
    rings: Vec<PathBuf>,
}

impl KeyRingArgs {
    /// Returns the key settings for these directories or backups. The broker's settings are loaded only if one of the
    /// directories is encrypted.
    pub(super) fn keys_of(&self, directories: &[PathBuf], load: LoadConfig<'_>) -> Result<KeySettings, String> {
        match ottla_offline::is_encrypted(directories) {
            true => Ok(self.with(&load()?)),
            false => Ok(KeySettings::default()),
        }
    }

    pub(super) fn with(&self, config: &Config) -> KeySettings {
        KeySettings { other_rings: self.rings.clone(), ..ottla_offline::key_settings(config) }
    }
}
