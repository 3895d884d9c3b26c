//! Starts the delayed delivery of a broker.

use std::net::Ipv4Addr;
use std::sync::Arc;

use ottla_api::{DELAY_SERVICE, Services, in_process_client, set_delay_reporter};
use ottla_base::env::spawn_critical;
use ottla_broker::principal::Principal;
use ottla_delay::{DelayDependencies, DelaySupervisor};

pub(super) fn start(services: &Arc<Services>) {
    let running = Arc::downgrade(services);
    let here = (Ipv4Addr::LOCALHOST, 0).into();
    let delays = DelaySupervisor::new(DelayDependencies {
        env: services.env.clone(),
        config: services.config.clone(),
        metadata: services.metadata.clone(),
        partitions: services.partitions.clone(),
        client: Box::new(move || {
            Some(in_process_client(&running.upgrade()?, Principal::of_service(DELAY_SERVICE), here, DELAY_SERVICE))
        }),
    });
    spawn_critical(&services.env, "delayed delivery", Arc::clone(&delays).run());
    set_delay_reporter(services, Box::new(move || delays.report()));
}
