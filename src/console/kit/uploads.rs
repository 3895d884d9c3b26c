//! An in-memory store on this node for small files that users have uploaded for use on later pages.
//!
//! Invariants: a file is returned only to its owner. The oldest files are evicted to make space for new ones.

use std::sync::Arc;

use parking_lot::Mutex;

const FILES_MAX: usize = 32;
const FILES_PER_OWNER_MAX: usize = 8;

/// The files, the oldest first. The caller limits their size.
#[derive(Default)]
pub(crate) struct Uploads(Mutex<Vec<UploadedFile>>);

struct UploadedFile {
    owner: Arc<str>,
    id: String,
    text: Arc<str>,
}

impl Uploads {
    pub(crate) fn insert(&self, owner: &Arc<str>, id: &str, text: Arc<str>) {
        let mut files = self.0.lock();
        let own = Vec::from_iter((0..files.len()).filter(|at| files[*at].owner == *owner));
        if own.len() >= FILES_PER_OWNER_MAX {
            files.remove(own[0]);
        } else if files.len() >= FILES_MAX {
            files.remove(0);
        }
        files.push(UploadedFile { owner: Arc::clone(owner), id: id.to_owned(), text });
    }

    pub(crate) fn find(&self, owner: &Arc<str>, id: &str) -> Option<Arc<str>> {
        self.0.lock().iter().find(|file| file.owner == *owner && file.id == id).map(|file| Arc::clone(&file.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_neither_reads_nor_evicts_the_files_of_another() {
        let uploads = Uploads::default();
        let [alice, bob] = ["alice", "bob"].map(Arc::<str>::from);
        uploads.insert(&alice, "a", "text".into());
        (0..100).for_each(|id| uploads.insert(&bob, &id.to_string(), "other".into()));
        assert_eq!(uploads.find(&alice, "a").as_deref(), Some("text"));
        assert_eq!(["a", "91", "92"].map(|id| uploads.find(&bob, id).is_some()), [false, false, true]);
        (0..100).for_each(|user| uploads.insert(&user.to_string().into(), "id", "".into()));
        assert_eq!(uploads.0.lock().len(), FILES_MAX);
    }
}
