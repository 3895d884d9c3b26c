//! The latency of single records: until a producer has its acknowledgement, or until a consumer has the record.
//!
//! Every request has one record for partition 0. A latency begins when the request is sent.

use std::io::Write;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use super::{
    Cursor, Fields, Options, Outcome, Peer, check_produced, ends, frame, line, put_cursors, put_text, said,
    take_fetched, together, until_led,
};

/// Requests without an answer, far more than a broker that keeps up leaves open.
const IN_FLIGHT_MAX: usize = 1024;

/// One request at a time; with `--per-second`, requests at that mean rate whether or not the others are answered.
pub fn single(options: &Options) -> Outcome<String> {
    let broker = options.text("broker", None)?;
    let length = Duration::from_secs(options.number("seconds", None)?);
    let per_second = options.number("per-second", Some(0))?;
    until_led(&broker, &options.text("topic", None)?, 1)?;
    let run = together(1, |_| {
        let peer = Peer::connect(&broker)?;
        let request = line(options, 0)?.frames.remove(0);
        Ok(move |start: Instant| match per_second {
            0 => in_turn(peer, request, start + length),
            _ => overlapping(peer, request, start + length, Duration::from_secs(1) / per_second as u32),
        })
    })?;
    Ok(run.report(0))
}

/// As `single` with one request at a time, until a consumer has the record. Its fetch session has `--idle` topics, too.
pub fn watch(options: &Options) -> Outcome<String> {
    let broker = options.text("broker", None)?;
    let topic = options.text("topic", None)?;
    let length = Duration::from_secs(options.number("seconds", None)?);
    let mut assigned = Vec::new();
    let mut consumer = Peer::connect(&broker)?;
    for entry in format!("{topic}:1,{}", options.text("idle", None)?).split(',') {
        let (name, count) = entry.split_once(':').ok_or("--idle is TOPIC:PARTITIONS,...")?;
        let count = count.parse().map_err(|_| format!("--idle {entry}: not a number"))?;
        until_led(&broker, name, count)?;
        assigned.push((name.to_owned(), ends(&mut consumer, name, count)?));
    }
    let mut fields = Fields(consumer.ask(1, 11, &session_fetch(0, 0, &assigned))?);
    fields.take(4)?;
    let code = fields.number(2)?;
    let session = fields.number(4)? as i32;
    if code != 0 || session == 0 {
        return Err(format!("the broker opened no fetch session: error {code}"));
    }
    assigned.truncate(1);
    let mut prepared = Some((consumer, assigned));
    let run = together(1, |_| {
        let (mut consumer, mut busy) = prepared.take().ok_or("one consumer")?;
        let mut producer = Peer::connect(&broker)?;
        let mut request = line(options, 0)?.frames.remove(0);
        Ok(move |start: Instant| {
            let mut latencies = Vec::new();
            while start.elapsed() < length {
                let epoch = latencies.len() as i32 + 1;
                consumer.send(&mut frame(1, 11, &session_fetch(session, epoch, &busy)), 0)?;
                let sent = Instant::now();
                producer.send(&mut request, 0)?;
                if take_fetched(consumer.receive(0)?, &mut busy[0].1)? == 0 {
                    return Err("a fetch was answered without the record".into());
                }
                latencies.push(sent.elapsed().as_micros() as u32);
                check_produced(producer.receive(0)?)?;
            }
            Ok(latencies)
        })
    })?;
    Ok(run.report(0))
}

fn in_turn(mut peer: Peer, mut request: Vec<u8>, end: Instant) -> Outcome<Vec<u32>> {
    let mut latencies = Vec::new();
    while Instant::now() < end {
        let sent = Instant::now();
        peer.send(&mut request, 0)?;
        check_produced(peer.receive(0)?)?;
        latencies.push(sent.elapsed().as_micros() as u32);
    }
    Ok(latencies)
}

fn overlapping(mut peer: Peer, request: Vec<u8>, end: Instant, mean_gap: Duration) -> Outcome<Vec<u32>> {
    let mut stream = peer.stream.try_clone().map_err(said("socket"))?;
    let (times, sent) = mpsc::sync_channel(IN_FLIGHT_MAX);
    let sender = thread::spawn(move || {
        let mut due = Instant::now();
        let mut noise = 1u64;
        while due < end {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            times.send(Instant::now()).map_err(|_| "the answers are not read")?;
            stream.write_all(&request).map_err(said("send"))?;
            // Even gaps would fall in step with syncs that all take the same time.
            noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            due += mean_gap.mul_f64((noise >> 54) as f64 / 512.0);
        }
        Outcome::Ok(())
    });
    let mut latencies = Vec::new();
    for at in sent {
        check_produced(peer.receive(0)?)?;
        latencies.push(at.elapsed().as_micros() as u32);
    }
    sender.join().map_err(|_| "the sender panicked")??;
    Ok(latencies)
}

/// A fetch that names these partitions. Epoch 0 opens a session and does not wait.
fn session_fetch(session: i32, epoch: i32, topics: &[(String, Vec<Cursor>)]) -> Vec<u8> {
    let mut body = Vec::new();
    for number in [-1, if epoch == 0 { 0i32 } else { 10_000 }, 1, 50 << 20] {
        body.extend(number.to_be_bytes());
    }
    body.push(0);
    for number in [session, epoch, topics.len() as i32] {
        body.extend(number.to_be_bytes());
    }
    for (topic, cursors) in topics {
        put_cursors(&mut body, topic, cursors, 1 << 20);
    }
    body.extend(0i32.to_be_bytes());
    put_text(&mut body, "");
    body
}
