//! The file in which `ottla dev` notes the topic whose records it is loading. It persists as long as the cluster's
//! data.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::Path;

pub(super) struct ApplyJournal<'a>(pub &'a Path);

impl ApplyJournal<'_> {
    /// The topic that an earlier run did not finish.
    pub(super) fn read(&self) -> Result<Option<String>, String> {
        match fs::read_to_string(self.0) {
            Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|why| self.failure(&why)),
        }
    }

    pub(super) fn write(&self, topic: &str) -> Result<(), String> {
        let write = |mut file: File| file.write_all(topic.as_bytes()).and_then(|()| file.sync_all());
        File::create(self.0).and_then(write).map_err(|why| self.failure(&why))
    }

    /// Removes the journal and syncs its directory, because an entry that reappeared after a power failure would cause
    /// later records to be deleted.
    pub(super) fn clear(&self) -> Result<(), String> {
        let sync = |()| self.0.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all());
        fs::remove_file(self.0).and_then(sync).map_err(|why| self.failure(&why))
    }

    fn failure(&self, why: &std::io::Error) -> String {
        format!("{}: {why}", self.0.display())
    }
}
