//! The name under which a recovered cluster adopts a tiered topic, if a different topic has its original name. Pure.

use ottla_base::ids::TopicId;

/// The length to which an original name is truncated, so that the suffix fits.
const STEM_LENGTH_MAX: usize = 200;

/// Returns `ORIGINAL.recovered-ID`. If `is_taken` rejects that name, it gets a number.
pub fn recovered_name(original: &str, id: TopicId, is_taken: impl Fn(&str) -> bool) -> String {
    let prefix = prefix(original);
    let mut name = format!("{prefix}-{id}");
    let mut number = 1u32;
    while is_taken(&name) {
        number += 1;
        name = format!("{prefix}{number}-{id}");
    }
    name
}

/// True if [`recovered_name`] may have returned `name` for the topic `id`.
pub fn is_recovered_name(name: &str, original: &str, id: TopicId) -> bool {
    name.starts_with(&prefix(original)) && name.ends_with(&id.to_string())
}

fn prefix(original: &str) -> String {
    format!("{original:.STEM_LENGTH_MAX$}.recovered")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::{KafkaUuid, TOPIC_NAME_LENGTH_MAX, check_topic_name};

    #[test]
    fn recovered_names_are_valid_unused_and_recognized() {
        let id = KafkaUuid(7);
        assert_eq!(recovered_name("t", id, |_| false), format!("t.recovered-{id}"));
        for original in ["t", &"a".repeat(TOPIC_NAME_LENGTH_MAX)] {
            let first = recovered_name(original, id, |_| false);
            let second = recovered_name(original, id, |name| name == first);
            assert_ne!(first, second);
            for name in [first, second] {
                assert_eq!(check_topic_name(&name), Ok(()));
                assert!(is_recovered_name(&name, original, id));
                assert!(!is_recovered_name(&name, original, KafkaUuid(8)));
                assert!(!is_recovered_name(&name, "other", id));
            }
        }
    }
}
