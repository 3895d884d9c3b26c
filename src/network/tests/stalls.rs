//! Tests of clients that hold memory that other requests are waiting for.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_client_that_stalls_in_a_large_request_is_closed_only_when_others_wait_for_memory() {
    let world = world(NetworkLimits { in_flight_bytes_max: 1_000_000, ..limits() }).await;
    let mut stalled = world.client().await;
    stalled.stream.write_all(&[&900_000u32.to_be_bytes()[..], &[b' '; 800_000]].concat()).await.unwrap();
    world.env.sleep(Duration::from_secs(100)).await;
    assert_eq!(world.listener().open.value(), 1);

    let mut overdrawn = world.client().await;
    let mut waiting = world.client().await;
    overdrawn.send(&[&b"park"[..], &[b' '; 300_000]].concat()).await;
    let echoed = async {
        waiting.send(&[&[0, 2][..], &[b' '; 300_000]].concat()).await;
        waiting.next_response().await
    };
    assert!(world.env.timeout(Duration::from_secs(21), echoed).await.is_some_and(|response| response.is_some()));
    assert_eq!(stalled.next_response().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_large_fetch_is_read_while_other_requests_hold_the_budget() {
    let world = world(NetworkLimits { in_flight_bytes_max: 100_000, ..limits() }).await;
    let padded = |start: &[u8]| [start, &[b' '; 200_000]].concat();
    let mut first = world.client().await;
    let mut second = world.client().await;
    let mut follower = world.client().await;
    first.send(&padded(b"park")).await;
    let a_second = Duration::from_secs(1);
    assert!(world.env.timeout(a_second, second.send(&padded(b"park"))).await.is_none(), "the budget is used up");
    assert!(world.env.timeout(a_second, follower.send(&padded(&[0, 1]))).await.is_some());
    assert!(follower.next_response().await.is_some());
}
