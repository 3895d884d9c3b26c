//! An object store in simulated time, which delays, fails, is away, gives short or wrong bodies, and carries out
//! requests long after their sender has given up.
//!
//! Invariants: a request is carried out by the world, between two steps, whether or not its sender still lives. What is
//! stored is never damaged, as a PUT has a checksum; only answers are.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;
use tokio::sync::oneshot;

/// The longest that a request is under way: more than a broker waits.
const LATE_MS_MAX: u64 = 20_000;

/// How the store treats the requests that it gets now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreMood {
    Sound,
    /// A request takes up to a second and a half.
    Slow,
    /// Half of the requests fail, before or after their effect, or fail at once and have their effect much later.
    Flaky,
    /// Half of the bodies are short, have a changed bit, or come from another place.
    Garbling,
    /// Requests are carried out up to [`LATE_MS_MAX`] later, and answered then.
    Stalling,
    /// Only the PUTs of packs are late: for so long that the keeper may abandon them, while their senders wait.
    Congested,
    /// Away: every request fails.
    Refusing,
    /// Away: no request is carried out or answered. They fail when it is back.
    Silent,
}

/// What a request has done to the objects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreChange {
    Written(String),
    /// With other bytes than it had.
    Overwritten(String),
    Deleted(String),
}

/// The store of one cluster. Clones share it.
#[derive(Clone, Debug)]
pub struct SimulatedStore(Arc<Mutex<StoreState>>);

type StoreResponse = oneshot::Sender<Result<Objects>>;

#[derive(Debug)]
struct StoreState {
    rng: ChaCha12Rng,
    mood: StoreMood,
    now_ms: u64,
    objects: BTreeMap<Path, Bytes>,
    /// By the time at which they are carried out, and their number.
    under_way: BTreeMap<(u64, u64), (Operation, Option<StoreResponse>)>,
    unanswered: Vec<StoreResponse>,
    requests: u64,
}

#[derive(Debug)]
enum Operation {
    Put { path: Path, bytes: Bytes, only_new: bool },
    Get(Path),
    Delete(Path),
    List(Path),
    Fail,
}

type Objects = Vec<(Path, Bytes)>;

impl SimulatedStore {
    pub fn new(seed: u64) -> SimulatedStore {
        let rng = ChaCha12Rng::seed_from_u64(seed);
        let mood = StoreMood::Sound;
        let (objects, under_way, unanswered) = Default::default();
        SimulatedStore(Arc::new(Mutex::new(StoreState {
            rng,
            mood,
            now_ms: 0,
            objects,
            under_way,
            unanswered,
            requests: 0,
        })))
    }

    pub fn set_mood(&self, mood: StoreMood) {
        let mut state = self.0.lock();
        state.mood = mood;
        state.unanswered.clear();
    }

    /// Carries out the requests that are due, up to the first that changes an object.
    pub fn advance(&self, now_ms: u64) -> Option<StoreChange> {
        let state = &mut *self.0.lock();
        state.now_ms = now_ms;
        while let Some(due) = state.under_way.first_entry().filter(|due| due.key().0 <= now_ms) {
            let (operation, sender) = due.remove();
            let (response, change) = state.carry_out(operation);
            if let Some(sender) = sender {
                _ = sender.send(response);
            }
            if change.is_some() {
                return change;
            }
        }
        None
    }

    /// True while a PUT is under way.
    pub fn is_written_to(&self) -> bool {
        self.0.lock().under_way.values().any(|(operation, _)| matches!(operation, Operation::Put { .. }))
    }

    /// The names of the objects in `folder`, without it.
    pub fn names(&self, folder: &str) -> Vec<String> {
        let name = |path: &Path| Some(path.as_ref().strip_prefix(folder)?.strip_prefix('/')?.to_owned());
        self.0.lock().objects.keys().filter_map(name).collect()
    }

    pub fn object(&self, name: &str) -> Option<Bytes> {
        self.0.lock().objects.get(&Path::from(name)).cloned()
    }

    /// Stores an object that no broker has written.
    pub fn plant(&self, name: &str, bytes: Bytes) {
        self.0.lock().objects.insert(Path::from(name), bytes);
    }

    async fn request(&self, operation: Operation) -> Result<Objects> {
        let (sender, response) = oneshot::channel();
        self.0.lock().accept(operation, sender);
        response.await.unwrap_or_else(|_| Err(failure("connection reset")))
    }
}

impl StoreState {
    /// Draws the fate of a request.
    fn accept(&mut self, operation: Operation, sender: StoreResponse) {
        let soon = self.rng.random_range(0..40);
        let late = self.rng.random_range(500..LATE_MS_MAX);
        let is_pack = matches!(&operation, Operation::Put { path, .. } if path.to_string().contains("/packs/"));
        let (effect_ms, failure_ms) = match (self.mood, self.rng.random_range(0..6)) {
            (StoreMood::Silent, _) => return self.unanswered.push(sender),
            (StoreMood::Refusing, _) | (StoreMood::Flaky, 0) => (None, Some(soon)),
            (StoreMood::Flaky, 1) => (Some(soon), Some(soon)),
            (StoreMood::Flaky, 2) => (Some(late), Some(soon)),
            (StoreMood::Stalling, _) => (Some(late), None),
            (StoreMood::Congested, _) if is_pack => (Some(6_500 + late / 5), None),
            (StoreMood::Slow, _) => (Some(late / 13), None),
            _ => (Some(soon), None),
        };
        let mut sender = Some(sender);
        for (after_ms, operation) in [(failure_ms, Operation::Fail), (effect_ms, operation)] {
            let Some(after_ms) = after_ms else { continue };
            self.requests += 1;
            self.under_way.insert((self.now_ms + after_ms, self.requests), (operation, sender.take()));
        }
    }

