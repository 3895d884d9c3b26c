//! Starts a broker's mirrors, and makes them available to admin requests.

use std::net::Ipv4Addr;
use std::sync::Arc;

use ottla_api::{MirrorControl, Services, in_process_client};
use ottla_broker::principal::Principal;
use ottla_mirror::{MirrorDependencies, Mirrors};

const NAME: &str = "ottla-mirror";

pub(super) fn start(services: &Arc<Services>) {
    let running = Arc::downgrade(services);
    let here = (Ipv4Addr::LOCALHOST, 0).into();
    let mirrors = Mirrors::start(MirrorDependencies {
        env: services.env.clone(),
        config: services.config.clone(),
        metadata: services.metadata.clone(),
        partitions: services.partitions.clone(),
        client: Box::new(move || Some(in_process_client(&running.upgrade()?, Principal::of_service(NAME), here, NAME))),
    });
    let for_commands = mirrors.clone();
    services.mirrors.get_or_init(|| MirrorControl {
        order: Box::new(move |command| {
            let mirrors = for_commands.clone();
            Box::pin(async move { mirrors.command(command).await })
        }),
        report: Box::new(move || mirrors.report()),
    });
}
