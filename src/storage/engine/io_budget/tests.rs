//! Tests of the I/O budget against a model of a volume that serves all operations in order.

use super::IoClass::*;
use super::*;
use ottla_base::env::Env;

const SLICE: u64 = 256 << 10;

/// The rates in MB/s that `classes` get in the second half of 20 s, and the mean latency of commits in ms. Producers
/// commit `write_mb` MB/s, once per millisecond. Each class has one operation under way.
fn share(disk_mb: f64, write_mb: u64, classes: &[IoClass]) -> (Vec<f64>, f64) {
    share_with_delay(disk_mb, write_mb, classes, Duration::ZERO)
}

/// From the second second on, every commit also takes `delay`, whatever the volume does.
fn share_with_delay(disk_mb: f64, write_mb: u64, classes: &[IoClass], delay: Duration) -> (Vec<f64>, f64) {
    let began = Env::real().now();
    let mut budget = IoBudget::new(began);
    let mut free_at = began;
    let mut serve = |now: Instant, bytes: u64| {
        free_at = free_at.max(now) + Duration::from_secs_f64(bytes as f64 / (disk_mb * MB));
        free_at + Duration::from_millis(1)
    };
    // When each class continues, and whether it has waited for its turn.
    let mut readers = vec![(began + Duration::from_secs(2), false); classes.len()];
    let mut bytes = vec![0; classes.len()];
    let mut latency = Duration::ZERO;
    for ms in 0..20_000 {
        let now = began + Duration::from_millis(ms);
        let counts = u32::from(ms >= 10_000);
        if write_mb > 0 {
            let taken = serve(now, write_mb * 1000) - now + delay * u32::from(ms >= 1000);
            budget.note_commit(now, write_mb * 1000, taken);
            latency += taken * counts;
        }
        for (index, (at, has_turn)) in readers.iter_mut().enumerate().filter(|(_, (at, _))| *at <= now) {
            *at = if *has_turn { serve(now, SLICE) } else { now + budget.reserve(now, classes[index], SLICE) };
            bytes[index] += SLICE * u64::from(counts) * u64::from(*has_turn);
            *has_turn = !*has_turn;
        }
    }
    (bytes.into_iter().map(|bytes| bytes as f64 / 10.0 / MB).collect(), latency.as_secs_f64() / 10.0)
}

#[test]
fn background_work_takes_what_producers_leave() {
    let (_, alone_ms) = share(125.0, 95, &[]);
    let (_, unscheduled_ms) = share(125.0, 95, &[Immediate; 3]);
    let (rates, scheduled_ms) = share(125.0, 95, &[Optional; 3]);
    assert!(unscheduled_ms > 5.0 * alone_ms && scheduled_ms < 2.0 * alone_ms, "{unscheduled_ms} {scheduled_ms}");
    assert!(rates.iter().sum::<f64>() > 10.0, "{rates:?}");
}

#[test]
fn consumers_come_first_and_no_class_starves() {
    let (rates, _) = share(125.0, 80, &[Consumer, Reclaim, Optional]);
    assert!(rates[0] > rates[1] && rates[1] > 8.0 && rates[1] > rates[2] && rates[2] > 0.8, "{rates:?}");
}

#[test]
fn consumers_never_wait() {
    for (disk_mb, write_mb) in [(125.0, 0), (125.0, 95), (3000.0, 95)] {
        assert_eq!(share(disk_mb, write_mb, &[Consumer; 4]).0, share(disk_mb, write_mb, &[Immediate; 4]).0);
    }
}

#[test]
fn a_delay_that_the_limit_cannot_remove_does_not_starve_background_work() {
    let delayed = |disk_mb, classes| share_with_delay(disk_mb, 5, classes, Duration::from_millis(4));
    assert!(delayed(3000.0, &[Reclaim]).0[0] > 0.9 * delayed(3000.0, &[Immediate]).0[0]);
    let alone_ms = delayed(125.0, &[]).1;
    let unscheduled_ms = delayed(125.0, &[Immediate; 16]).1;
    let (rates, scheduled_ms) = delayed(125.0, &[Reclaim; 16]);
    assert!(unscheduled_ms > 5.0 * alone_ms && scheduled_ms < 2.0 * alone_ms, "{unscheduled_ms} {scheduled_ms}");
    assert!(rates.iter().sum::<f64>() > 60.0, "{rates:?}");
}

/// A length in seconds, and the duration of each commit in ms, by its number.
type Phase = (u64, fn(u64) -> u64);

