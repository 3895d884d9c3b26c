//! Clients that hold memory which others wait for.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_is_closed_only_when_fetches_wait_for_memory() {
    let world = world(limits()).await;
    let mut client = world.client().await;
    client.send(b"consume 1000000").await;
    world.env.sleep(Duration::from_secs(60)).await;
    assert_eq!(world.listener().open.value(), 1);

    let pool = &world.env.memory().consumers;
    let _all = pool.reserve(1 << 30, 0, 0).await;
    let mut waiting = pin!(pool.reserve(1 << 20, 0, 0));
    assert!(world.env.timeout(Duration::from_secs(6), &mut waiting).await.is_none());
    assert_eq!(client.answer().await, None);

    let mut reading = world.client().await;
    reading.send(b"consume 1000000").await;
    world.env.sleep(Duration::from_secs(4)).await;
    assert_eq!(reading.answer().await.map(|answer| answer.len()), Some(1_000_000));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_holds_nothing_of_the_pool_with_waiting_fetches_stays() {
    let world = world(limits()).await;
    let (mut follower, mut other) = (world.client().await, world.client().await);
    follower.send(b"follow 1000000").await;
    other.send(b"big 1000000").await;
    let pool = &world.env.memory().consumers;
    let _all = pool.reserve(1 << 30, 0, 0).await;
    assert!(world.env.timeout(Duration::from_secs(60), pool.reserve(1 << 20, 0, 0)).await.is_none());
    assert!(follower.answer().await.is_some() && other.answer().await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_large_fetch_is_read_while_other_requests_hold_the_budget() {
    let world = world(NetworkLimits { in_flight_bytes_max: 100_000, ..limits() }).await;
    let padded = |start: &[u8]| [start, &[b' '; 200_000]].concat();
    let (mut first, mut second, mut follower) = (world.client().await, world.client().await, world.client().await);
    first.send(&padded(b"park")).await;
    let a_second = Duration::from_secs(1);
    assert!(world.env.timeout(a_second, second.send(&padded(b"park"))).await.is_none(), "the budget is used up");
    assert!(world.env.timeout(a_second, follower.send(&padded(&[0, 1]))).await.is_some());
    assert!(follower.answer().await.is_some());
}
