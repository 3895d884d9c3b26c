//! When a connection lets several requests gather in its socket before it reads them.
//!
//! A producer that streams large requests costs wake-ups and a sync for every one or two of them. If four are read at
//! once, they share these. The price is latency, and less overlap of network and disk, so a connection does it only
//! while the processors are saturated. A wait runs out if the client sends slowly, keeps fewer requests in flight, or
//! flushes. If that happens often, the connection pauses, for longer each time.
//!
//! Invariant: a client that sends only small requests, or only one at a time, is never kept waiting. One that has
//! streamed and goes on with one at a time loses [`UNPIPELINED_MAX`] waits at most. Pure.

use std::ops::RangeInclusive;

/// Requests that are read at once: one less than Java's producer keeps in flight.
const REQUESTS: usize = 4;
/// Usual sizes of requests that are coalesced. A larger one is worth its own wake-ups.
const REQUEST_BYTES: RangeInclusive<usize> = 32 << 10..=256 << 10;
/// After so many requests that each came alone, the next one is not waited for.
const UNPIPELINED_MAX: u32 = 2;
/// Pipelined requests before an attempt.
const PAUSE_REQUESTS: RangeInclusive<u32> = 16..=16_384;
/// Each wait that succeeds earns one credit. An attempt begins with the first of these, and ends when it cannot pay the
/// second for a wait that has run out. With the third, earlier failures are forgotten.
const CREDIT_FIRST: u32 = 4;
const CREDIT_TIMED_OUT: u32 = 4;
const CREDIT_MAX: u32 = 64;

/// What a connection knows of its client.
pub(super) struct Coalescing {
    /// The size of requests, smoothed.
    request_bytes: usize,
    /// The last requests, in a row, that came when all earlier ones had their responses.
    unpipelined: u32,
    credit: u32,
    /// Pipelined requests that are still to be read at once, and how many the next failure costs.
    paused: u32,
    next_pause: u32,
}

impl Coalescing {
    pub(super) fn new() -> Coalescing {
        let pause = *PAUSE_REQUESTS.start();
        Coalescing { request_bytes: 0, unpipelined: 0, credit: CREDIT_FIRST, paused: pause, next_pause: pause }
    }

    /// Notes a request. It is pipelined if an earlier one has no response yet.
    pub(super) fn note_request(&mut self, bytes: usize, is_pipelined: bool) {
        self.request_bytes = self.request_bytes - self.request_bytes / 4 + bytes / 4;
        self.unpipelined = if is_pipelined { 0 } else { self.unpipelined.saturating_add(1) };
        if is_pipelined && REQUEST_BYTES.contains(&self.request_bytes) {
            self.paused = self.paused.saturating_sub(1);
        }
    }

    /// How many bytes are worth a wait if the socket is empty.
    pub(super) fn wanted_bytes(&self) -> Option<usize> {
        let waits =
            self.paused == 0 && self.unpipelined < UNPIPELINED_MAX && REQUEST_BYTES.contains(&self.request_bytes);
        // Requests differ a little.
        waits.then(|| REQUESTS * self.request_bytes - self.request_bytes / 8)
    }

    /// The bytes have come in time.
    pub(super) fn note_arrived(&mut self) {
        self.credit = (self.credit + 1).min(CREDIT_MAX);
        if self.credit == CREDIT_MAX {
            self.next_pause = *PAUSE_REQUESTS.start();
        }
    }

    /// The bytes have not come.
    pub(super) fn note_timed_out(&mut self) {
        self.credit = self.credit.checked_sub(CREDIT_TIMED_OUT).unwrap_or_else(|| {
            self.paused = self.next_pause;
            self.next_pause = (self.next_pause * 2).min(*PAUSE_REQUESTS.end());
            CREDIT_FIRST
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits that succeed, and that run out, for a client that sends so many requests and then awaits their responses.
    fn waits(coalescing: &mut Coalescing, bytes: usize, requests: usize, flushes: usize) -> (usize, usize) {
        let (mut arrived, mut timed_out) = (0, 0);
        for _ in 0..flushes {
            let mut sent = 0;
            while sent < requests {
                let read = match coalescing.wanted_bytes().map(|wanted| wanted.div_ceil(bytes)) {
                    Some(wanted) if sent + wanted <= requests => {
                        arrived += 1;
                        coalescing.note_arrived();
                        wanted
                    }
                    Some(_) => {
                        timed_out += 1;
                        coalescing.note_timed_out();
                        requests - sent
                    }
                    None => 1,
                };
                (sent..sent + read).for_each(|number| coalescing.note_request(bytes, number > 0));
                sent += read;
            }
        }
        (arrived, timed_out)
    }

    #[test]
    fn only_pipelined_requests_of_a_middle_size_are_waited_for() {
        for (bytes, requests) in [(1000, 100), (17_000, 100), (1 << 20, 100), (100_000, 1)] {
            assert_eq!(waits(&mut Coalescing::new(), bytes, requests, 1000), (0, 0), "{requests} of {bytes} bytes");
        }
        assert!(waits(&mut Coalescing::new(), 100_000, 1000, 1).0 > 240);
    }

    #[test]
    fn a_producer_that_stops_streaming_is_soon_read_at_once() {
        let mut coalescing = Coalescing::new();
        assert!(waits(&mut coalescing, 100_000, 1001, 1).0 > 240);
        assert_eq!(waits(&mut coalescing, 100_000, 1, 1000), (0, 2));
        assert!(waits(&mut coalescing, 100_000, 1000, 1).0 > 240);
    }

    #[test]
    fn a_producer_that_flushes_often_seldom_loses_a_wait_and_may_stream_later() {
        for requests in [2, 3, 5, 7, 10, 15] {
            let mut coalescing = Coalescing::new();
            let (_, timed_out) = waits(&mut coalescing, 100_000, requests, 20_000);
            assert!((1..200).contains(&timed_out), "{timed_out} with {requests} requests in a flush");
            assert!(waits(&mut coalescing, 100_000, 20_000, 1).0 > 900);
            assert_eq!(coalescing.next_pause, *PAUSE_REQUESTS.start());
        }
    }
}
