//! `ottla policies`: manages topic policies, and lists the existing topics that violate them.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};

use super::client::{ClientArgs, run_command};
use super::output::{confirm, print_json, print_table};
use super::policy_rules::{PolicyRuleArgs, unset};
use super::streaming::warn;
use super::{print_error, print_line};
use ottla_base::phrases::{counted, printable};
use ottla_client::KafkaClient;
use ottla_config::topic_policies::{TOPIC_POLICIES, TopicPolicies, TopicPolicy};
use ottla_tools::policies::{ClusterPolicies, PolicyAudit};

/// Limit the partitions, replicas and settings of topics, and protect topics against deletion.
///
/// A policy applies to the topics whose names match its patterns, except internal topics. A topic must satisfy all
/// policies that apply to it. Settings that the topic inherits from the broker are checked too.
///
/// A request that violates a policy fails with POLICY_VIOLATION. An existing topic that violates a policy keeps
/// working, and can be changed in any way that does not make the violation worse.
///
/// The policies are stored in the cluster-wide setting ottla.topic.policies. Listing them requires the DescribeConfigs
/// permission on the cluster. Changing them requires the AlterConfigs permission.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla policies create limits --topics '.*' --partitions ..100
  ottla policies create production --topics 'prod[.].*' --replication-factor 3.. --deletion-protection
  ottla policies set production --range retention.ms=1d..90d
  ottla policies set production --allow cleanup.policy=delete --allow cleanup.policy=compact
  ottla policies set production --unset retention.ms
  ottla policies check                           # list the existing topics that violate a policy")]
pub(super) struct PoliciesArgs {
    #[command(subcommand)]
    action: Option<PoliciesAction>,

    /// Print the output as JSON. After a change, print the policy.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum PoliciesAction {
    /// List the policies with their rules (the default).
    List,
    /// Show a policy's patterns and rules.
    Describe {
        /// The policy name.
        policy: String,
    },
    /// Create a policy. It takes effect immediately, but does not change existing topics.
    ///
    /// A range (MIN..MAX) includes both bounds, and either bound can be omitted. For retention settings, -1 means
    /// unlimited, and is treated as greater than any other value.
    #[command(mut_arg("topics", |topics| topics.required(true)))]
    Create {
        /// The policy name: letters, digits, '.', '_' and '-'.
        policy: String,

        #[command(flatten)]
        rules: PolicyRuleArgs,
    },
    /// Change a policy. Each flag replaces the patterns or the rule that it names, and the rest stays.
    Set {
        /// The policy name.
        policy: String,

        #[command(flatten)]
        rules: PolicyRuleArgs,

        /// Remove a rule: partitions, replication-factor, deletion-protection, exclude, or the name of a topic setting;
        /// can be repeated.
        #[arg(long, value_name = "RULE")]
        unset: Vec<String>,
    },
    /// Delete a policy. Its topics lose its rules and its deletion protection.
    Delete {
        /// The policy name.
        policy: String,

        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// List the existing topics that violate a policy.
    ///
    /// Checks the topics that you are authorized to describe, and requires DescribeConfigs on them. Exits with code 1
    /// if a topic violates a policy or could not be checked, or if there are no policies.
    Check {
        /// Check only this policy.
        policy: Option<String>,
    },
}

impl PoliciesArgs {
    pub(super) fn run(&self) -> ExitCode {
        run_command(async |env| {
            let client = self.client.connect(&env).await?;
            let current = ClusterPolicies::read(&client).await?;
            match &self.action {
                None | Some(PoliciesAction::List) => self.print_list(&current.policies),
                Some(PoliciesAction::Describe { policy }) => self.print_policy(current.named(policy)?),
                Some(PoliciesAction::Create { policy, rules }) => {
                    self.save(&client, &current, policy, created(&current, policy, rules)?).await?;
                }
                Some(PoliciesAction::Set { policy, rules, unset }) => {
                    self.save(&client, &current, policy, changed(current.named(policy)?, rules, unset)?).await?;
                }
                Some(PoliciesAction::Delete { policy, yes }) => self.delete(&client, &current, policy, *yes).await?,
                Some(PoliciesAction::Check { policy }) => self.check(&client, &current, policy.as_deref()).await?,
            }
            Ok(())
        })
    }

    /// Adds a policy, or replaces the one with that name.
    async fn save(
        &self,
        client: &KafkaClient,
        current: &ClusterPolicies,
        name: &str,
        definition: Map<String, Value>,
    ) -> Result<(), String> {
        let mut all: Vec<_> = current.policies.all().iter().map(|policy| &policy.definition).collect();
        let index = current.policies.all().iter().position(|policy| policy.name == name).unwrap_or(all.len());
        match all.get_mut(index) {
            Some(existing) => *existing = &definition,
            None => all.push(&definition),
        }
        let next = store(client, current, &all).await?;
        self.print_policy(&next.all()[index]);
        if !self.json {
            print_error("To list the existing topics that violate this policy, run `ottla policies check`.");
        }
        Ok(())
    }

