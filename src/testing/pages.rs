//! The architecture, tested: layers, walls, sizes, module docs, generated documents.
//!
//! The tables below are the architecture; `docs/ARCHITECTURE.md` repeats the first one in prose and is compared with
//! it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::sources::{code, root, sources};

/// Every top-level module with the modules it may import. Downwards only; nothing may import what is not listed.
const LAYERS: &[(&str, &str)] = &[
    ("ids", ""),
    ("error", "ids"),
    ("env", "ids"),
    ("metrics", ""),
    ("sabotage", ""),
    ("config", "ids error"),
    ("records", "ids error"),
    ("wire", "ids error env"),
    ("security", "env config"),
    ("storage", "ids error env metrics sabotage records"),
    ("peer", "env config wire security"),
    ("metadata", "ids error env sabotage wire security storage peer"),
    ("partitions", "ids error env metrics sabotage config records wire storage peer metadata"),
    ("coordinator", "ids error env sabotage config records metadata partitions"),
    ("api", "ids error env sabotage config records wire security storage peer metadata partitions coordinator metrics"),
    ("network", "ids error env config wire security api"),
    ("http", "ids error env metrics config metadata partitions coordinator api network"),
    (
        "server",
        "ids error env metrics config wire security storage peer metadata partitions coordinator api network http",
    ),
    ("offline", "ids env config records security storage peer metadata coordinator"),
    ("doctor", "error env records wire"),
    ("redrive", "ids error env config records security peer"),
    ("tools", "ids error peer"),
    ("topic_restore", "ids error env records peer offline redrive"),
    ("cli", "ids error env config api peer server metrics offline doctor redrive tools topic_restore"),
    ("main", "cli"),
    ("testing", "error config api metrics offline"),
];

/// Narrower than a layer: which files of a module may reach into another. (importer prefix, imported prefix) pairs
/// allowed.
const NARROW: &[(&str, &str, &[&str])] = &[
    // The quorum's log is the only thing in metadata that stores bytes.
    ("metadata", "storage", &["src/metadata/quorum/"]),
    // What a wire looks like is of no concern to a decision.
    ("metadata", "wire", &["src/metadata/quorum/", "src/metadata/remote.rs", "src/metadata/cluster_tests.rs"]),
    // Handlers see what an append returned, and nothing else of storage.
    ("api", "storage", &["src/api/handlers/produce.rs"]),
];

/// Outside crates behind a wall: crate, and the only files that may name it.
const WALLS: &[(&str, &[&str])] = &[
    ("rocksdb", &["src/storage/engine/rocks.rs", "src/storage/engine/frozen.rs", "src/storage/engine/small_store.rs"]),
    ("openraft", &["src/metadata/quorum/"]),
    ("openraft_rt", &["src/metadata/quorum/"]),
    (
        "kafka_protocol",
        &[
            "src/wire/",
            "src/peer",
            "src/metadata/remote.rs",
            "src/metadata/inquiry.rs",
            "src/metadata/voters.rs",
            "src/partitions/fetcher",
            "src/api/",
            "src/doctor/",
            "src/redrive/",
            "src/tools/",
            "src/topic_restore/live_topic.rs",
            "src/server/authorizer_tests.rs",
        ],
    ),
    ("clap", &["src/cli/"]),
    ("metrics_exporter_prometheus", &["src/http/"]),
    ("hyper", &["src/http/", "src/peer/web.rs"]),
    ("snap", &["src/records/compression.rs"]),
    ("lz4", &["src/records/compression.rs"]),
    ("lz4_flex", &["src/records/compression.rs"]),
    ("zstd", &["src/records/compression.rs"]),
    ("flate2", &["src/records/compression.rs"]),
    ("crc32c", &["src/records/", "src/storage/engine/", "src/api/telemetry/instances.rs"]),
    ("crc_fast", &["src/records/checksum.rs"]),
    ("memmap2", &["src/storage/engine/direct.rs"]),
    ("rustix", &["src/storage/dirs.rs", "src/storage/engine/volume.rs", "src/server/descriptors.rs"]),
    ("rustls", &["src/security/"]),
    ("tokio_rustls", &["src/security/tls.rs", "src/security/tls/record_stream.rs"]),
    ("aws_lc_rs", &["src/security/"]),
    ("x509_parser", &["src/security/names.rs", "src/security/trust.rs"]),
    ("p12_keystore", &["src/security/stores/pkcs12.rs"]),
    ("openssl", &["src/security/"]),
    ("fancy_regex", &["src/config/java_pattern.rs"]),
    ("regex", &["src/config/subscriptions.rs", "src/coordinator/pattern/mod.rs", "src/tools/topics.rs"]),
    ("nix", &["src/env/duplex.rs"]),
    ("socket2", &["src/env.rs"]),
    ("tikv_jemallocator", &["src/lib.rs"]),
];

