//! The CSV format of `kafka-consumer-groups --export` and `--from-file`: `topic,partition,offset`, preceded by the
//! group unless the command specifies only one group. Pure.

use std::collections::BTreeMap;

use super::reset::ResetPlan;
use crate::error::ToolError;
use ottla_base::ids::Offset;
use ottla_client::PartitionName;

/// Kafka's tool quotes every field that is longer than this.
const UNQUOTED_LENGTH_MAX: usize = 24;

/// Formats reset plans as CSV, with one line per partition.
pub fn write_plans(plans: &[ResetPlan], with_groups: bool) -> String {
    let mut text = String::new();
    for plan in plans {
        let group = if with_groups { quoted(&plan.group) + "," } else { String::new() };
        let changes = plan.partitions.iter().map(|planned| &planned.change);
        text.extend(changes.map(|it| format!("{group}{},{},{}\n", quoted(&it.topic), it.partition, it.to)));
    }
    text
}

/// Parses the offsets of each group. Lines without a group belong to `only_group`. An error includes the line number.
pub fn read_plans(
    text: &str,
    only_group: Option<&str>,
) -> Result<BTreeMap<String, BTreeMap<PartitionName, Offset>>, ToolError> {
    let mut plans: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
    for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
        let expected = if only_group.is_some() { "topic,partition,offset" } else { "group,topic,partition,offset" };
        let (group, name, offset) =
            row(line, only_group).ok_or_else(|| format!("line {number}: expected {expected}"))?;
        plans.entry(group).or_default().insert(name, offset);
    }
    Ok(plans)
}

/// Parses one line. Only the group field can contain a comma.
fn row(line: &str, only_group: Option<&str>) -> Option<(String, PartitionName, Offset)> {
    let mut fields = line.rsplitn(4, ',').map(|field| unquoted(field.trim()));
    let offset = fields.next()?.parse().ok()?;
    let partition = fields.next()?.parse().ok()?;
    let topic = fields.next()?;
    let group = fields.next().or(only_group.map(str::to_owned))?;
    (!topic.is_empty()).then_some((group, PartitionName { topic, partition }, offset))
}

fn quoted(field: &str) -> String {
    match field.chars().count() > UNQUOTED_LENGTH_MAX || field.contains(|c: char| c <= ',') {
        true => format!("\"{}\"", field.replace('"', "\"\"")),
        false => field.to_owned(),
    }
}

fn unquoted(field: &str) -> String {
    let inside = field.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inside.map_or_else(|| field.to_owned(), |inside| inside.replace("\"\"", "\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_people_save_it() {
        let odd = "a,\"b\"";
        let plans = read_plans(&format!("\u{feff}t,0,5\r\n\r\n{},\"t\", 1 ,6", quoted(odd)), Some("g")).unwrap();
        assert_eq!(plans["g"], [(PartitionName::new("t", 0), 5)].into());
        assert_eq!(plans[odd], [(PartitionName::new("t", 1), 6)].into());
        assert_eq!(read_plans("g,t,0,5\nt,0,5", None).unwrap_err().0, "line 2: expected group,topic,partition,offset");
        assert_eq!(read_plans("\nt,x,5", Some("g")).unwrap_err().0, "line 2: expected topic,partition,offset");
    }
}
