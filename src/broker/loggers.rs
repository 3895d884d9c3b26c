//! The loggers of this broker (resource BROKER_LOGGER, KIP-412): Kafka's logger names, their levels, and the resulting
//! log filter of the process.
//!
//! A logger without a level inherits that of its nearest ancestor by name, and ultimately of `root`. Levels last until
//! the process exits, as in Kafka. FATAL maps to the error level, which is the highest available.
//!
//! Invariant: `LOGGERS` is the only list of loggers; each row except `root` and `kafka` is one component of Ottla.

use std::collections::BTreeMap;
use std::fmt::Write;

use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use parking_lot::Mutex;

use crate::config_operation as operation;
use ottla_base::error::{ApiError, ErrorCode};

const ROOT: &str = "root";

/// Kafka's logger name for each component, and the public path of our modules. `cli/logging.rs` maps a path to its
/// crates.
const LOGGERS: &[(&str, &str)] = &[
    (ROOT, ""),
    ("kafka", "ottla"),
    ("kafka.authorizer.logger", "ottla::api::acl_authorizer"),
    ("kafka.coordinator.group", "ottla::coordinator"),
    ("kafka.log", "ottla::storage"),
    ("kafka.log.LogCleaner", "ottla::partitions::cleaner"),
    ("kafka.metrics", "ottla::http"),
    ("kafka.network", "ottla::network"),
    ("kafka.network.SocketServer", "ottla::network::connection"),
    ("kafka.request.logger", "ottla::api::dispatch"),
    ("kafka.server", "ottla::server"),
    ("kafka.server.ControllerServer", "ottla::metadata::controller"),
    ("kafka.server.KafkaApis", "ottla::api"),
    ("kafka.server.KafkaRequestHandler", "ottla::api::handlers"),
    ("kafka.server.ReplicaManager", "ottla::partitions"),
    ("org.apache.kafka.controller", "ottla::metadata"),
    ("org.apache.kafka.raft", "openraft"),
    ("state.change.logger", "ottla::partitions::reconciler"),
];

/// Kafka's levels with their names in our filter. OFF can appear in the filter, but cannot be set (`LogLevelConfig`).
const LEVELS: &[(&str, &str)] = &[
    ("DEBUG", "debug"),
    ("ERROR", "error"),
    ("FATAL", "error"),
    ("INFO", "info"),
    ("TRACE", "trace"),
    ("WARN", "warn"),
    (OFF, "off"),
];

const OFF: &str = "OFF";

type LogLevel = &'static str;

/// Applies a filter, which has the syntax of `OTTLA_LOG`.
pub type ApplyFilter = Box<dyn Fn(&str) + Send>;

/// The loggers with their levels.
#[derive(Default)]
pub struct Loggers(Mutex<LoggerState>);

#[derive(Default)]
struct LoggerState {
    /// The filter that the process was started with.
    base: String,
    /// The levels set since startup, with `None` where a level was unset.
    changed: BTreeMap<LogLevel, Option<LogLevel>>,
    apply: Option<ApplyFilter>,
}

impl Loggers {
    /// Connects the loggers with the log of the process, which was started with the filter `base`.
    pub fn attach(&self, base: &str, apply: ApplyFilter) {
        let mut state = self.0.lock();
        state.base = base.to_owned();
        state.apply = Some(apply);
    }

    /// Every logger with its level, in the order of names.
    pub fn levels(&self) -> Vec<(&'static str, &'static str)> {
        let state = self.0.lock();
        LOGGERS.iter().map(|(name, _)| (*name, state.level(name))).collect()
    }

    /// Sets and unsets levels, all or nothing. With `validate`, it only checks the changes. The errors are Kafka's
    /// (`RuntimeLoggerManager`).
    pub fn alter(&self, changes: &[AlterableConfig], validate: bool) -> Result<(), ApiError> {
        let checked: Vec<(&'static str, Option<LogLevel>)> = changes.iter().map(check).collect::<Result<_, _>>()?;
        if validate {
            return Ok(());
        }
        let mut state = self.0.lock();
        for (name, level) in checked {
            tracing::warn!(logger = name, level = level.unwrap_or("unset"), "log level changed");
            state.changed.insert(name, level);
        }
        if let Some(apply) = &state.apply {
            apply(&state.filter());
        }
        Ok(())
    }
}

fn check(change: &AlterableConfig) -> Result<(&'static str, Option<LogLevel>), ApiError> {
    let refuse = |code: ErrorCode, why: String| Err(ApiError::new(code, why));
    let verb = match change.config_operation {
        operation::SET | operation::DELETE => "",
        operation::APPEND => "APPEND",
        operation::SUBTRACT => "SUBTRACT",
        unknown => {
            let why = format!("Unknown operation type {unknown} is not allowed for the BROKER_LOGGER resource");
            return refuse(ErrorCode::InvalidRequest, why);
        }
    };
    if !verb.is_empty() {
        let why = format!("{verb} operation is not allowed for the BROKER_LOGGER resource");
        return refuse(ErrorCode::InvalidRequest, why);
    }
    let requested = change.name.as_str();
    let Some((name, _)) = LOGGERS.iter().find(|(name, _)| *name == requested) else {
        return refuse(ErrorCode::InvalidConfig, format!("Logger {requested} does not exist!"));
    };
    if change.config_operation == operation::DELETE {
        if *name == ROOT {
            let why = "Removing the log level of the root logger is not allowed".to_owned();
            return refuse(ErrorCode::InvalidRequest, why);
        }
        return Ok((name, None));
    }
    let wanted = change.value.as_deref().unwrap_or_default();
    let valid = LEVELS.iter().map(|(level, _)| *level).filter(|level| *level != OFF);
    match valid.clone().find(|level| *level == wanted) {
        Some(level) => Ok((name, Some(level))),
        None => {
            let words = valid.collect::<Vec<_>>().join(", ");
            let why = format!(
                "Cannot set the log level of {name} to {wanted} as it is not a supported log level. Valid log levels \
                 are {words}"
            );
            refuse(ErrorCode::InvalidConfig, why)
        }
    }
}

impl LoggerState {
    /// The effective level of a logger.
    fn level(&self, name: &str) -> LogLevel {
        let mut at = Some(name);
        while let Some(name) = at {
            if let Some((_, target)) = LOGGERS.iter().find(|(known, _)| *known == name) {
                let own = match self.changed.get(name) {
                    Some(level) => *level,
                    None => self.base_level(target),
                };
                if let Some(level) = own {
                    return level;
                }
            }
            at = match name.rsplit_once('.') {
                Some((parent, _)) => Some(parent),
                None => (name != ROOT).then_some(ROOT),
            };
        }
        // The default of `EnvFilter`.
        "ERROR"
    }

