//! Keeps a redrive to another topic from storing encrypted records as plaintext.
//!
//! A topic counts as encrypted only if the client can see its `ottla.encrypt=true`, so a redrive on Kafka needs no
//! further permission.

use std::collections::BTreeMap;

use super::TOPICS_MAX;
use super::origin::NAME_BYTES_MAX;
use ottla_client::{ClientError, ConfigResource, KafkaClient, is_retriable};

/// Caches whether topics are encrypted, so that each is described only once per run.
#[derive(Default)]
pub struct EncryptedTopics(BTreeMap<String, bool>);

impl EncryptedTopics {
    /// Why a record that was stored in the topics `sources` must not go to `target`; `None` if it may.
    pub async fn objection(
        &mut self,
        client: &KafkaClient,
        sources: [&str; 2],
        target: &str,
    ) -> Result<Option<String>, ClientError> {
        for source in sources {
            if self.has(client, source).await? && !self.has(client, target).await? {
                return Ok(Some(format!(
                    "{source} is encrypted but {target} is not, or the settings of {target} cannot be read. Make sure \
                     that {target} has ottla.encrypt=true and that you have the DescribeConfigs permission on that \
                     topic"
                )));
            }
        }
        Ok(None)
    }

    async fn has(&mut self, client: &KafkaClient, topic: &str) -> Result<bool, ClientError> {
        if let Some(is_encrypted) = self.0.get(topic) {
            return Ok(*is_encrypted);
        } else if topic.is_empty() || topic.len() > NAME_BYTES_MAX {
            return Ok(false);
        }
        let settings = match client.describe_configs(&ConfigResource::Topic(topic.to_owned())).await {
            Err(error) if !is_retriable(error.code()) => None,
            described => described?,
        };
        let setting = settings.into_iter().flatten().map(|it| it.effective).find(|it| it.name == "ottla.encrypt");
        let is_encrypted = setting.and_then(|it| it.value).is_some_and(|value| value == "true");
        if self.0.len() < TOPICS_MAX {
            self.0.insert(topic.to_owned(), is_encrypted);
        }
        Ok(is_encrypted)
    }
}