    fn carry_out(&mut self, operation: Operation) -> (Result<Objects>, Option<StoreChange>) {
        match operation {
            Operation::Put { path, only_new: true, .. } if self.objects.contains_key(&path) => {
                (Err(Error::AlreadyExists { path: path.into(), source: "it is there".into() }), None)
            }
            Operation::Put { path, bytes, .. } => {
                let differs = self.objects.insert(path.clone(), bytes.clone()).is_some_and(|before| before != bytes);
                let change = if differs { StoreChange::Overwritten } else { StoreChange::Written };
                (Ok(Vec::new()), Some(change(path.into())))
            }
            Operation::Get(path) => match self.objects.get(&path) {
                Some(bytes) => (Ok(vec![(path, bytes.clone())]), None),
                None => (Err(Error::NotFound { path: path.into(), source: "it is not there".into() }), None),
            },
            Operation::Delete(path) => {
                (Ok(Vec::new()), self.objects.remove(&path).map(|_| StoreChange::Deleted(path.into())))
            }
            Operation::List(folder) => {
                let inside = self.objects.iter().filter(|(path, _)| path.prefix_matches(&folder));
                (Ok(inside.map(|(path, bytes)| (path.clone(), bytes.clone())).collect()), None)
            }
            Operation::Fail => (Err(failure("503 Slow Down")), None),
        }
    }

    /// The body of an answer that should be `right`.
    fn body(&mut self, right: Bytes) -> Bytes {
        if self.mood != StoreMood::Garbling || right.is_empty() {
            return right;
        }
        let at = self.rng.random_range(0..right.len());
        match self.rng.random_range(0..8) {
            0 => right.slice(..at),
            1 | 2 => {
                let mut changed = right.to_vec();
                changed[at] ^= 1 << self.rng.random_range(0..8);
                changed.into()
            }
            3 => {
                let other = self.objects.values().nth(self.rng.random_range(0..self.objects.len().max(1)));
                other.into_iter().flat_map(|other| other.iter().copied().cycle()).take(right.len()).collect()
            }
            _ => right,
        }
    }
}

fn failure(words: &str) -> Error {
    Error::Generic { store: "simulated", source: words.into() }
}

fn meta((location, bytes): (Path, Bytes)) -> ObjectMeta {
    ObjectMeta { location, last_modified: Default::default(), size: bytes.len() as u64, e_tag: None, version: None }
}

impl fmt::Display for SimulatedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated store")
    }
}

#[async_trait]
impl ObjectStore for SimulatedStore {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let only_new = options.mode == PutMode::Create;
        self.request(Operation::Put { path: location.clone(), bytes: payload.into(), only_new }).await?;
        Ok(PutResult { e_tag: None, version: None, extensions: Default::default() })
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        panic!("an object is written by one PUT")
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let (path, whole) = self.request(Operation::Get(location.clone())).await?.remove(0);
        let size = whole.len() as u64;
        let range = options.range.map_or(Ok(0..size), |range| range.as_range(size));
        let range = range.map_err(|_| failure("416 Range Not Satisfiable"))?;
        let body = self.0.lock().body(whole.slice(range.start as usize..range.end as usize));
        let payload = GetResultPayload::Stream(stream::iter([Ok(body)]).boxed());
        let (attributes, extensions) = Default::default();
        Ok(GetResult { payload, meta: meta((path, whole)), range, attributes, extensions })
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let delete = move |path: Path| {
            let store = store.clone();
            async move { store.request(Operation::Delete(path.clone())).await.map(|_| path) }
        };
        locations.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let store = self.clone();
        let folder = prefix.cloned().unwrap_or_default();
        let listed = stream::once(async move { store.request(Operation::List(folder)).await });
        listed.map_ok(|found| stream::iter(found.into_iter().map(meta).map(Ok))).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let folder = prefix.cloned().unwrap_or_default();
        let found = self.request(Operation::List(folder.clone())).await?;
        let depth = folder.parts().count() + 1;
        let (here, below): (Objects, Objects) = found.into_iter().partition(|(path, _)| path.parts().count() == depth);
        let folders: BTreeSet<Path> = below.iter().map(|(path, _)| path.parts().take(depth).collect()).collect();
        let common_prefixes = folders.into_iter().collect();
        let objects = here.into_iter().map(meta).collect();
        Ok(ListResult { common_prefixes, objects, extensions: Default::default() })
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        panic!("no object is copied")
    }
}