    /// The level that the process was started with for exactly this target.
    fn base_level(&self, target: &str) -> Option<LogLevel> {
        let mut found = self.base.split(',').rev().filter_map(|directive| {
            let (of, word) = directive.trim().rsplit_once('=').unwrap_or(("", directive.trim()));
            (of == target).then(|| LEVELS.iter().find(|(_, known)| known.eq_ignore_ascii_case(word)))?
        });
        found.next().map(|(level, _)| *level)
    }

    /// The startup filter, followed by the level of every logger, so that those levels take precedence.
    fn filter(&self) -> String {
        let mut filter = self.base.clone();
        for (name, target) in LOGGERS {
            let level = self.level(name);
            let word = LEVELS.iter().find(|(known, _)| *known == level).map_or("error", |(_, word)| word);
            // Writing to a string cannot fail.
            let _ = match *target {
                "" => write!(filter, ",{word}"),
                target => write!(filter, ",{target}={word}"),
            };
        }
        filter.trim_start_matches(',').to_owned()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::translate::text;

    fn change(name: &str, operation: i8, value: Option<&str>) -> AlterableConfig {
        AlterableConfig::default().with_name(text(name)).with_config_operation(operation).with_value(value.map(text))
    }

    fn started() -> (Loggers, Arc<Mutex<String>>) {
        let loggers = Loggers::default();
        let applied = Arc::new(Mutex::new(String::new()));
        let seen = Arc::clone(&applied);
        loggers.attach("info,openraft=warn", Box::new(move |filter| *seen.lock() = filter.to_owned()));
        (loggers, applied)
    }

    fn level(loggers: &Loggers, name: &str) -> &'static str {
        loggers.levels().into_iter().find(|(known, _)| *known == name).unwrap().1
    }

    #[test]
    fn levels_are_inherited_by_name() {
        let (loggers, applied) = started();
        assert_eq!((level(&loggers, "root"), level(&loggers, "kafka.server.KafkaApis")), ("INFO", "INFO"));
        assert_eq!(level(&loggers, "org.apache.kafka.raft"), "WARN", "as the process was started");
        assert_eq!(loggers.alter(&[change("kafka.server", operation::SET, Some("DEBUG"))], false), Ok(()));
        assert_eq!(level(&loggers, "kafka.server.KafkaApis"), "DEBUG");
        assert_eq!(level(&loggers, "kafka.network"), "INFO");
        assert!(applied.lock().contains("ottla::api=debug") && applied.lock().contains("ottla::network=info"));
        let both = [
            change("kafka.server", operation::DELETE, None),
            change("org.apache.kafka.raft", operation::DELETE, None),
            change("root", operation::SET, Some("FATAL")),
        ];
        assert_eq!(loggers.alter(&both, false), Ok(()));
        assert!(loggers.levels().iter().all(|(_, level)| *level == "FATAL"));
        let last = applied.lock().clone();
        assert!(last.starts_with("info,openraft=warn,error,ottla=error,"), "{last}");
    }

    #[test]
    fn what_is_refused_changes_nothing() {
        let (loggers, applied) = started();
        let check = |wrong: AlterableConfig, code: ErrorCode, why: &str| {
            let both = [change("kafka", operation::SET, Some("TRACE")), wrong];
            assert_eq!(loggers.alter(&both, false), Err(ApiError::new(code, why)));
        };
        check(
            change("no.such", operation::SET, Some("INFO")),
            ErrorCode::InvalidConfig,
            "Logger no.such does not exist!",
        );
        let words = "Cannot set the log level of root to OFF as it is not a supported log level. Valid log levels are \
                     DEBUG, ERROR, FATAL, INFO, TRACE, WARN";
        check(change("root", operation::SET, Some("OFF")), ErrorCode::InvalidConfig, words);
        let root = "Removing the log level of the root logger is not allowed";
        check(change("root", operation::DELETE, None), ErrorCode::InvalidRequest, root);
        let list = "APPEND operation is not allowed for the BROKER_LOGGER resource";
        check(change("kafka", operation::APPEND, Some("x")), ErrorCode::InvalidRequest, list);
        assert_eq!(loggers.alter(&[change("kafka", operation::SET, Some("TRACE"))], true), Ok(()), "only asked");
        assert_eq!((level(&loggers, "kafka"), applied.lock().is_empty()), ("INFO", true));
    }
}
