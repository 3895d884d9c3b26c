//! The topic pages, and the broker settings page, which uses the same layout as topic settings.

mod activity;
mod creating;
mod delays;
mod deleting;
mod list;
mod partitions;
mod policies;
mod settings;
mod shared;
mod warnings;

use super::PageRoutes;

pub(super) use shared::{topic_page, wait_until_visible};

pub(super) fn routes() -> PageRoutes {
    routes![
        GET "/topics" => list::show,
        GET "/new-topic" => creating::new_topic,
        POST "/new-topic" => creating::create_topic,
        GET "/topics/{topic}" => partitions::show,
        GET "/topics/{topic}/consumers" => activity::consumers,
        GET "/topics/{topic}/activity" => activity::show,
        GET "/topics/{topic}/acls" => activity::acls,
        GET "/topics/{topic}/settings" => settings::of_topic,
        GET "/topics/{topic}/settings/{name}" => settings::one,
        POST "/topics/{topic}/settings/{name}" => settings::change,
        GET "/topics/{topic}/add-partitions" => creating::new_partitions,
        POST "/topics/{topic}/add-partitions" => creating::add_partitions,
        GET "/topics/{topic}/delete-records" => deleting::preview_records,
        POST "/topics/{topic}/delete-records" => deleting::delete_records,
        GET "/topics/{topic}/delete" => deleting::preview_topic,
        POST "/topics/{topic}/delete" => deleting::delete_topic,
        GET "/brokers/{id}" => settings::broker_settings_page,
    ]
}
