//! Tests that a directory and an in-memory store give the same guarantees, and tests for failures specific to a
//! directory.

mod settings;
mod wire;

use std::fs;
use std::path::Path;

use object_store::memory::InMemory;

use super::*;
use ottla_config::Sources;

/// Settings as `name=value` between spaces, without `ottla.tier.`. Names in capitals are variables.
fn config(words: &str) -> Config {
    let pairs = words.split_whitespace().map(|word| word.split_once('=').unwrap());
    let (env, settings): (Vec<_>, Vec<_>) = pairs.partition(|(name, _)| name.starts_with(char::is_uppercase));
    let env = env.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
    let overrides = settings.into_iter().map(|(name, value)| (format!("ottla.tier.{name}"), value.into())).collect();
    Config::load(Sources { env, overrides, ..Sources::default() }).unwrap().config
}

fn in_folder(root: &Path) -> Bucket {
    Bucket::open(&Env::real(), &config(&format!("url=file://{}", root.display()))).unwrap().unwrap()
}

#[track_caller]
fn assert_fails<T: fmt::Debug>(outcome: Result<T, BucketError>, words: &str) {
    assert!(matches!(&outcome, Err(BucketError::Failed(why)) if why.contains(words)), "{outcome:?} lacks {words:?}");
}

#[tokio::test]
async fn every_shelf_keeps_the_same_promises() {
    let root = tempfile::tempdir().unwrap();
    for top in [in_folder(root.path()), Bucket::on(&Env::real(), Arc::new(InMemory::new()), "memory")] {
        let bucket = top.below("c");
        assert_eq!((bucket.list("packs").await, top.folders().await), (Ok(vec![]), Ok(vec![])));
        bucket.put("packs/2", vec!["ab".into(), Bytes::new(), "cd".into()]).await.unwrap();
        bucket.put("packs2/1", vec![]).await.unwrap();
        bucket.create("packs/10", "x".into()).await.unwrap();
        assert_eq!(bucket.create("packs/10", "y".into()).await, Err(BucketError::Exists));
        assert_eq!(bucket.get("packs/10").await.unwrap(), "x");
        assert_eq!(bucket.get("packs2/1").await.unwrap(), "");
        assert_eq!(bucket.get("packs/3").await, Err(BucketError::NotFound));
        assert_eq!(bucket.get_range("packs/2", 1..4).await.unwrap(), "bcd");
        assert_fails(bucket.get_range("packs/2", 1..5).await, "c/packs/2: the object has 4 bytes");
        let listed = [("10", 1), ("2", 4)].map(|(name, bytes)| StoredObject { name: name.into(), bytes });
        assert_eq!(bucket.list("packs").await.unwrap(), listed);
        assert_eq!(top.list("").await.unwrap()[2].name, "c/packs2/1");
        assert_eq!(top.folders().await.unwrap(), ["c"]);
        assert_fails(bucket.read_only().below("packs").delete("2").await, "is opened read-only");
        assert_fails(bucket.read_only().put("new", vec![]).await, "is opened read-only");
        assert_fails(bucket.get("../c/packs/2").await, "is not a valid object name");
        assert_fails(bucket.list("..").await, "is not a valid object name");
        for _ in 0..2 {
            bucket.delete("packs/2").await.unwrap();
        }
        assert_eq!(bucket.get_range("packs/2", 0..1).await, Err(BucketError::NotFound));
        // A store's error for a range beyond the end looks like any other, and is retried.
        let failed = top.requests().failed;
        assert!(matches!(failed, 1 | 4), "{failed}");
        assert_eq!(top.requests(), BucketRequestCounts { put: 4, get: 5 + failed, delete: 2, list: 5, failed });
    }
}

#[tokio::test]
async fn a_folder_that_is_not_mounted_is_neither_empty_nor_made() {
    let mount = tempfile::tempdir().unwrap();
    let root = mount.path().join("tier");
    let words = "mount or create it";
    let bucket = in_folder(&root);
    assert_fails(bucket.put("a/b", vec![]).await, words);
    assert_fails(bucket.get("a/b").await, words);
    assert_fails(bucket.delete("a/b").await, words);
    assert_fails(bucket.list("a").await, words);
    assert_fails(bucket.folders().await, words);
    fs::create_dir(&root).unwrap();
    bucket.put("a/b", vec![]).await.unwrap();
}

#[tokio::test]
async fn what_a_crash_has_left_of_an_object_goes_with_it() {
    let root = tempfile::tempdir().unwrap();
    let bucket = in_folder(root.path());
    let partial = root.path().join(".partial");
    bucket.put("packs/1", vec![]).await.unwrap();
    for name in ["packs#1#00", "packs#12#00", "old#00"] {
        fs::write(partial.join(name), "records").unwrap();
    }
    fs::File::open(partial.join("old#00")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    bucket.delete("packs/1").await.unwrap();
    let left: Vec<_> = fs::read_dir(partial).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, ["packs#12#00"]);
    assert_eq!(bucket.list("").await.unwrap(), []);
}
