//! The pages that list the settings of a topic or a broker, each with its source, and that change a topic setting.
//!
//! Invariant: brokers do not return sensitive values, so no page contains one.

use maud::{Markup, html};

use super::shared::{action_page, may, requested_topic, topic_page, wait_until_visible};
use super::warnings::{preview_field, shortens_retention, unconfirmed, warnings_banner};
use crate::kit::forms::{field, hidden};
use crate::kit::parts::{Tone, badge, card, command, name, none, properties};
use crate::kit::{ConsolePage, Listing, MenuEntry, PageContext, PageFailure, PageOutcome, PageResponse};
use ottla_base::ids::BrokerId;
use ottla_base::phrases::counted;
use ottla_client::{ConfigChange, ConfigDescription, ConfigResource, ConfigSource, ConfigValue, TopicDescription};
use ottla_config::queues::DELAY_TARGET;
use ottla_config::{SettingRow, SettingSupport, broker_row, topic_row};
use ottla_security::acl::Operation;
use ottla_tools::change_warnings::{ChangeWarning, PlannedChange, inherited_value};
use ottla_tools::quantities::setting_value;

type SettingRowLookup = fn(&str) -> Option<&'static SettingRow>;

/// The settings that are changed most often.
const COMMON: [&str; 5] =
    ["cleanup.policy", "max.message.bytes", "min.insync.replicas", "retention.bytes", "retention.ms"];

pub(super) async fn of_topic(visit: PageContext) -> PageOutcome {
    let topic = requested_topic(&visit).await?.name;
    let configs = described(&visit, &ConfigResource::Topic(topic.clone())).await?;
    let policies = Box::pin(super::policies::section(&visit, Some(&topic))).await;
    let mut table = listing(&configs, topic_row);
    if may(&visit, Operation::AlterConfigs, &topic) {
        table = table.column("", |config| {
            let key = &config.effective.name;
            html! {
                a.button.small href=(visit.link(&["topics", &topic, "settings", key])) aria-label={ "Edit " (key) } {
                    "Edit"
                }
            }
        });
    }
    let summary = match configs.iter().filter(|config| config.effective.source == ConfigSource::Topic).count() {
        0 => "The topic has no overrides. All settings are inherited from the cluster.".to_owned(),
        own => format!(
            "The topic overrides {}. All other settings are inherited from the cluster.",
            counted(own, "setting")
        ),
    };
    let body = html! { (policies) (table.render(&visit)) };
    topic_page(&visit, &topic, "settings").summary(html! { (summary) }).body(body).show()
}

pub(super) async fn broker_settings_page(visit: PageContext) -> PageOutcome {
    let id = &visit.parameters[0];
    let brokers = visit.client().describe_cluster().await?.brokers;
    let broker = brokers.iter().find(|broker| id.parse().map(BrokerId) == Ok(broker.id));
    let broker =
        broker.ok_or_else(|| PageFailure::not_found(format!("Broker {id} does not exist or is not running")))?;
    let configs = described(&visit, &ConfigResource::Broker(broker.id)).await?;
    let changed = configs.iter().filter(|config| config.effective.source != ConfigSource::Default).count();
    let how = html! {
        p.muted { "Static values are read at broker startup. To override a dynamic setting without a restart, run:" }
        (command(&format!("ottla configs set --broker {} KEY=VALUE", broker.id)))
    };
    ConsolePage::new(MenuEntry::OVERVIEW, format!("Broker {}", broker.id))
        .summary(html! { "This broker overrides the default for " (counted(changed, "setting")) "." })
        .body(html! { (listing(&configs, broker_row).render(&visit)) (how) })
        .show()
}

pub(super) async fn one(visit: PageContext) -> PageOutcome {
    let (topic, config) = requested_setting(&visit).await?;
    form(&visit, &topic.name, &config).show()
}

