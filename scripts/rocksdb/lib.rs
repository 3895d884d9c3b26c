//! How RocksDB is compiled, in every build: by the scripts, by Cargo alone and by `cargo install`.
//!
//! This crate has the name and the interface of one that RocksDB's build script asks for the processor to compile for. It
//! is asked before the compiler is looked for, and so can put the wrapper `c++` in its place: four minutes on two cores
//! instead of a quarter of an hour. Settings in `.cargo/config.toml` could not do that: `cargo install` does not read
//! them, and the path of a clone in them would make Cargo compile RocksDB anew in the next clone.

use std::path::Path;
use std::{env, fs, io};

/// An option of rustc. The build script looks for `target-cpu` only.
pub enum Flag {
    Codegen { opt: String, value: Option<String> },
}

/// The processor that the user's RUSTFLAGS name, if any.
pub fn from_env() -> impl Iterator<Item = Flag> {
    if cfg!(unix) && env::var_os("HOST") == env::var_os("TARGET") && env::var_os("HOST_CXX").is_none() {
        let out = env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR for build scripts");
        let wrapper = Path::new(&out).join("c++");
        write_program(&wrapper, include_str!("c++")).expect("the compiler wrapper cannot be written");
        env::set_var("HOST_CXX", wrapper);
    }
    // Without it RocksDB calls fsync, which on macOS leaves the data in the cache of the drive.
    if env::var("CARGO_CFG_TARGET_VENDOR").is_ok_and(|vendor| vendor == "apple") {
        env::set_var("CXXFLAGS", env::var("CXXFLAGS").unwrap_or_default() + " -DHAVE_FULLFSYNC");
    }
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    target_cpu(&flags).map(|cpu| Flag::Codegen { opt: "target-cpu".into(), value: Some(cpu) }).into_iter()
}

/// The last one counts, as for rustc.
fn target_cpu(flags: &str) -> Option<String> {
    let flags = flags.split('\x1f').map(|flag| flag.strip_prefix("-C").unwrap_or(flag));
    flags.filter_map(|flag| flag.strip_prefix("target-cpu=")).next_back().map(str::to_owned)
}

fn write_program(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    #[cfg(unix)]
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::target_cpu;

    #[test]
    fn finds_the_processor_in_either_spelling() {
        assert_eq!(target_cpu("--cfg\x1ftokio_unstable"), None);
        assert_eq!(target_cpu("-C\x1ftarget-cpu=native\x1f-g").as_deref(), Some("native"));
        assert_eq!(target_cpu("-Ctarget-cpu=a\x1f-Ctarget-cpu=b").as_deref(), Some("b"));
    }
}
