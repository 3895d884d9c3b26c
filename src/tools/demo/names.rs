//! The names of the shop's topics and groups.

pub const ORDERS: &str = "shop.orders";
pub const DEAD_LETTERS: &str = "dlq.shop.emails";
pub const LAGGING_GROUP: &str = "shop-analytics";
pub const QUEUE_GROUP: &str = "shop-mailers";
pub(super) const PAYMENTS: &str = "shop.payments";
pub(super) const STOCK: &str = "shop.stock";
pub(super) const EMAILS: &str = "shop.emails";
pub(super) const LATER_EMAILS: &str = "shop.emails.later";
pub(super) const BILLING_GROUP: &str = "shop-billing";
