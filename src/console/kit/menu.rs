//! The entries of the menu. Pure.

/// A menu entry. `path` is the first URL path segment of its pages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MenuEntry {
    pub name: &'static str,
    pub path: &'static str,
    /// An SVG path, 20 units wide and high.
    pub(super) icon: &'static str,
}

const fn entry(name: &'static str, path: &'static str, icon: &'static str) -> MenuEntry {
    MenuEntry { name, path, icon }
}

impl MenuEntry {
    pub(crate) const OVERVIEW: MenuEntry = entry("Overview", "", "M2 10h3.5l2-5.5 4.5 11 2.2-5.5H18");
    pub(crate) const BALANCING: MenuEntry =
        entry("Balancing", "balancing", "M10 3v14m-3 0h6M5 5.5h10M5 5.5 2.5 12h5zm10 0L12.5 12h5z");
    pub(crate) const TOPICS: MenuEntry = entry("Topics", "topics", "M3 5h9m3 0h2M3 10h4m3 0h7M3 15h7m3 0h4");
    pub(crate) const GROUPS: MenuEntry = entry(
        "Consumer groups",
        "groups",
        "M2.5 10h5m0 0c3 0 2-5.5 6-5.5M7.5 10c3 0 2 5.5 6 5.5M7.5 10h6m3.5-5.5h.1M17 10h.1M17 15.5h.1",
    );
    pub(crate) const SCHEMAS: MenuEntry =
        entry("Schema registry", "schemas", "M7.5 3C4 3 7 9 3 10c4 1 1 7 4.5 7m5-14c3.5 0 .5 6 4.5 7-4 1-1 7-4.5 7");
    pub(crate) const DEAD_LETTERS: MenuEntry =
        entry("Dead-letter topics", "dead-letters", "M3 5h14v10H3zm0 .5 7 5.5 7-5.5");
    pub(crate) const MIRRORS: MenuEntry = entry("Mirrors", "mirrors", "M7 7h10v10H7zm-1.5 6H3V3h10v2.5");
    pub(crate) const CONNECT: MenuEntry =
        entry("Kafka Connect", "connect", "M2.5 3.5h5v5h-5zm10 8h5v5h-5zM7.5 6H15v5.5M12.5 14H5V8.5");
    pub(crate) const CLIENTS: MenuEntry =
        entry("Clients", "clients", "M7.5 2.5v4m5-4v4M5 6.5h10V9a5 5 0 0 1-10 0zm5 7.5v3.5");
    pub(crate) const REFUSALS: MenuEntry =
        entry("Rejected requests", "refusals", "M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM5 5l10 10");
    pub(crate) const TRANSACTIONS: MenuEntry = entry("Transactions", "transactions", "M3 7h13l-3-3m4 9H4l3 3");
    pub(crate) const USERS: MenuEntry =
        entry("Users", "users", "M10 3a3.2 3.2 0 1 0 0 6.4A3.2 3.2 0 0 0 10 3zM4 17c.5-6 11.5-6 12 0");
    pub(crate) const ROLES: MenuEntry = entry("Roles", "roles", "M3 3h7l7 7-7 7-7-7zm4 4h.1");
    pub(crate) const ACLS: MenuEntry = entry("ACLs", "acls", "M10 2.5 4 5v5c0 4 3 6.5 6 7.5 3-1 6-3.5 6-7.5V5z");
    pub(crate) const QUOTAS: MenuEntry = entry("Quotas", "quotas", "M4.5 16a7.5 7.5 0 1 1 11 0M10 11.5l3-4");

    /// All entries, grouped by heading.
    pub(super) const ALL: [(&str, &[MenuEntry]); 4] = [
        ("", &[Self::OVERVIEW, Self::BALANCING]),
        ("Data", &[Self::TOPICS, Self::GROUPS, Self::SCHEMAS, Self::DEAD_LETTERS, Self::MIRRORS, Self::CONNECT]),
        ("Activity", &[Self::CLIENTS, Self::REFUSALS, Self::TRANSACTIONS]),
        ("Security", &[Self::USERS, Self::ROLES, Self::ACLS, Self::QUOTAS]),
    ];

    /// Returns the entry for the first segment of a URL path, or the overview if the segment is unknown.
    pub(crate) fn of_path(first: &str) -> MenuEntry {
        let mut entries = Self::ALL.iter().flat_map(|(_, entries)| *entries);
        entries.find(|entry| entry.path == first).copied().unwrap_or(Self::OVERVIEW)
    }
}
