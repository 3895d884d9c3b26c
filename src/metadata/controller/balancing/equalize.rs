//! Evens out replicas or leaderships across the open brokers, until no broker can transfer one to a broker that has at
//! least two fewer.
//!
//! The most loaded broker transfers to the least loaded broker that is allowed to take something from it. If there is
//! none, a search looks for a chain of transfers through other brokers. If there is no chain, all brokers that the
//! search reached are as balanced as the rules allow. Every transfer or chain lowers the sum of the squared counts, so
//! the algorithm terminates. Pure.

use std::cmp::Reverse;
use std::collections::VecDeque;

use super::layout::{ClusterLayout, LoadDimension, PartitionRow};

/// Which replicas or leaderships may be transferred.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EqualizerScope {
    /// Only those that cost no additional move: replicas that are being copied anyway, and the leaderships of their
    /// partitions.
    Moving,
    All,
}

/// Evens out the replicas or leaderships of one topic. If `topic` is `None`, evens out the per-broker totals without
/// making any topic less balanced.
pub fn equalize(layout: &mut ClusterLayout, what: LoadDimension, topic: Option<usize>, reach: EqualizerScope) {
    let unsettled = layout.open();
    let mut equalizer = Equalizer { layout, what, topic, reach, unsettled, held: Vec::new(), cursors: Vec::new() };
    if equalizer.widest_gap().is_none() {
        return;
    }
    equalizer.index_partitions();
    if equalizer.held.iter().all(Vec::is_empty) {
        return;
    }
    while let Some((from, lower)) = equalizer.widest_gap() {
        match lower.iter().find_map(|to| Some((equalizer.next_to_transfer(from, *to)?, *to))) {
            Some((row, to)) => equalizer.pass(TransferStep { row, from, to }),
            None => equalizer.transfer_along_chain(from, &lower),
        }
    }
}

/// A single transfer between two brokers.
#[derive(Clone, Copy)]
struct TransferStep {
    row: usize,
    from: usize,
    to: usize,
}

struct Equalizer<'a> {
    layout: &'a mut ClusterLayout,
    what: LoadDimension,
    topic: Option<usize>,
    reach: EqualizerScope,
    unsettled: Vec<usize>,
    /// The rows of each broker, cheapest first. Includes rows that the broker has since transferred away.
    held: Vec<Vec<usize>>,
    /// Indexed by `from * brokers + to`: how many entries of `held[from]` were found not to fit `to`. A chain search
    /// examines all entries again.
    cursors: Vec<u32>,
}

