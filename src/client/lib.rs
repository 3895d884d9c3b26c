//! Ottla's Kafka client.
