//! The settings of a broker.

#[doc(hidden)]
pub use ottla_config::{
    BROKER_ROWS, BrokerSettings, ClassName, CleanupPolicy, ClientAttribute, ClientCertificates, ClientSettings,
    ClientSubscription, CompressionType, ConfigError, Described, DynamicScope, FirstUser, GROUP_ROWS, GroupSettings,
    Honoured, HttpAddress, JavaOptions, JavaPattern, KubernetesObject, ListenerSetting, Machine, OffsetReset, Password,
    Proxy, PublicUrl, ReadKubernetes, ReadText, Replacement, SUBSCRIPTION_ROWS, SecurityProtocol, SettingRow,
    SettingSource, SettingType, SettingValue, SubjectStrategy, Synonym, TOPIC_ROWS, TimestampType, TopicSettings,
    Update, Valid, broker_row, cluster_id, configuration_markdown, decode, duration_ms, file_of_url, group_row,
    parse_properties, security_settings, subscription_row, topic_row, trim,
};
#[doc(no_inline)]
pub use ottla_config::{Config, Loaded, Sources};
