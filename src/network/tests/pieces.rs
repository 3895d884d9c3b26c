//! Requests that arrive in pieces, with and without TLS, and clients that are slow.

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;

use super::*;
use ottla_security::listeners::SecuritySettings;

fn security(protocol: &str) -> SecuritySettings {
    let settings = [
        ("listeners", "SSL://:9092"),
        ("security.inter.broker.protocol", "SSL"),
        ("ssl.keystore.location", "server.pem"),
        ("ssl.truststore.location", "ca.pem"),
        ("ssl.enabled.protocols", protocol),
    ];
    let overrides = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    let config = Config::load(Sources { overrides, ..Sources::default() }).unwrap().config;
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../security/samples");
    SecuritySettings::of(&config, &|name| std::fs::read(format!("{samples}/{name}"))).unwrap()
}

async fn world_with(security: &SecuritySettings) -> World {
    let listener = security.listeners.values().map(|listener| ("PLAINTEXT".to_owned(), Arc::clone(listener)));
    secured_world(limits(), &listener.collect()).await
}

async fn encrypted(client: Client, security: &SecuritySettings) -> Client {
    let Some(tls) = &security.to_brokers.tls else { return client };
    Client { env: client.env, stream: tls.connect("localhost", client.stream).await.unwrap() }
}

/// A client whose bytes reach the broker in pieces of any size, with a pause after each.
async fn halting_client(world: &World) -> Client {
    let Client { env, stream } = world.client().await;
    let (near, far) = tokio::io::duplex(1 << 20);
    let (mut from_client, mut to_client) = tokio::io::split(far);
    let (mut from_broker, mut to_broker) = tokio::io::split(stream);
    world.env.spawn(async move { tokio::io::copy(&mut from_broker, &mut to_client).await });
    world.env.spawn(async move {
        let mut piece = vec![0; 20_000];
        while let Ok(count @ 1..) = from_client.read(&mut piece[..=env.random_below(20_000) as usize]).await {
            to_broker.write_all(&piece[..count]).await.unwrap();
            env.sleep(Duration::from_millis(1)).await;
        }
    });
    Client { env: world.env.clone(), stream: Box::new(near) }
}

#[tokio::test(start_paused = true)]
async fn the_last_byte_of_a_request_wakes_the_broker_wherever_it_was_cut() {
    let mut rng = ChaCha12Rng::seed_from_u64(1);
    for security in [SecuritySettings::default(), security("TLSv1.2"), security("TLSv1.3")] {
        let world = world_with(&security).await;
        let mut client = encrypted(halting_client(&world).await, &security).await;
        for size_max in [100, 20_000, 50_000, 400_000].repeat(25) {
            let request = " ".repeat(rng.random_range(20..size_max));
            // Sooner than the idle timeout, which would wake a connection that has stalled.
            let response = world.env.timeout(Duration::from_secs(60), client.request(&request)).await;
            assert_eq!(response.flatten().as_deref(), Some(&request[..20]), "{} bytes", request.len());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_middle_of_a_request_does_not_wake_the_broker() {
    for security in [SecuritySettings::default(), security("TLSv1.3")] {
        let world = world_with(&security).await;
        let mut client = encrypted(world.client().await, &security).await;
        client.stream.write_i32(50_000).await.unwrap();
        for _ in 0..5 {
            world.settle().await;
            assert_eq!(world.listener().bytes_in.value(), 4);
            client.stream.write_all(&[b' '; 10_000]).await.unwrap();
        }
        assert_eq!(client.next_response().await, Some(vec![b' '; 20]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_sends_slowly_is_not_idle_and_one_that_stops_is() {
    let world = world(limits()).await;
    let mut client = world.client().await;
    client.stream.write_i32(50_000).await.unwrap();
    for _ in 0..5 {
        world.env.sleep(Duration::from_secs(500)).await;
        client.stream.write_all(&[b' '; 10_000]).await.unwrap();
    }
    assert_eq!(client.next_response().await, Some(vec![b' '; 20]));
    client.stream.write_i32(50_000).await.unwrap();
    assert_eq!(client.next_response().await, None);
    assert_eq!(world.listener().idle_closed.value(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_the_last_records_of_a_response_is_closed() {
    let security = security("TLSv1.3");
    let world = world_with(&security).await;
    let mut deaf = encrypted(world.client().await, &security).await;
    // More than the pipe holds, and so little more that TLS takes all of it.
    deaf.send(format!("big {}", PIPE_BYTES + 1000).as_bytes()).await;
    world.env.sleep(Duration::from_secs(700)).await;
    assert_eq!((world.listener().open.value(), world.listener().idle_closed.value()), (0, 1));
}
