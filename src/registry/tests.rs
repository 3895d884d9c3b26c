//! Runs the request scripts in `scripts/`. Each request is followed by its expected response and records; `UPDATE=1`
//! regenerates them.
//!
//! In a body, text between backticks is quoted. `record KEY VALUE` is a record produced by another client. `compact`
//! keeps the last record of each key, drops tombstones, and loads what is left. After every script, the state loaded
//! from a compacted log must respond exactly as the live state does.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::record::RawRecord;
use crate::routes::respond_from_state;
use crate::scope::RegistrySettings;
use crate::state::RegistryState;
use crate::worker::SchemaWorker;
use ottla_schemas::WorkBudget;

struct RegistryStage {
    state: RegistryState,
    log: Vec<(i64, RawRecord)>,
    worker: SchemaWorker,
}

impl RegistryStage {
    fn new() -> RegistryStage {
        let level = "BACKWARD".into();
        let bytes_max = 20_000;
        let settings = RegistrySettings {
            level,
            mode_mutability: true,
            versions_max: 100,
            bytes_max,
            memory_bytes_max: usize::MAX,
            allowances: Default::default(),
        };
        let worker = SchemaWorker::new(&Arc::default(), WorkBudget::STEPS_DEFAULT);
        RegistryStage { state: RegistryState::new(settings.into()), log: Vec::new(), worker }
    }

    /// What a line leads to.
    fn play(&mut self, line: &str) -> Vec<String> {
        let quoted = |(index, part): (usize, &str)| match index % 2 {
            0 => part.to_owned(),
            _ => serde_json::json!(part).to_string(),
        };
        let line: String = line.split('`').enumerate().map(quoted).collect();
        let mut words = line.splitn(3, ' ');
        let mut word = || words.next().unwrap_or_default();
        match (word(), word(), word()) {
            ("compact", ..) => self.compact(),
            ("record", key, value) => {
                let value = (value != "tombstone").then(|| value.to_owned().into());
                return self.append(RawRecord { key: key.to_owned().into(), value }).err().into_iter().collect();
            }
            request => return self.request(request),
        }
        Vec::new()
    }

    fn request(&mut self, request: (&str, &str, &str)) -> Vec<String> {
        let decision = match respond_from_state(&self.state, &mut self.worker, request) {
            Ok(decision) => decision,
            Err(refused) => return vec![format!("{} {}", refused.code, refused.message)],
        };
        let response = Some(String::from_utf8(decision.response).unwrap()).filter(|response| !response.is_empty());
        let mut lines = vec![response.unwrap_or("204".into())];
        for record in decision.records {
            let value = record.value.as_deref().map_or("tombstone".into(), String::from_utf8_lossy);
            lines.push(format!("+ {} {value}", String::from_utf8_lossy(&record.key)));
            self.append(record).unwrap();
        }
        lines
    }

    fn append(&mut self, record: RawRecord) -> Result<(), String> {
        self.log.push((self.state.end, record.clone()));
        self.state.replay(&record, self.state.end, 0)
    }

    fn compact(&mut self) {
        let last: BTreeMap<_, _> = self.log.iter().map(|(offset, record)| (record.key.clone(), *offset)).collect();
        self.log.retain(|(offset, record)| last[&record.key] == *offset && record.value.is_some());
        let mut loaded = RegistryState::new(self.state.settings.clone());
        self.log.iter().for_each(|(offset, record)| drop(loaded.replay(record, *offset, 0)));
        loaded.end = self.state.end;
        self.state = loaded;
    }

    fn summary(&mut self) -> Vec<String> {
        let paths = ["/schemas?deleted=true&subjectPrefix=:*:", "/contexts", "/config", "/mode"];
        let RegistryState { subject_count, bytes, .. } = self.state;
        let counts = format!("{subject_count} subjects, {bytes} bytes, ids up to {}", self.state.max_id(""));
        paths.iter().flat_map(|path| self.request(("GET", path, ""))).chain([counts]).collect()
    }
}

fn run(name: &str) {
    let path = format!("{}/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let script = std::fs::read_to_string(&path).unwrap();
    let mut stage = RegistryStage::new();
    let mut played = String::new();
    for line in script.lines().filter(|line| !line.starts_with(' ')) {
        played += &format!("{line}\n");
        if !line.is_empty() && !line.starts_with('#') {
            played.extend(stage.play(line).iter().map(|told| format!("    {told}\n")));
        }
    }
    let live = stage.summary();
    stage.compact();
    assert_eq!(stage.summary(), live, "{name}: a compacted log gives another state");
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(path, played).unwrap();
    }
    let differs = played.lines().zip(script.lines()).find(|(played, written)| played != written);
    assert!(played == script, "{name}: {differs:#?}");
}

macro_rules! scripts {
    ($($name:ident)*) => { $(#[test] fn $name() { run(stringify!($name)) })* };
}

scripts!(registering deleting references contexts modes annotations other_registries);

#[test]
fn a_full_registry_takes_no_more_and_serves_what_it_has() {
    let mut stage = RegistryStage::new();
    let mut register = |subject: usize, doc: &str| {
        stage
            .play(&format!(r#"POST /subjects/s{subject}/versions {{"schema":`{{"type":"int","note":"{doc}"}}`}}"#))
            .remove(0)
    };
    assert!(register(0, &"x".repeat(20_000)).contains("ottla.registry.bytes.max"));
    assert!((0..100).all(|subject| register(subject, "").contains(r#""id":1"#)));
    assert!(register(100, "").contains("ottla.registry.versions.max"));
    assert!(register(99, "").contains(r#""id":1"#));
}