pub(super) async fn change(visit: PageContext) -> PageOutcome {
    let (topic, config) = requested_setting(&visit).await?;
    let of = ConfigResource::Topic(topic.name.clone());
    let key = &config.effective.name;
    let client = visit.client();
    let value = match visit.exact("value") {
        _ if visit.flag("reset") => None,
        Some(text) => Some(setting_value(key, text.trim())),
        None => return Err(PageFailure::invalid("A value is required")),
    };
    let changes = [ConfigChange { name: key.clone(), value: value.clone() }];
    let warnings = unconfirmed(&visit, PlannedChange::AlterConfigs(of.clone(), changes.to_vec())).await;
    if let Err(error) = client.alter_configs(&of, &changes, !warnings.is_empty()).await {
        return form(&visit, &topic.name, &config).failed(&error.into()).show();
    }
    if !warnings.is_empty() {
        let new = match value {
            Some(value) => value,
            None => Box::pin(inherited_value(&client, &config)).await.unwrap_or_else(|| "unknown".to_owned()),
        };
        return preview(&visit, &topic.name, &config, &new, &warnings).show();
    }
    wait_until_visible(&visit, || async {
        let configs = client.describe_configs(&of).await?.unwrap_or_default();
        Ok(configs.iter().filter(|now| now.effective.name == *key).all(|now| override_value(now) == value.as_deref()))
    })
    .await;
    let notice = if value.is_some() { format!("Updated {key}") } else { format!("Reset {key}") };
    PageResponse::done(visit.link(&["topics", &topic.name, "settings"]), notice)
}

/// The settings of a resource, sorted by source. Within a source, common settings come first and those without effect
/// come last.
async fn described(visit: &PageContext, of: &ConfigResource) -> Result<Vec<ConfigDescription>, PageFailure> {
    let configs = visit.client().describe_configs(of).await?;
    let mut configs = configs.ok_or_else(|| PageFailure::not_found(format!("Could not find {of}")))?;
    configs.sort_by_cached_key(|ConfigDescription { effective: ConfigValue { name, source, .. }, .. }| {
        let row = topic_row(name).or_else(|| broker_row(name));
        let is_ignored = row.is_some_and(|row| matches!(row.honoured, SettingSupport::Ignored(_)));
        (*source as u8, !COMMON.contains(&name.as_str()), is_ignored)
    });
    Ok(configs)
}

/// The topic and the setting that the path names.
async fn requested_setting(visit: &PageContext) -> Result<(TopicDescription, ConfigDescription), PageFailure> {
    let topic = requested_topic(visit).await?;
    let key = &visit.parameters[1];
    let configs = described(visit, &ConfigResource::Topic(topic.name.clone())).await?;
    let config = configs.into_iter().find(|config| config.effective.name == *key);
    Ok((topic, config.ok_or_else(|| PageFailure::not_found(format!("Unknown topic setting {key}")))?))
}

fn listing(configs: &[ConfigDescription], row_of: SettingRowLookup) -> Listing<'_, ConfigDescription> {
    Listing::new("Settings", configs)
        .searched(|config| format!("{} {}", config.effective.name, config.effective.source.word()))
        .column("Setting", move |config| {
            html! {
                span.prose.mono { (name(&config.effective.name)) }
                @if let Some(row) = row_of(&config.effective.name) { small.prose { (row.help) " " (caveat(row)) } }
            }
        })
        .sorted(|a, b| a.effective.name.cmp(&b.effective.name))
        .column("Value", |config| match config.is_sensitive && config.effective.source != ConfigSource::Default {
            true => html! { span.muted { "hidden" } },
            false => value(&config.effective),
        })
        .column("Source", |config| source(config.effective.source))
        .sorted(|a, b| (a.effective.source as u8).cmp(&(b.effective.source as u8)))
}

