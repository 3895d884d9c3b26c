//! The bucket on a folder and on a store in memory.