const LINES_MAX: usize = 800;
const LINE_LENGTH_MAX: usize = 120;
/// Files whose length is a table's.
const TABLES: &[&str] = &["src/config/table.rs"];

/// The top-level module a file belongs to: `src/api/table.rs` → `api`.
fn module_of(file: &str) -> &str {
    let inside = file.strip_prefix("src/").unwrap_or(file);
    inside.split(['/', '.']).next().unwrap_or(inside)
}

/// Every `crate::x` a file names, also in braces after `use crate::{`.
fn imports(text: &str) -> Vec<String> {
    let joined: String = code(text).collect::<Vec<_>>().join("\n");
    let mut found = Vec::new();
    for (at, _) in joined.match_indices("crate::") {
        let before = joined[..at].chars().next_back();
        if before.is_some_and(|c| c.is_alphanumeric() || c == '_') {
            continue;
        }
        let rest = &joined[at + "crate::".len()..];
        if let Some(list) = rest.strip_prefix('{') {
            let mut depth = 0;
            for part in list.split_inclusive([',', '{', '}']) {
                let name = part.trim().trim_end_matches([',', '{', '}']).trim();
                if depth == 0 && !name.is_empty() {
                    found.push(name.split("::").next().unwrap_or(name).to_owned());
                }
                depth += part.matches('{').count() as i32 - part.matches('}').count() as i32;
                if depth < 0 {
                    break;
                }
            }
        } else {
            found.push(rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect());
        }
    }
    found
}