fn form(visit: &PageContext, topic: &str, config: &ConfigDescription) -> ConsolePage {
    let key = &config.effective.name;
    let row = topic_row(&config.effective.name);
    let current = config.effective.value.as_deref().unwrap_or_default();
    let caveat = row.map(caveat).unwrap_or_default();
    let meaning = config.effective.meaning().map(|meaning| format!("Current value: {meaning}. ")).unwrap_or_default();
    let hint = match key.rsplit('.').next() {
        Some("ms") => {
            format!("{meaning}Enter a duration such as 3 d or 12 h. A number without a unit is milliseconds.")
        }
        Some("bytes") => format!("{meaning}Enter a size such as 512 MiB or 1 GiB. A number without a unit is bytes."),
        _ => meaning,
    };
    let sources = Listing::titled("Sources, in order of precedence", &config.synonyms)
        .column("Source", |it| source(it.source))
        .column("Setting", |it| html! { span.mono { (name(&it.name)) } })
        .column("Value", value)
        .or_else(html! { p.muted.padded { "Not set. The default applies." } });
    let body = html! {
        section.card { div.padded { form.stack method="post" action=(visit.here()) {
            (preview_field())
            (field(visit, "value", "Value").initial(current).hint(&hint).text())
            div.row {
                button.primary { "Save" }
                @if override_value(config).is_some() { button name="reset" value="true" { "Remove override" } }
                a.button href=(visit.link(&["topics", topic, "settings"])) { "Cancel" }
            }
        } } }
        (sources.render(visit))
    };
    action_page(visit, topic, key)
        .below("Settings", visit.link(&["topics", topic, "settings"]))
        .summary(html! { @if let Some(row) = row { (row.help) " " (caveat) } })
        .body(body)
}

/// Asks the user to confirm a change to the value `new`.
fn preview(
    visit: &PageContext,
    topic: &str,
    config: &ConfigDescription,
    new: &str,
    warnings: &[ChangeWarning],
) -> ConsolePage {
    let settings = visit.link(&["topics", topic, "settings"]);
    let current = &config.effective;
    let shown = |setting: &ConfigValue| {
        let text = name(setting.value.as_deref().unwrap_or_default());
        match setting.meaning() {
            Some(meaning) => html! { (meaning) " " span.muted { "(" (text) ")" } },
            None => text,
        }
    };
    let changed = ConfigValue { value: Some(new.to_owned()), ..current.clone() };
    let (title, action) = match shortens_retention(warnings) && current.name != DELAY_TARGET {
        true => ("This change shortens retention and has not been saved yet", "Shorten retention"),
        false => ("This change has not been saved yet", "Save anyway"),
    };
    let form = html! {
        (properties([("Current value", shown(current)), ("New value", shown(&changed))]))
        form.row method="post" action=(visit.here()) {
            @if visit.flag("reset") { (hidden("reset", "true")) } @else { (hidden("value", new)) }
            button.primary.danger { (action) }
            a.button href=(settings) { "Cancel" }
        }
    };
    action_page(visit, topic, &current.name)
        .below("Settings", settings)
        .body(html! { (warnings_banner(title, warnings)) (card("Confirm change", form)) })
}

/// The topic's own override, exactly as it was written.
fn override_value(config: &ConfigDescription) -> Option<&str> {
    config.synonyms.iter().find(|it| it.source == ConfigSource::Topic)?.value.as_deref()
}

fn value(setting: &ConfigValue) -> Markup {
    match setting.value.as_deref() {
        None => none(),
        Some("") => html! { span.muted { "empty" } },
        Some(text) => html! { (name(text)) @if let Some(meaning) = setting.meaning() { small { (meaning) } } },
    }
}

fn source(source: ConfigSource) -> Markup {
    match source {
        ConfigSource::Default => html! { span.muted { (source.word()) } },
        ConfigSource::Topic | ConfigSource::Broker => badge(Tone::Good, source.word()),
        _ => badge(Tone::Plain, source.word()),
    }
}

/// How the setting differs from Kafka's; empty if it does not.
fn caveat(row: &SettingRow) -> String {
    match row.honoured {
        SettingSupport::Yes => String::new(),
        SettingSupport::Partly(what) => format!("In Ottla: {what}."),
        SettingSupport::Ignored(why) => format!("Has no effect in Ottla: {why}."),
    }
}