/// The accepted latency in ms after the `phases`, with 100 commits per second. Reclaiming reads `reclaim_mb` MB/s,
/// whatever the limit is.
fn accepted_ms(reclaim_mb: u64, phases: &[Phase]) -> Option<u128> {
    let mut now = Env::real().now();
    let mut budget = IoBudget::new(now);
    let undisturbed: Phase = (1, |_| 1);
    for (seconds, taken_ms) in [undisturbed].iter().chain(phases) {
        for number in 0..100 * seconds {
            now += Duration::from_millis(10);
            budget.reserve(now, Reclaim, reclaim_mb * 10_000);
            budget.note_commit(now, 0, Duration::from_millis(taken_ms(number)));
        }
    }
    budget.accepted.map(|accepted| accepted.latency.as_millis())
}

#[test]
fn a_latency_is_accepted_only_while_it_lasts_and_other_io_is_low() {
    assert_eq!(accepted_ms(5, &[(5, |_| 50)]), Some(50));
    assert_eq!(accepted_ms(5, &[(5, |_| 50), (2, |_| 1)]), None, "the disk has recovered");
    assert_eq!(accepted_ms(5, &[(5, |_| 50), (60, |_| 20)]), None, "it has expired");
    assert_eq!(accepted_ms(60, &[(5, |_| 50)]), None, "reclaiming may be the cause");
}

#[test]
fn an_accepted_latency_rises_only_if_most_commits_exceed_it() {
    assert_eq!(accepted_ms(5, &[(5, |_| 10), (9, |_| 50)]), Some(50));
    assert_eq!(accepted_ms(5, &[(5, |_| 10), (20, |number| if number / 10 % 5 < 2 { 50 } else { 10 })]), Some(10));
}

#[test]
fn background_work_is_a_steady_stream_beside_producers() {
    let rate_of = |class, write_mb| share(30_000.0, write_mb, &[class; 4]).0.iter().sum::<f64>().round();
    assert_eq!([rate_of(Optional, 1), rate_of(Reclaim, 1), rate_of(Optional, 50)], [128.0, 256.0, 200.0]);
    assert!(rate_of(Reclaim, 0) > 300.0);
    let now = Env::real().now();
    let mut budget = IoBudget::new(now);
    budget.note_commit(now, 1000, Duration::from_millis(1));
    let waits = (0..1000).map(|_| budget.reserve(now, Reclaim, 1000));
    assert_eq!(waits.max().map(|wait| wait.as_millis()), Some(3), "small reads count with their bytes");
}

#[test]
fn reclaiming_that_is_behind_gets_twice_the_rate_of_producers() {
    let now = Env::real().now();
    let mut budget = IoBudget::new(now);
    budget.limit = Some((MB, now));
    budget.load.write_rate = 40.0 * MB;
    budget.reclaim_slack_bytes = Some(1000);
    let rates = [999, 1].map(|bytes| {
        budget.note_commit(now, bytes, Duration::ZERO);
        budget.rate_of(Reclaim)
    });
    assert_eq!(rates, [Some(5.0 * MB), Some(80.0 * MB)]);
}

#[test]
fn the_load_follows_the_producers_and_decays() {
    let began = Env::real().now();
    let mut budget = IoBudget::new(began);
    let at = |ms| began + Duration::from_millis(ms);
    (1..=300).for_each(|number| budget.note_commit(at(10 * number), 1_000_000, Duration::from_millis(10)));
    let load = budget.load(at(3000));
    assert!((99.0..101.0).contains(&(load.write_rate / MB)) && load.backlog_share > 0.9, "{load:?}");
    assert!(budget.load(at(8000)).write_rate < MB / 10.0);
}

#[test]
fn medium_commits_saturate_only_a_fast_disk() {
    let is_backlogged = |bytes: u64, taken_us: u64| {
        let began = Env::real().now();
        let mut budget = IoBudget::new(began);
        let gap = Duration::from_micros(taken_us) * 3 / 2;
        let commits = Duration::from_secs(3).div_duration_f64(gap) as u32;
        (1..=commits).for_each(|number| budget.note_commit(began + gap * number, bytes, gap * 2 / 3));
        budget.load(began + gap * commits).backlog_share > 0.5
    };
    assert!(is_backlogged(100_000, 400));
    assert!(!is_backlogged(16_000, 400));
    assert!(!is_backlogged(100_000, 3600));
}
