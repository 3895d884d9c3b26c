//! A test harness that runs scripts against a state machine. It applies decisions as the runtime does, but without
//! tasks or disks.
//!
//! A script is a list of lines. Each is a request or an advance of time, and the resulting records and responses are
//! indented beneath it, in order. `UPDATE=1` rewrites this expected output. After every line, a new shard is loaded
//! from the records so far and compared with the live one: replay ≡ live.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::script_lines::{ScriptLine, duration};
use super::shard::{Decision, DecisionContext, RequestId, Shard, TimerChange};
use ottla_base::error::ErrorCode;
use ottla_base::ids::{Offset, ProducerId, WallMillis};
use ottla_config::{Config, Sources};
use ottla_image::ClusterImage;

/// A state machine that can be tested with scripts.
pub trait Scripted: Shard<Record: PartialEq> {
    /// The directory of the state machine, which has its scripts in `scripts/`.
    const FOLDER: &'static str;
    /// False if old record versions lack fields, so that a record may not survive an encode/decode round trip.
    const IS_ROUND_TRIP_LOSSLESS: bool = true;

    /// Prepares the stage for the first line.
    fn set_up(stage: &mut Stage<Self>);

    /// Runs a command that is specific to this state machine and is not a request. Returns false for all other lines.
    fn play(stage: &mut Stage<Self>, words: &ScriptLine<'_>) -> bool;

    fn request(words: &ScriptLine<'_>) -> Self::Request;

    fn show_record(record: &Self::Record) -> String;

    /// Formats the response to a request whose line began with `verb`.
    fn show_response(id: RequestId, verb: &str, answer: Result<Self::Answer, ErrorCode>) -> String;

    /// Compares the hard state with that of a shard that was loaded from the same records.
    fn assert_same(&self, replayed: &Self);
}

/// The entry at one offset of the journal.
enum ScriptJournalEntry<R> {
    Record(R, Option<ProducerId>),
    Marker { producer: ProducerId, committed: bool },
}

/// A shard, its journal, and the time.
pub struct Stage<S: Scripted> {
    pub shard: S,
    pub image: ClusterImage,
    /// Settings of the broker that differ from the defaults.
    settings: BTreeMap<String, String>,
    config: Config,
    now: WallMillis,
    timers: BTreeMap<S::Timer, WallMillis>,
    journal: Vec<ScriptJournalEntry<S::Record>>,
    last_id: RequestId,
    /// The verbs of requests that have no response yet.
    pending: BTreeMap<RequestId, String>,
    said: Vec<String>,
}

impl<S: Scripted> Stage<S> {
    fn new() -> Stage<S> {
        let mut stage = Stage {
            shard: S::default(),
            image: ClusterImage::default(),
            settings: BTreeMap::new(),
            config: Config::load(Sources::default()).expect("the defaults are valid").config,
            now: 0,
            timers: BTreeMap::new(),
            journal: Vec::new(),
            last_id: 0,
            pending: BTreeMap::new(),
            said: Vec::new(),
        };
        S::set_up(&mut stage);
        stage.reload();
        stage
    }

    /// Changes a setting of the broker.
    pub fn configure(&mut self, name: &str, value: impl ToString) {
        self.settings.insert(name.to_owned(), value.to_string());
        let overrides = self.settings.clone().into_iter().collect();
        self.config = Config::load(Sources { overrides, ..Sources::default() }).expect("valid settings").config;
    }

    pub fn context(&self) -> DecisionContext<'_> {
        DecisionContext { now: self.now, image: &self.image, config: &self.config }
    }

    /// Reloads the shard from its records.
    pub fn reload(&mut self) {
        self.shard = self.replayed();
        self.shard.begin(self.now);
        self.pending.clear();
        self.timers.clear();
        self.change_timers(self.shard.loaded(&self.context()));
    }

    /// Appends a transaction marker.
    pub fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        self.enter(ScriptJournalEntry::Marker { producer, committed });
    }

