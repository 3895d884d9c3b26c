//! Reports the topics that only the source protects against deletion. Topic policies are broker settings, which a
//! mirror does not copy.

use super::notices::Notices;
use crate::link::MirrorLink;
use crate::source::SourceView;
use ottla_admin::mirrors::MembershipRequest;
use ottla_base::error::ErrorCode;
use ottla_base::ids::BrokerId;
use ottla_client::{ClientError, ConfigResource, Destination};
use ottla_config::topic_policies::{TOPIC_POLICIES, TopicPolicies};
use ottla_metadata::active_policies;

/// Blocks the cutover of each of `topics` that would lose its deletion protection.
pub async fn check(link: &MirrorLink, view: &SourceView, topics: &[&str], notices: &mut Notices) {
    if topics.is_empty() || !link.settings.properties.has(TOPIC_POLICIES) {
        return;
    }
    let skip = format!("use --alter to add {TOPIC_POLICIES} to topic.properties.exclude");
    let parsed = match source_policies(link, view).await {
        Err(why) if why.code() == ErrorCode::ClusterAuthorizationFailed => {
            let why = "deletion protection is not compared, because that requires DescribeConfigs on the cluster";
            return notices.leave_out(None, why);
        }
        text => text.map_err(String::from).and_then(|text| Ok(TopicPolicies::parse(&text)?)),
    };
    let theirs = match parsed {
        Ok(policies) => policies,
        Err(why) => return notices.fail(None, format!("cannot read the source's topic policies: {why}; {skip}")),
    };
    let ours = active_policies(&link.parts.metadata);
    for topic in topics.iter().filter(|topic| ours.as_ref().is_none_or(|ours| ours.check_deletion(topic).is_ok())) {
        let Some(policy) = theirs.protecting_policy(topic) else { continue };
        let why =
            format!("the source's policy {} gives the topic deletion protection, which it lacks here", policy.name);
        notices.fail(Some(topic), format!("{why}. Add a policy with `ottla policies create`, or {skip}"));
    }
}

/// The value of the setting on the first source broker that responds. It is empty if the source is not Ottla.
async fn source_policies(link: &MirrorLink, view: &SourceView) -> Result<String, ClientError> {
    match link.source.ask(Destination::Any, &MembershipRequest { incarnation: 0 }).await {
        Err(why) if why.lacks_facts() => return Ok(String::new()),
        response => response?,
    };
    let mut described = Ok(None);
    for id in view.brokers.keys() {
        described = link.source.describe_configs(&ConfigResource::Broker(BrokerId(*id))).await;
        if described.is_ok() {
            break;
        }
    }
    let setting = described?.into_iter().flatten().find(|it| it.effective.name == TOPIC_POLICIES);
    Ok(setting.and_then(|it| it.effective.value).unwrap_or_default())
}
