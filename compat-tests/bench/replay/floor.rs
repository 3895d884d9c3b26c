//! The lower bound of a synced acknowledgement: a loop that appends records to a file and syncs it, without a network.
//!
//! Records become due at a fixed rate. All that are due share one write and one sync, as in a broker. A latency is the
//! time from the moment when its record was due to the end of the sync.

use std::fs::{self, File};
use std::io::Write;
use std::thread;
use std::time::{Duration, Instant};

use super::{Options, Outcome, said, together};

pub fn floor(options: &Options) -> Outcome<String> {
    let path = options.text("file", None)?;
    let record = options.number("record", Some(1024))?.max(1);
    let records = (options.number("bytes", None)? / record) as usize;
    let gap = Duration::from_secs_f64(record as f64 / options.number("rate", None)?.max(1) as f64);
    let run = together(1, |_| {
        let mut file = File::create_new(&path).map_err(said(&path))?;
        Ok(move |start: Instant| {
            let due_at = |number: usize| start + gap * number as u32;
            let mut latencies = Vec::with_capacity(records);
            let mut bytes = Vec::new();
            while latencies.len() < records {
                let first = latencies.len();
                thread::sleep(due_at(first).saturating_duration_since(Instant::now()));
                let now = Instant::now();
                let due = (first..records).take_while(|number| due_at(*number) <= now).count();
                bytes.resize(due * record as usize, b'x');
                file.write_all(&bytes).and_then(|()| file.sync_data()).map_err(said("write"))?;
                let synced = Instant::now();
                latencies.extend((first..first + due).map(|number| (synced - due_at(number)).as_micros() as u32));
            }
            Ok(latencies)
        })
    })?;
    fs::remove_file(&path).map_err(said(&path))?;
    Ok(run.report(records as u64 * record))
}