    /// Applies a decision as the runtime does.
    pub fn apply(&mut self, decision: Decision<S>) {
        let transaction = decision.transaction.map(|open| open.producer.id);
        for record in decision.records {
            self.said.push(S::show_record(&record));
            let (key, value) = S::encode(&record);
            let read = S::decode(key, value).expect("what is written is read back").expect("a known type");
            assert!(read == record || !S::IS_ROUND_TRIP_LOSSLESS, "what is written is read back");
            self.enter(ScriptJournalEntry::Record(record, transaction));
        }
        if let Some(next) = decision.next {
            self.shard.adopt(next);
        }
        for (id, response) in decision.answers {
            let verb = self.pending.remove(&id).expect("a request is answered once");
            self.said.push(S::show_response(id, &verb, response));
        }
        self.change_timers(decision.timers);
    }

    /// Runs one line, and returns its output.
    fn play(&mut self, line: &str) -> Vec<String> {
        let words = ScriptLine::of(line);
        match words.verb {
            "" => {}
            comment if comment.starts_with('#') => {}
            "tick" => self.tick(duration(words.at(0))),
            "reload" => self.reload(),
            _ if S::play(self, &words) => {}
            verb => {
                self.last_id += 1;
                self.pending.insert(self.last_id, verb.to_owned());
                let decision = self.shard.decide(&self.context(), S::request(&words), self.last_id);
                self.apply(decision);
            }
        }
        self.shard.assert_same(&self.replayed());
        std::mem::take(&mut self.said)
    }

    fn tick(&mut self, millis: i64) {
        let until = self.now + millis;
        loop {
            let due = self.timers.iter().filter(|(_, at)| **at <= until).min_by_key(|(timer, at)| (**at, *timer));
            let Some((timer, at)) = due.map(|(timer, at)| (timer.clone(), *at)) else { break };
            self.timers.remove(&timer);
            self.now = self.now.max(at);
            let decision = self.shard.expire(&self.context(), &timer);
            self.apply(decision);
        }
        self.now = until;
    }

    fn replayed(&self) -> S {
        let mut shard = S::default();
        for (offset, entered) in (0..).zip(&self.journal) {
            replay(&mut shard, offset, entered);
        }
        shard
    }

    fn enter(&mut self, entered: ScriptJournalEntry<S::Record>) {
        replay(&mut self.shard, self.journal.len() as Offset, &entered);
        self.journal.push(entered);
    }

    fn change_timers(&mut self, changes: Vec<TimerChange<S::Timer>>) {
        for change in changes {
            match change {
                TimerChange::Set(timer, at) => self.timers.insert(timer, at),
                TimerChange::Cancel(timer) => self.timers.remove(&timer),
            };
        }
    }
}

fn replay<S: Shard>(shard: &mut S, offset: Offset, entered: &ScriptJournalEntry<S::Record>) {
    match entered {
        ScriptJournalEntry::Record(record, transaction) => shard.replay(offset, record.clone(), *transaction),
        ScriptJournalEntry::Marker { producer, committed } => shard.end_transaction(offset, *producer, *committed),
    }
}

/// Runs a script, and compares the output of each line with the expected output beneath it.
pub fn check_script<S: Scripted>(name: &str) {
    let path = format!("{}/{}/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"), S::FOLDER);
    let script = std::fs::read_to_string(&path).expect("a script");
    let mut stage = Stage::<S>::new();
    let mut actual = String::new();
    for line in script.lines().filter(|line| !line.starts_with("  ")) {
        let _ = writeln!(actual, "{line}");
        for said in stage.play(line) {
            let _ = writeln!(actual, "  {said}");
        }
    }
    if actual == script {
        return;
    }
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(path, actual).expect("a script can be rewritten");
    }
    let lines = actual.lines().zip(script.lines()).enumerate().find(|(_, (actual, expected))| actual != expected);
    let differs = lines.map_or_else(
        || "one goes on where the other ends".to_owned(),
        |(index, (actual, expected))| format!("line {}: got `{actual}`, expected `{expected}`", index + 1),
    );
    panic!("script {name}: {differs}\n\n{actual}");
}

/// Defines one test for each script of a state machine. The tests get their own module, because script names may
/// collide with function names.
macro_rules! scripts {
    ($shard:ident: $($name:ident)*) => {
        mod scripts {
            $(#[test]
            fn $name() {
                $crate::stage::check_script::<super::$shard>(stringify!($name));
            })*
        }
    };
}

pub(super) use scripts;
