//! `ottla transactions`: lists open transactions and what they block, and aborts a hanging transaction.

use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::client::{ClientArgs, run_command};
use super::output::{confirm, print_json, print_table, warn_unresponsive};
use super::{print_error, print_line};
use ottla_base::ids::ProducerId;
use ottla_base::phrases::{counted, format_duration, grouped, printable};
use ottla_client::diagnostics::{OngoingTransaction, OpenTransactions};
use ottla_client::{ClientError, KafkaClient};

/// List open transactions and the groups they block, or abort a hanging transaction.
///
/// Consumers with isolation.level=read_committed cannot read past the first offset of an open transaction. A hanging
/// transaction is one that no coordinator knows about, so it never completes or times out.
#[derive(Args)]
#[command(after_help = "\
Examples:
  ottla transactions
  ottla transactions --topic orders --json
  ottla transactions abort --producer-id 4711")]
pub(super) struct TransactionsArgs {
    #[command(subcommand)]
    action: Option<TransactionsAction>,

    /// List only transactions that write to this topic; can be repeated
    #[arg(long, global = true)]
    topic: Vec<String>,

    /// Print the output as one line of JSON
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Subcommand)]
enum TransactionsAction {
    /// List open transactions (the default). Hanging transactions come first, then the oldest. Requires Read on their
    /// topics.
    List,
    /// Abort a hanging transaction in all its partitions. Requires Alter on the cluster.
    Abort {
        /// The transaction's producer ID, as shown in the list
        #[arg(long, value_name = "ID")]
        producer_id: ProducerId,

        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

impl TransactionsArgs {
    pub(super) fn run(self) -> ExitCode {
        run_command(async |env| match self.action {
            None | Some(TransactionsAction::List) => self.list(&self.client.connect(&env).await?).await,
            Some(_) if !self.topic.is_empty() => {
                Err("abort does not accept --topic, because an abort applies to every topic in the transaction".into())
            }
            Some(TransactionsAction::Abort { producer_id, yes }) => {
                self.abort(&self.client.connect(&env).await?, producer_id, yes).await
            }
        })
    }

    async fn list(&self, client: &KafkaClient) -> Result<(), String> {
        let topics: Vec<&str> = self.topic.iter().map(String::as_str).collect();
        for topic in &topics {
            client.topic(topic).await?.ok_or_else(|| format!("topic {topic} does not exist"))?;
        }
        let found = client.open_transactions(Some(&topics[..]).filter(|topics| !topics.is_empty())).await;
        let found = found.map_err(explained)?;
        warn_unresponsive(&found.silent);
        if self.json {
            print_json(&found)
        } else {
            print_transactions(&found)
        }
        Ok(())
    }

    async fn abort(&self, client: &KafkaClient, producer_id: ProducerId, yes: bool) -> Result<(), String> {
        let found = client.open_transactions(None).await.map_err(explained)?;
        warn_unresponsive(&found.silent);
        let hanging = found.hanging(producer_id)?;
        if !self.json {
            print_line(format_args!("{hanging}.\n"));
            let rows = hanging.partitions.iter().map(|write| {
                let [first, end] = [write.first_offset, write.end].map(|offset| offset.to_string());
                vec![
                    write.topic.clone(),
                    write.partition.to_string(),
                    first,
                    end,
                    format_duration(write.idle_ms) + " ago",
                ]
            });
            print_table(&["TOPIC", "PARTITION", "FIRST OFFSET", "END", "LAST WRITE"], rows);
            print_line("\nAfter the abort, read_committed consumers resume and skip the transaction's records.");
        }
        confirm(&format!("Abort the transaction of producer {producer_id} on {}?", self.client.cluster_name()), yes)?;
        let aborted = client.abort_hanging(producer_id).await?;
        match self.json {
            true => print_json(&aborted),
            false => print_line(format_args!("Aborted the transaction in {}.", counted(aborted.len(), "partition"))),
        }
        Ok(())
    }
}

fn explained(error: ClientError) -> String {
    match error.lacks_facts() {
        true => {
            "these brokers do not support Ottla's transaction diagnostics; for Kafka, use kafka-transactions.sh".into()
        }
        false => error.into(),
    }
}

fn print_transactions(found: &OpenTransactions) {
    print_line(format_args!("{found}."));
    let Some(first) = found.transactions.first() else { return };
    if first.is_hanging() {
        print_line(format_args!("{}:\n  ottla transactions abort --producer-id {}", first.advice(), first.producer_id));
    } else if first.holds_back() {
        print_line(format_args!("{}.", first.advice()));
    }
    if let Some(client) = first.client.as_deref().filter(|_| first.holds_back()) {
        print_line(format_args!("Its client is {}.", printable(client)));
    }
    print_line("");
    let headings = ["TRANSACTIONAL ID", "PRODUCER", "STATE", "OPEN FOR", "TIMEOUT", "HELD", "PARTITIONS", "WAITING"];
    print_table(&headings, found.transactions.iter().map(row));
    if found.left_out > 0 {
        print_error(&format!(
            "ottla: warning: the list is truncated: {} omitted",
            counted(found.left_out, "partition")
        ));
    }
    if found.groups_incomplete {
        print_error(
            "ottla: warning: some consumer groups were not checked, so the list of blocked groups may be incomplete",
        );
    }
}

fn row(transaction: &OngoingTransaction) -> Vec<String> {
    let groups = Vec::from_iter(transaction.waiting_groups.iter().map(String::as_str)).join(", ");
    vec![
        transaction.transactional_id.clone().unwrap_or_else(|| "-".into()),
        transaction.producer_id.to_string(),
        transaction.state.clone(),
        format_duration(transaction.age_ms),
        transaction.timeout_ms.map_or("-".into(), format_duration),
        grouped(transaction.held_offsets()),
        transaction.places(),
        if groups.is_empty() { "-".into() } else { groups },
    ]
}
