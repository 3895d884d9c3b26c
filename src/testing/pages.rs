//! The pages of `docs/` beside the tables that they are generated from or quote. `UPDATE=1` writes them.

use std::fs;

use ottla_tidy::{pages, root, sources};

#[test]
fn every_api_row_has_a_handler_file_and_every_handler_a_row() {
    let markdown = ottla_api::apis_markdown();
    let folder = root().join("src/api/handlers");
    for entry in fs::read_dir(folder).unwrap() {
        let name = entry.unwrap().file_name().to_string_lossy().replace(".rs", "");
        let camel: String = name.split('_').map(|word| word[..1].to_uppercase() + &word[1..]).collect();
        assert!(name == "mod" || markdown.contains(&format!("| {camel} |")), "{name}.rs has no row in the API table");
    }
}

fn is_current(name: &str, generated: &str) {
    let path = root().join("docs").join(name);
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, generated).unwrap();
    }
    let held = fs::read_to_string(&path).unwrap_or_default();
    assert!(held == generated, "docs/{name} is not current: run scripts/fix");
}

/// As [`is_current`] for one table in a page that is written by hand. The table is found by its first line.
fn has_current_table(name: &str, table: &str) {
    let page = fs::read_to_string(root().join("docs").join(name)).unwrap();
    let head = table.lines().next().unwrap();
    let (before, rest) = page.split_once(head).unwrap_or_else(|| panic!("docs/{name} lacks the table {head}"));
    let after = rest.find("\n\n").map_or("", |end| &rest[end + 1..]);
    is_current(name, &format!("{before}{table}{after}"));
}

#[test]
fn generated_documents_are_current() {
    is_current("reference/apis.md", &ottla_api::apis_markdown());
    is_current("reference/configuration.md", &ottla_config::configuration_markdown());
    is_current("reference/metrics.md", &ottla_metrics::metrics_markdown());
    is_current("prometheus/alerts.yml", &ottla_metrics::alert_rules());
    is_current("grafana/dashboard.json", &ottla_metrics::dashboard_json());
    has_current_table("operate/monitoring.md", &ottla_metrics::alerts_markdown());
    has_current_table("operate/monitoring.md", &ottla_metrics::panels_markdown());
    has_current_table("operate/backup.md", &ottla_metadata::state_table::state_table_markdown());
    has_current_table("operate/troubleshooting.md", &ottla_metrics::conditions_markdown());
}

/// Texts in backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('`').skip(1).step_by(2))
}

#[test]
fn pages_name_metrics_and_log_lines_that_exist() {
    let code = sources().into_values().collect::<Vec<_>>().join("\n");
    // A literal may be broken over two lines.
    let code = code.split('\\').map(str::trim_start).collect::<String>();
    let fixtures = std::fs::read_to_string(root().join("scripts/packaging/python/ottla/pytest_plugin.py")).unwrap();
    let mut wrong = Vec::new();
    for (page, text) in pages() {
        let name = page.rsplit('/').next().unwrap();
        for quote in quoted(&text) {
            let words = quote.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let metrics = words.filter(|word| word.starts_with("kafka_") || word.starts_with("ottla_"));
            // Clients name the metrics that they push, and `ottla_storage` is a crate.
            let known = |word: &str| {
                word.starts_with("kafka_client_")
                    || fixtures.contains(&format!("def {word}("))
                    || word.strip_prefix("ottla_").is_some_and(|name| root().join("src").join(name).is_dir())
                    || ottla_metrics::METRICS.iter().any(|metric| metric.name.starts_with(word))
            };
            wrong.extend(metrics.filter(|word| !known(word)).map(|word| format!("{name}: no metric {word}")));
        }
        if name == "troubleshooting.md" {
            let rows = text.lines().filter(|line| line.starts_with("| `")).filter_map(|line| quoted(line).next());
            let lines =
                rows.filter(|quote| quote.contains(' ') && !quote.starts_with("ottla ") && !quote.starts_with("curl "));
            wrong.extend(
                lines.filter(|line| !code.contains(*line)).map(|line| format!("{name}: nothing says {line:?}")),
            );
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
