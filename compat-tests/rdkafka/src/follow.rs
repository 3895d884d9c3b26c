//! The consumer of compat-tests/storage/gaps.

use std::time::Duration;

use crate::Checked;
use crate::client::Consumer;

/// Prints the offsets that it gets from each `topic:offset` on, until the process is killed.
pub fn follow(positions: &str) -> Checked {
    let mut consumers = Vec::new();
    for position in positions.split(' ') {
        let (topic, offset) = position.split_once(':').ok_or("expected topic:offset")?;
        let consumer = Consumer::alone()?;
        consumer.assign(topic, &[(0, offset.parse()?)])?;
        consumers.push((topic, consumer));
    }
    loop {
        for (topic, consumer) in &consumers {
            for received in consumer.poll(Duration::from_millis(5))? {
                println!("{topic} {}", received.offset);
            }
        }
    }
}
