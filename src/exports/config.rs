//! The settings of a broker.

#[doc(hidden)]
pub use ottla_config::{
    BROKER_ROWS, BrokerSettings, ClassName, CleanupPolicy, ClientAttribute, ClientSettings, ClientSubscription,
    CompressionType, ConfigError, DescribedSetting as Described, DynamicScope, ExternalReaders as Machine, GROUP_ROWS,
    GroupSettings, HttpAddress, InitialScramUser as FirstUser, JavaOptions, JavaPattern, KubernetesObject,
    ListenerSetting, OffsetReset, Password, Proxy, PublicUrl, ReadKubernetes, ReadText, Replacement, SUBSCRIPTION_ROWS,
    SecurityProtocol, SettingRow, SettingSource, SettingSupport as Honoured, SettingType, SettingValue,
    SslClientAuth as ClientCertificates, SubjectStrategy, Synonym, TOPIC_ROWS, TimestampType, TopicSettings, Update,
    Valid, broker_row, cluster_id, configuration_markdown, decode, duration_ms, file_of_url, group_row,
    parse_properties, security_settings, subscription_row, topic_row, trim,
};
#[doc(no_inline)]
pub use ottla_config::{Config, LoadedConfig as Loaded, Sources};