#[test]
fn imports_point_downwards() {
    let layers: BTreeMap<&str, &str> = LAYERS.iter().copied().collect();
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        let module = module_of(&file);
        if module == "lib" {
            continue;
        }
        let Some(allowed) = layers.get(module) else {
            wrong.push(format!("{file}: module `{module}` has no row in LAYERS"));
            continue;
        };
        for import in imports(&text) {
            if import == module || !layers.contains_key(import.as_str()) {
                continue;
            }
            if !allowed.split(' ').any(|allowed| allowed == import) {
                wrong.push(format!("{file}: `{module}` may not import `{import}`"));
            }
            let narrow = NARROW.iter().find(|(from, to, _)| *from == module && *to == import);
            if let Some((_, _, files)) = narrow
                && !files.iter().any(|prefix| file.starts_with(prefix))
            {
                wrong.push(format!("{file}: only {files:?} may import `{import}` in `{module}`"));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn no_module_imports_one_above_it() {
    let position = |name: &str| LAYERS.iter().position(|(module, _)| *module == name);
    for (module, allowed) in LAYERS {
        for import in allowed.split_whitespace() {
            assert!(position(import) < position(module), "LAYERS: {module} imports {import}, which stands below it");
        }
    }
}

#[test]
fn outside_crates_stay_behind_their_walls() {
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        if file == "src/testing/tidy.rs" {
            continue;
        }
        for (krate, allowed) in WALLS {
            let named = code(&text).any(|line| names_crate(line, krate));
            if named && !allowed.iter().any(|prefix| file.starts_with(prefix)) {
                wrong.push(format!("{file}: names `{krate}`, which only {allowed:?} may"));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn names_crate(line: &str, krate: &str) -> bool {
    line.match_indices(krate).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = &line[at + krate.len()..];
        let starts = !before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':' || c == '.' || c == '"');
        starts && after.starts_with("::")
    })
}

#[test]
fn the_top_level_holds_what_was_agreed() {
    const AGREED: &[&str] = &[
        "CONTRIBUTING.md",
        "Cargo.lock",
        "Cargo.toml",
        "LICENSE",
        "README.md",
        "compat-tests",
        "docker",
        "docs",
        "scripts",
        "src",
    ];
    let ignored = fs::read_to_string(root().join(".gitignore")).unwrap();
    let ignored: Vec<&str> = ignored.lines().map(|line| line.trim_matches('/')).collect();
    let listed = fs::read_dir(root()).unwrap().map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned());
    let agreed = |name: &str| name.starts_with('.') || AGREED.contains(&name) || ignored.contains(&name);
    let more: Vec<String> = listed.filter(|name| !agreed(name)).collect();
    assert!(more.is_empty(), "not agreed: {more:?}");
}

#[test]
fn files_open_with_their_purpose_and_stay_readable() {
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        if !text.starts_with("//!") {
            wrong.push(format!("{file}: does not open with `//!`"));
        }
        let lines = text.lines().count();
        if lines > LINES_MAX && !TABLES.contains(&file.as_str()) {
            wrong.push(format!("{file}: {lines} lines, the limit is {LINES_MAX}"));
        }
        for (number, line) in text.lines().enumerate() {
            if line.chars().count() > LINE_LENGTH_MAX && !line.contains("\"") {
                wrong.push(format!("{file}:{}: longer than {LINE_LENGTH_MAX}", number + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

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
    assert!(held == generated, "docs/{name} is not current: run scripts/fix (or UPDATE=1 cargo test tidy)");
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
    is_current("apis.md", &ottla_api::apis_markdown());
    is_current("configuration.md", &ottla_config::configuration_markdown());
    is_current("metrics.md", &ottla_metrics::metrics_markdown());
    is_current("prometheus/alerts.yml", &ottla_metrics::alert_rules());
    is_current("grafana/dashboard.json", &ottla_metrics::dashboard_json());
    has_current_table("monitoring.md", &ottla_metrics::alerts_markdown());
    has_current_table("monitoring.md", &ottla_metrics::panels_markdown());
    has_current_table("troubleshooting.md", &ottla_metrics::conditions_markdown());
}

#[test]
fn the_architecture_document_names_every_layer() {
    let text = fs::read_to_string(root().join("docs/ARCHITECTURE.md")).unwrap_or_default();
    let row = |module: &str| text.lines().any(|line| line.starts_with('|') && line.contains(&format!("`{module}`")));
    for (module, allowed) in LAYERS {
        if matches!(*module, "main" | "testing") {
            continue;
        }
        assert!(row(module), "docs/ARCHITECTURE.md: no row for `{module}`");
        let line = text.lines().find(|line| line.starts_with(&format!("| `{module}`"))).unwrap_or_default();
        for import in allowed.split_whitespace() {
            assert!(
                line.contains(&format!("`{import}`")),
                "docs/ARCHITECTURE.md: the row of `{module}` lacks `{import}`"
            );
        }
    }
    assert!(Path::new(&root().join("docs/decisions")).is_dir());
}

/// Every page that people read, with its text.
fn pages() -> Vec<(PathBuf, String)> {
    let mut pages =
        vec![root().join("README.md"), root().join("CONTRIBUTING.md"), root().join("compat-tests/README.md")];
    for folder in ["docs", "docs/decisions"] {
        let entries = fs::read_dir(root().join(folder)).unwrap().map(|entry| entry.unwrap().path());
        pages.extend(entries.filter(|path| path.extension().is_some_and(|extension| extension == "md")));
    }
    pages.into_iter().map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

#[test]
fn links_between_pages_lead_somewhere() {
    let mut wrong = Vec::new();
    for (page, text) in pages() {
        for (at, _) in text.match_indices("](") {
            let target = text[at + 2..].split([')', '#']).next().unwrap_or_default();
            let outside = target.contains("://") || target.is_empty();
            if !outside && !page.parent().unwrap().join(target).exists() {
                wrong.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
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
    let mut wrong = Vec::new();
    for (page, text) in pages() {
        let name = page.file_name().unwrap().to_string_lossy();
        for quote in quoted(&text) {
            let words = quote.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let metrics = words.filter(|word| word.starts_with("kafka_") || word.starts_with("ottla_"));
            // What clients push is named by them.
            let known = |word: &str| {
                word.starts_with("kafka_client_")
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
