//! Quotas on the rate of new connections from an address (KIP-612).
//!
//! Invariants: only addresses with a quota are tracked, and at most [`ADDRESSES_MAX`] of them. A host name in a quota
//! stands for the addresses it had when the quota was set or the broker started, as in Kafka.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use parking_lot::Mutex;

use super::window::{Samples, Windows};
use ottla_metadata::{CONNECTION_CREATION_RATE, ClientQuotas, QuotaEntity};

/// The maximum number of addresses that are tracked at a time.
const ADDRESSES_MAX: usize = 10_000;

/// The quotas of addresses, in connections per second.
#[derive(Clone, Default, Debug)]
pub struct AddressLimits {
    by_address: HashMap<IpAddr, f64>,
    default: Option<f64>,
}

impl AddressLimits {
    /// The cluster's quotas for addresses, and its quotas for host names, which still have to be resolved.
    pub fn of(quotas: &ClientQuotas) -> (AddressLimits, BTreeMap<String, f64>) {
        let mut limits = AddressLimits::default();
        let mut names = BTreeMap::new();
        for (entity, quotas) in quotas.iter() {
            let (QuotaEntity::Ip(name), Some(value)) = (entity, quotas.get(CONNECTION_CREATION_RATE)) else { continue };
            match name.as_ref().map(|name| (name, name.parse::<IpAddr>())) {
                None => limits.default = Some(value.0),
                Some((_, Ok(address))) => limits.add(address, value.0),
                Some((name, Err(_))) => drop(names.insert(name.clone(), value.0)),
            }
        }
        (limits, names)
    }

    /// Adds a quota for an address unless it already has one: address quotas take precedence over host name quotas.
    pub fn add(&mut self, address: IpAddr, rate: f64) {
        self.by_address.entry(address.to_canonical()).or_insert(rate);
    }

    /// True if no quota is set.
    pub fn is_empty(&self) -> bool {
        self.by_address.is_empty() && self.default.is_none()
    }

    /// The quota of an address.
    pub fn bound(&self, address: IpAddr) -> Option<f64> {
        self.by_address.get(&address).copied().or(self.default)
    }
}

/// The recent connections of each address.
#[derive(Default)]
pub struct AddressMeters {
    by_address: Mutex<HashMap<IpAddr, (Samples, u64)>>,
}

impl AddressMeters {
    /// Records a connection, and returns the milliseconds by which it is too early for the quota. A connection that is
    /// too early is not counted.
    pub fn connected(&self, address: IpAddr, windows: Windows, bound: f64, now_ms: u64) -> u64 {
        let mut by_address = self.by_address.lock();
        if by_address.len() >= ADDRESSES_MAX && !by_address.contains_key(&address) {
            let age_max_ms = windows.count as u64 * windows.window_ms;
            by_address.retain(|_, (_, used_ms)| now_ms.saturating_sub(*used_ms) < age_max_ms);
            if by_address.len() >= ADDRESSES_MAX {
                by_address.clear();
            }
        }
        let (samples, used_ms) = by_address.entry(address).or_default();
        *used_ms = now_ms;
        samples.record(windows, 1.0, now_ms);
        let wait_ms = samples.wait_ms(windows, bound, now_ms);
        if wait_ms > 0 {
            samples.record(windows, -1.0, now_ms);
        }
        wait_ms.min(windows.window_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS: Windows = Windows { count: 11, window_ms: 1000 };

    #[test]
    fn refused_connections_are_not_counted() {
        let meters = AddressMeters::default();
        let address = IpAddr::from([10, 0, 0, 1]);
        let waits: Vec<u64> = (0..22).map(|_| meters.connected(address, WINDOWS, 2.0, 0)).collect();
        // Ten whole windows of two a second, then 21 ÷ 10 s is too fast by 0.1 ÷ 2 × 10 s.
        assert_eq!(waits[..20], [0; 20]);
        assert_eq!(waits[20..], [500, 500]);
        assert_eq!(meters.connected(address, WINDOWS, 2.0, 500), 0, "after that it may");
        assert_eq!(meters.connected(IpAddr::from([10, 0, 0, 2]), WINDOWS, 2.0, 0), 0);
    }
}
