//! Compares the APIs and versions of a broker with those of Kafka 4.4. Pure.

use std::collections::BTreeMap;
use std::fmt;

use super::{AdvertisedVersions, BrokerFeatures};
use ottla_wire::schema::{self, Direction};

/// APIs that Kafka serves on controller listeners only.
const CONTROLLER_ONLY: [i16; 12] = [52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82];
/// The newest API versions that Kafka 4.4 defines but does not advertise, because they are unstable.
const UNSTABLE: [(i16, i16); 1] = [(22, 6)];

/// APIs that Kafka advertises only while client metrics are collected (KIP-714).
const OPTIONAL: [i16; 2] = [71, 72];

const PRODUCE: i16 = 0;

/// How the broker's support for an API compares with Kafka 4.4's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    Same,
    /// Supported in fewer or different versions.
    Differs,
    Missing,
    /// Kafka 4.4 does not have this API, or serves it only on controller listeners.
    Extra,
}

/// The versions of one API that the probed broker and Kafka 4.4 each support.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApiComparison {
    pub key: i16,
    pub name: &'static str,
    pub served: Option<(i16, i16)>,
    pub kafka: Option<(i16, i16)>,
    pub comparison: Comparison,
}

/// One behaviour that was probed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Check {
    pub name: String,
    /// The observation; the error says what differs from Kafka.
    pub outcome: Result<String, String>,
}

/// The results of all probes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeReport {
    pub address: String,
    /// Properties of the cluster, as (name, value) pairs.
    pub cluster: Vec<(String, String)>,
    pub features: BrokerFeatures,
    pub apis: Vec<ApiComparison>,
    pub checks: Vec<Check>,
}

impl ProbeReport {
    /// True if every API of Kafka 4.4 is served in all its versions and every behaviour was as expected.
    pub fn is_kafka_compatible(&self) -> bool {
        let apis = self.apis.iter().all(|api| matches!(api.comparison, Comparison::Same | Comparison::Extra));
        apis && self.checks.iter().all(|check| check.outcome.is_ok())
    }
}

/// Compares every API that the probed broker or Kafka 4.4 supports.
pub(super) fn compare(served: &AdvertisedVersions) -> Vec<ApiComparison> {
    let mut kafka: BTreeMap<i16, (&'static str, i16, i16)> = BTreeMap::new();
    for message in schema::messages().filter(|message| message.direction == Direction::Request) {
        let first = (message.name, message.version_min, message.version_max);
        let entry = kafka.entry(message.api_key).or_insert(first);
        entry.1 = entry.1.min(message.version_min);
        entry.2 = entry.2.max(message.version_max);
    }
    for (key, unstable) in UNSTABLE {
        kafka.entry(key).and_modify(|entry| entry.2 = entry.2.min(unstable - 1));
    }
    // Kafka advertises Produce from version 0 for old librdkafka releases, but still rejects those versions
    // (KAFKA-18659).
    kafka.entry(PRODUCE).and_modify(|entry| entry.1 = 0);
    let keys = kafka.keys().filter(|key| !CONTROLLER_ONLY.contains(*key)).chain(served.keys());
    let keys: std::collections::BTreeSet<i16> = keys.copied().collect();
    let api = |key: i16| {
        let known = kafka.get(&key);
        let theirs = known.filter(|_| !CONTROLLER_ONLY.contains(&key)).map(|(_, min, max)| (*min, *max));
        let ours = served.get(&key).copied();
        let comparison = match (ours, theirs) {
            (_, None) => Comparison::Extra,
            (None, Some(_)) if OPTIONAL.contains(&key) => Comparison::Same,
            (None, Some(_)) => Comparison::Missing,
            (Some(ours), Some(theirs)) if ours == theirs => Comparison::Same,
            _ => Comparison::Differs,
        };
        ApiComparison { key, name: known.map_or("?", |known| known.0), served: ours, kafka: theirs, comparison }
    };
    keys.into_iter().map(api).collect()
}

fn range(versions: Option<(i16, i16)>) -> String {
    versions.map_or("-".to_owned(), |(min, max)| format!("{min}-{max}"))
}

impl fmt::Display for ProbeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.address)?;
        for (name, value) in &self.cluster {
            writeln!(f, "  {name:<12} {value}")?;
        }
        writeln!(f, "\nFeatures                               supported  finalized")?;
        for (name, (min, max, level)) in &self.features {
            let level = level.map_or("-".to_owned(), |level| level.to_string());
            writeln!(f, "  {name:<36} {:<10} {level}", format!("{min}-{max}"))?;
        }
        writeln!(f, "\nAPIs                                   broker     Kafka 4.4")?;
        for api in &self.apis {
            let standing = match api.comparison {
                Comparison::Same => "",
                Comparison::Differs => "  differs",
                Comparison::Missing => "  missing",
                Comparison::Extra => "  extra",
            };
            let served = range(api.served);
            let kafka = range(api.kafka);
            writeln!(f, "  {:>3} {:<32} {served:<10} {kafka:<9}{standing}", api.key, api.name)?;
        }
        writeln!(f, "\nBehaviours")?;
        for check in &self.checks {
            match &check.outcome {
                Ok(found) => writeln!(f, "  ok      {}: {found}", check.name)?,
                Err(found) => writeln!(f, "  differs {}: {found}", check.name)?,
            }
        }
        let count = |standing| self.apis.iter().filter(|api| api.comparison == standing).count();
        let failed = self.checks.iter().filter(|check| check.outcome.is_err()).count();
        writeln!(
            f,
            "\nAPIs compared with Kafka 4.4: {} identical, {} with different versions, {} missing, {} extra. Checks \
             failed: {} of {}",
            count(Comparison::Same),
            count(Comparison::Differs),
            count(Comparison::Missing),
            count(Comparison::Extra),
            failed,
            self.checks.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_comparison() {
        let served = AdvertisedVersions::from([(0, (0, 13)), (1, (4, 17)), (52, (0, 1)), (9999, (0, 0))]);
        let apis = compare(&served);
        let standing = |key| apis.iter().find(|api| api.key == key).map(|api| api.comparison);
        assert_eq!(standing(0), Some(Comparison::Same));
        assert_eq!(standing(1), Some(Comparison::Differs));
        assert_eq!(standing(3), Some(Comparison::Missing));
        assert_eq!((standing(52), standing(9999)), (Some(Comparison::Extra), Some(Comparison::Extra)));
        assert_eq!(standing(53), None);
    }

    #[test]
    fn kafka_is_as_its_own_classes_have_it() {
        let mut expected = Vec::new();
        for line in include_str!("../../testing/kafka.txt").lines().filter(|line| line.starts_with("api\t")) {
            let cells: Vec<&str> = line.split('\t').collect();
            if cells[4].contains("broker") && cells[2] != "Produce" {
                expected.push((cells[1].parse::<i16>().unwrap(), cells[3].to_owned()));
            }
        }
        let apis = compare(&AdvertisedVersions::new()).into_iter().filter(|api| api.key != PRODUCE);
        assert_eq!(apis.map(|api| (api.key, range(api.kafka))).collect::<Vec<_>>(), expected);
    }
}
