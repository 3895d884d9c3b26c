//! The built program, as processes.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;

use crate::asks::{Topic, code};
use crate::client::Client;

/// The binary under test: `OTTLA_BIN`, or else the one that was built with these tests.
pub static PROGRAM: LazyLock<String> =
    LazyLock::new(|| std::env::var("OTTLA_BIN").unwrap_or_else(|_| env!("CARGO_BIN_EXE_ottla-test-build").to_owned()));

/// A running broker process.
pub struct Broker {
    process: Child,
    address: SocketAddr,
    /// Reads what it logs after its start, until it ends.
    log: Option<std::thread::JoinHandle<Vec<String>>>,
}

impl Broker {
    /// Starts one on `directory` and waits until it serves.
    pub fn start(directory: &Path) -> Broker {
        Broker::with(directory, &[])
    }

    /// With settings of its own.
    pub fn with(directory: &Path, settings: &[&str]) -> Broker {
        Broker::try_start(directory, settings).expect("a broker that starts")
    }

    /// `None` if it ends instead of serving.
    pub fn try_start(directory: &Path, settings: &[&str]) -> Option<Broker> {
        Broker::of(&PROGRAM, directory, settings).ok()
    }

    /// Starts any program that takes the arguments of ours. If it ends instead of serving, the error is what it said.
    pub fn of(program: &str, directory: &Path, settings: &[&str]) -> Result<Broker, String> {
        Broker::launch(Command::new(program).env_clear(), directory, settings)
    }

    /// Starts one with this filter in `OTTLA_LOG`.
    pub fn logging(directory: &Path, filter: &str) -> Broker {
        Broker::launch(Command::new(&*PROGRAM).env_clear().env("OTTLA_LOG", filter), directory, &[]).expect("a start")
    }

    fn launch(command: &mut Command, directory: &Path, settings: &[&str]) -> Result<Broker, String> {
        command.arg("--override").arg(format!("log.dirs={}", directory.display()));
        let usual = [
            "listeners=PLAINTEXT://127.0.0.1:0",
            "ottla.metrics.listener=",
            "offsets.topic.num.partitions=1",
            "group.initial.rebalance.delay.ms=0",
        ];
        for setting in usual.iter().chain(settings) {
            command.arg("--override").arg(setting);
        }
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
        let mut lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        let mut address = None;
        let mut serves = false;
        for line in lines.by_ref() {
            let line = line.expect("text");
            if let Some((_, rest)) = line.split_once("listener PLAINTEXT on ") {
                address = Some(rest.trim().parse().expect("an address"));
            }
            if line.contains("Kafka Server started") {
                serves = true;
                break;
            }
        }
        let errors = process.stderr.take().expect("a pipe");
        if !serves {
            let said = std::io::read_to_string(errors).expect("text");
            let status = process.wait().expect("an end");
            assert!(status.code().is_some(), "{status} after: {said}");
            return Err(said);
        }
        let address = address.expect("the broker says where it listens");
        let log = std::thread::spawn(move || {
            let lines = lines.map_while(Result::ok).collect();
            drop(errors);
            lines
        });
        Ok(Broker { process, address, log: Some(log) })
    }

    /// Stops it, and returns what it has logged since it began to serve.
    pub fn into_log(mut self) -> Vec<String> {
        let log = self.log.take().expect("a reader");
        self.stop();
        log.join().expect("the log")
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn process_id(&self) -> u32 {
        self.process.id()
    }

    pub fn client(&self) -> Client {
        Client::connect(self.address)
    }

    /// Sends it the signal of this name.
    pub fn signal(&self, name: &str) {
        let id = self.process.id().to_string();
        // The shell's own: a bare machine has no such program.
        let killed = Command::new("sh").args(["-c", "kill -s \"$0\" \"$1\"", name, &id]).status().expect("sh runs");
        assert!(killed.success());
    }

    /// SIGTERM, and waits for the end.
    pub fn stop(mut self) {
        self.signal("TERM");
        let status = self.process.wait().expect("an end");
        assert!(status.success(), "{status}");
    }

    /// SIGKILL.
    pub fn kill(mut self) {
        self.process.kill().expect("kill");
        self.process.wait().expect("an end");
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // It has ended already if the test went well.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs the program with these arguments to its end.
pub fn run(arguments: &[&str]) -> Output {
    Command::new(&*PROGRAM).env_clear().args(arguments).output().expect("the program runs")
}

/// What a program printed.
pub fn text(output: &[u8]) -> String {
    String::from_utf8_lossy(output).into_owned()
}

/// The wall clock, in milliseconds.
pub fn now_ms() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    now.as_millis() as i64
}

impl Client {
    /// A topic that exists.
    pub fn known(&mut self, name: &str) -> Topic {
        let found = self.describe(name);
        assert_eq!(found.error_code, code::NONE, "{name}");
        Topic { name: name.to_owned(), id: found.topic_id }
    }
}