impl Equalizer<'_> {
    /// Returns a broker's count, followed by its total as a tiebreaker.
    fn level(&self, host: usize) -> (u32, u32) {
        let total = self.layout.total(self.what, host);
        (self.topic.map_or(total, |topic| self.layout.count(self.what, topic, host)), total)
    }

    /// Returns the most loaded broker, and the brokers that have at least two fewer, least loaded first.
    fn widest_gap(&self) -> Option<(usize, Vec<usize>)> {
        let from = self.unsettled.iter().copied().max_by_key(|host| (self.level(*host), Reverse(*host)))?;
        let most = self.level(from).0;
        let mut lower: Vec<usize> = self.unsettled.iter().copied().filter(|to| self.level(*to).0 + 2 <= most).collect();
        lower.sort_by_cached_key(|to| self.level(*to));
        (!lower.is_empty()).then_some((from, lower))
    }

    fn index_partitions(&mut self) {
        let ClusterLayout { hosts, topics, rows, .. } = &*self.layout;
        self.held = vec![Vec::new(); hosts.len()];
        self.cursors = vec![0; hosts.len() * hosts.len()];
        for place in self.topic.map_or(0..rows.len(), |topic| topics[topic].1.clone()) {
            for host in &rows[place].now {
                if self.holds(&rows[place], *host) {
                    self.held[*host].push(place);
                }
            }
        }
        for (host, held) in self.held.iter_mut().enumerate() {
            // Within a topic, partitions are picked regardless of size, so that sizes stay mixed. To even out the
            // totals, the smallest are copied.
            let bytes = |row: &PartitionRow| if self.topic.is_none() { row.bytes } else { 0 };
            held.sort_by_cached_key(|row| (!is_moving(self.what, &rows[*row], host), bytes(&rows[*row])));
        }
    }

    /// True if the broker has a replica or the leadership of this partition and may transfer it.
    fn holds(&self, row: &PartitionRow, host: usize) -> bool {
        let has = match self.what {
            LoadDimension::Replica => row.now.contains(&host),
            LoadDimension::Leadership => row.now.first() == Some(&host),
        };
        has && ((self.reach == EqualizerScope::All && row.is_free()) || is_moving(self.what, row, host))
    }

    /// True if the replica or leadership that `from` holds for the partition may move to `to`.
    fn fits(&self, row: &PartitionRow, from: usize, to: usize) -> bool {
        let count = |host| self.layout.count(self.what, row.topic, host);
        let is_allowed = match self.what {
            LoadDimension::Replica => self.layout.may_move(row, from, to),
            LoadDimension::Leadership => row.now.contains(&to),
        };
        is_allowed && (self.topic.is_some() || count(from) > count(to))
    }

    fn may_transfer(&self, TransferStep { row, from, to }: TransferStep) -> bool {
        let row = &self.layout.rows[row];
        self.fits(row, from, to) && self.holds(row, from)
    }

    fn next_to_transfer(&mut self, from: usize, to: usize) -> Option<usize> {
        let cursor = from * self.held.len() + to;
        let rest = &self.held[from][self.cursors[cursor] as usize..];
        let at = rest.iter().position(|row| self.may_transfer(TransferStep { row: *row, from, to }));
        self.cursors[cursor] += at.unwrap_or(rest.len()) as u32;
        Some(rest[at?])
    }

    fn pass(&mut self, TransferStep { row, from, to }: TransferStep) {
        match self.what {
            LoadDimension::Replica => self.layout.move_replica(row, Some(from), to),
            LoadDimension::Leadership => self.layout.prefer(row, to),
        }
        self.held[to].push(row);
    }

    /// Makes one transfer from `from` to one of `lower` through other brokers. If there is no such chain, marks all
    /// reachable brokers as settled.
    fn transfer_along_chain(&mut self, from: usize, lower: &[usize]) {
        let chain = match self.search(from, lower) {
            Ok(chain) => chain,
            Err(unreached) => return self.unsettled = unreached,
        };
        for (done, link) in chain.iter().enumerate() {
            if !self.may_transfer(*link) {
                // Two links involve the same partition or topic and are mutually exclusive.
                chain[..done].iter().rev().for_each(|it| self.pass(TransferStep { from: it.to, to: it.from, ..*it }));
                return self.unsettled.retain(|host| *host != from);
            }
            self.pass(*link);
        }
    }

    /// Returns the shortest chain, last link first, or as the error the brokers that no chain reaches.
    fn search(&self, start: usize, lower: &[usize]) -> Result<Vec<TransferStep>, Vec<usize>> {
        let mut unreached: Vec<usize> = self.unsettled.iter().copied().filter(|host| *host != start).collect();
        let mut reached_by = vec![None; self.held.len()];
        let mut queue = VecDeque::from([start]);
        while let Some(from) = queue.pop_front() {
            for row in self.held[from].iter().copied().filter(|row| self.holds(&self.layout.rows[*row], from)) {
                while let Some(at) = unreached.iter().position(|to| self.fits(&self.layout.rows[row], from, *to)) {
                    let to = unreached.remove(at);
                    reached_by[to] = Some(TransferStep { row, from, to });
                    if lower.contains(&to) {
                        return Ok(std::iter::successors(reached_by[to], |link| reached_by[link.from]).collect());
                    }
                    queue.push_back(to);
                }
            }
        }
        Err(unreached)
    }
}

fn is_moving(what: LoadDimension, row: &PartitionRow, host: usize) -> bool {
    match what {
        LoadDimension::Replica => !row.before.contains(&host),
        LoadDimension::Leadership => row.now != row.before,
    }
}