    async fn delete(
        &self,
        client: &KafkaClient,
        current: &ClusterPolicies,
        name: &str,
        yes: bool,
    ) -> Result<(), String> {
        let policy = current.named(name)?;
        if !self.json {
            self.print_policy(policy);
        }
        confirm(&format!("Delete policy {name} from {}?", self.client.cluster_name()), yes)?;
        let others: Vec<_> =
            current.policies.all().iter().filter(|it| it.name != name).map(|it| &it.definition).collect();
        store(client, current, &others).await?;
        if self.json {
            self.print_policy(policy);
        } else {
            print_line(format_args!("Deleted policy {name}."));
        }
        Ok(())
    }

    async fn check(&self, client: &KafkaClient, current: &ClusterPolicies, only: Option<&str>) -> Result<(), String> {
        if let Some(name) = only {
            current.named(name)?;
        }
        if current.policies.all().is_empty() {
            return Err("the cluster has no topic policies, so nothing was checked".into());
        }
        let audit = current.audit(client, only).await?;
        self.print_audit(&audit);
        let checked = counted(audit.checked, "topic");
        match (audit.violations.len(), audit.unchecked.first()) {
            (_, Some((topic, code))) => Err(format!(
                "the check is incomplete: cannot read the settings of {}, such as {topic}: {code}",
                counted(audit.unchecked.len(), "topic")
            )),
            (0, None) => Ok(()),
            (count, None) => Err(format!("checked {checked} and found {}", counted(count, "violation"))),
        }
    }

    fn print_list(&self, policies: &TopicPolicies) {
        if self.json {
            print_json(&Vec::from_iter(policies.all().iter().map(|policy| &policy.definition)));
        } else if policies.all().is_empty() {
            print_error("No topic policies found. See `ottla policies create --help`.");
        } else {
            let row = |it: &TopicPolicy| {
                let topics = it.topic_patterns().join(" ");
                let exclude = it.exclude_patterns().join(" ");
                vec![it.name.clone(), topics, or_none(exclude), or_none(it.requirements().join("; "))]
            };
            print_table(&["POLICY", "TOPICS", "EXCLUDE", "RULES"], policies.all().iter().map(row));
        }
    }

    fn print_policy(&self, policy: &TopicPolicy) {
        if self.json {
            return print_json(&policy.definition);
        }
        let rules: Vec<_> = policy.requirements().iter().map(|rule| printable(rule).into_owned()).collect();
        print_line(format_args!("Policy:   {}", policy.name));
        print_line(format_args!("Topics:   {}", printable(&policy.topic_patterns().join(" "))));
        print_line(format_args!("Exclude:  {}", printable(&or_none(policy.exclude_patterns().join(" ")))));
        print_line(format_args!("Rules:    {}", or_none(rules.join("\n          "))));
    }

    fn print_audit(&self, audit: &PolicyAudit) {
        if self.json {
            let violations = Vec::from_iter(audit.violations.iter().map(|(topic, it)| {
                json!({"topic": topic, "policy": it.policy, "rule": it.rule, "value": it.value, "allowed": it.allowed})
            }));
            let unchecked = Vec::from_iter(audit.unchecked.iter().map(|(topic, _)| topic));
            print_json(&json!({"checked": audit.checked, "violations": violations, "unchecked": unchecked}));
        } else if !audit.violations.is_empty() {
            let rows = audit.violations.iter().map(|(topic, it)| {
                vec![topic.clone(), it.policy.clone(), it.rule.to_owned(), it.value.clone(), it.allowed.clone()]
            });
            print_table(&["TOPIC", "POLICY", "RULE", "VALUE", "ALLOWED"], rows);
        } else if audit.checked > 0 {
            print_line(format_args!("Checked {} and found no violation.", counted(audit.checked, "topic")));
        } else if audit.unchecked.is_empty() {
            print_line("No topic that you are authorized to describe matches the patterns.");
        }
    }
}

/// The definition of a new policy.
fn created(current: &ClusterPolicies, name: &str, rules: &PolicyRuleArgs) -> Result<Map<String, Value>, String> {
    if current.named(name).is_ok() {
        return Err(format!("policy {name} already exists; to change it, use `ottla policies set`"));
    }
    let mut definition = Map::new();
    definition.insert("name".to_owned(), json!(name));
    rules.apply(&mut definition)?;
    Ok(definition)
}

/// The new definition of an existing policy.
fn changed(policy: &TopicPolicy, rules: &PolicyRuleArgs, removed: &[String]) -> Result<Map<String, Value>, String> {
    let mut flags = Map::new();
    rules.apply(&mut flags)?;
    if flags.is_empty() && removed.is_empty() {
        return Err("nothing to change; see `ottla policies set --help`".into());
    }
    let mut definition = policy.definition.clone();
    for rule in removed {
        unset(&mut definition, rule)?;
    }
    rules.apply(&mut definition)?;
    Ok(definition)
}

/// Validates these definitions and stores them as the cluster's policies.
async fn store(
    client: &KafkaClient,
    current: &ClusterPolicies,
    definitions: &[&Map<String, Value>],
) -> Result<TopicPolicies, String> {
    let next = TopicPolicies::parse(&json!(definitions).to_string())?;
    if !current.replace(client, &next).await? {
        warn("the change is stored, but not every broker shows it yet");
    }
    if current.has_static_value {
        warn(&format!("the stored policies override the brokers' static {TOPIC_POLICIES}"));
    }
    Ok(next)
}

fn or_none(text: String) -> String {
    if text.is_empty() { "none".to_owned() } else { text }
}
