//! Choice of the Nodes that a speaker with summaries watches. Pure: changes of Nodes and summaries go in, changes for the store come out.
//!
//! A speaker watches all Nodes until the summaries agree with them. From then on it watches its own Node, and takes the others
//! from the summaries. So summaries that are incomplete or outdated at startup have no effect. Neither has a summary that
//! disappears: the controller marks the summary of a deleted Node first.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::store::Change;
use super::transform::Object;
use crate::object::ObjectKey;

/// Content of a `NodeSummary`; `None`: the Node was deleted.
pub(super) type Summary = Option<Object>;

/// Objects of one reflector, by name.
#[derive(Debug)]
pub(super) struct Cache<T> {
    /// `None`: not listed.
    pub(super) objects: Option<BTreeMap<Arc<str>, T>>,
    /// The list in progress.
    next: Option<BTreeMap<Arc<str>, T>>,
}

/// Nodes and summaries as a speaker knows them.
#[derive(Debug, Default)]
pub(super) struct NodeWatch {
    own: Arc<str>,
    watched: Cache<Object>,
    summaries: Cache<Summary>,
    /// The Nodes that the store has; `None`: all are watched, and the store has those.
    stored: Option<BTreeMap<Arc<str>, Object>>,
    /// The refresh of the last list of all Nodes.
    refresh: u64,
    /// Whether the summaries are missing, or differ from the stored Nodes.
    differs: bool,
}

// === impl Cache ===

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self { objects: None, next: None }
    }
}

impl<T> Cache<T> {
    /// Applies a change; returns whether the objects may be different now.
    pub(super) fn apply(&mut self, change: Change<T>) -> bool {
        match change {
            Change::Begin(_) => self.next = Some(BTreeMap::new()),
            Change::Listed(key, object) => drop(self.next.get_or_insert_default().insert(key.name, object)),
            Change::Complete => self.objects = self.next.take(),
            Change::Applied(key, object) => drop(self.objects.get_or_insert_default().insert(key.name, object)),
            Change::Gone(key) => drop(self.objects.get_or_insert_default().remove(&key.name)),
            Change::Unknown => *self = Self::default(),
            Change::Denied => {}
        }
        self.next.is_none()
    }
}

// === impl NodeWatch ===

impl NodeWatch {
    pub(super) fn new(own: &str) -> Self {
        Self { own: own.into(), ..Self::default() }
    }

    /// Whether to watch all Nodes instead of only the speaker's own. The caller starts a new watch when this changes.
    pub(super) fn watches_all(&self) -> bool {
        self.stored.is_none()
    }

    /// Whether the summaries in use are wrong: one is missing, or the one of the speaker's Node is outdated.
    pub(super) fn differs(&self) -> bool {
        self.differs
    }

    /// Falls back to watching all Nodes.
    pub(super) fn watch_all(&mut self) {
        (self.stored, self.watched, self.differs) = (None, Cache::default(), false);
    }

    /// Applies a change of the watched Nodes; returns the changes for the store.
    pub(super) fn handle_node(&mut self, change: Change) -> Vec<Change> {
        if let Change::Begin(refresh) = change
            && std::mem::replace(&mut self.refresh, refresh) != refresh
            && !self.watches_all()
        {
            self.watch_all();
            return Vec::new();
        }
        let mut changes = if self.watches_all() { vec![change.clone()] } else { Vec::new() };
        if self.watched.apply(change) {
            changes.extend(self.compare());
        }
        changes
    }

    /// Applies a change of the summaries; returns the changes for the store.
    pub(super) fn handle_summary(&mut self, change: Change<Summary>) -> Vec<Change> {
        if self.summaries.apply(change) { self.compare() } else { Vec::new() }
    }

    fn compare(&mut self) -> Vec<Change> {
        let summaries = self.summaries.objects.as_ref();
        let agree = |nodes: &BTreeMap<Arc<str>, Object>| {
            summaries.is_some_and(|all| all.iter().filter_map(|(name, node)| Some((name, node.as_ref()?))).eq(nodes))
        };
        let mut changes = Vec::new();
        let Some(stored) = &mut self.stored else {
            if self.watched.next.is_none() {
                self.stored = self.watched.objects.take_if(|nodes| agree(nodes));
            }
            return changes;
        };
        let own = self.watched.objects.as_ref().map(|nodes| (&self.own, nodes.get(&self.own)));
        let others = summaries.into_iter().flatten().filter(|(name, _)| **name != self.own);
        for (name, node) in others.map(|(name, node)| (name, node.as_ref())).chain(own) {
            if stored.get(name) == node {
                continue;
            }
            let key = ObjectKey::new("", Arc::clone(name));
            if let Some(node) = node {
                stored.insert(Arc::clone(name), node.clone());
                changes.push(Change::Applied(key, node.clone()));
            } else {
                stored.remove(name);
                changes.push(Change::Gone(key));
            }
        }
        self.differs = !agree(stored);
        changes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::object::Node;

    fn node(drained: bool) -> Object {
        Object::Node(Arc::new(Node { drained, ..Node::default() }))
    }

    fn key(name: &str) -> ObjectKey {
        ObjectKey::new("", name)
    }

    fn list<T: Clone>(names: &[&str], object: &T) -> Vec<Change<T>> {
        let listed = names.iter().map(|name| Change::Listed(key(name), object.clone()));
        std::iter::once(Change::Begin(0)).chain(listed).chain([Change::Complete]).collect()
    }

    /// The speaker of `own`, beside the node `other`, after the first lists.
    fn started(summaries: &[&str]) -> NodeWatch {
        let mut watch = NodeWatch::new("own");
        for change in list(summaries, &Some(node(false))) {
            assert!(watch.handle_summary(change).is_empty());
        }
        for change in list(&["other", "own"], &node(false)) {
            assert_eq!(watch.handle_node(change).len(), 1);
        }
        watch
    }

    #[test]
    fn summaries_count_only_after_all_of_them_have_agreed_with_the_nodes() {
        assert!(started(&["deleted", "other", "own"]).watches_all());
        let mut watch = started(&["own"]);
        for outdated in [true, false] {
            assert!(watch.handle_summary(Change::Applied(key("other"), Some(node(outdated)))).is_empty());
            assert_eq!(watch.watches_all(), outdated);
        }
        let changes = watch.handle_summary(Change::Applied(key("other"), Some(node(true))));
        assert!(matches!(&changes[..], [Change::Applied(_, now)] if *now == node(true)), "{changes:?}");
    }

    #[test]
    fn a_node_goes_with_the_controllers_mark_and_not_with_its_summary() {
        for lost in [Change::Gone(key("other")), Change::Unknown] {
            let mut watch = started(&["other", "own"]);
            assert!(watch.handle_summary(lost).is_empty() && watch.differs());
        }
        let mut watch = started(&["other", "own"]);
        assert!(matches!(&watch.handle_summary(Change::Applied(key("other"), None))[..], [Change::Gone(_)]));
        assert!(watch.handle_summary(Change::Gone(key("other"))).is_empty() && !watch.differs());
    }

    #[test]
    fn the_own_node_does_not_wait_for_the_controller() {
        let mut watch = started(&["other", "own"]);
        let changes: Vec<_> = list(&["own"], &node(true)).into_iter().flat_map(|it| watch.handle_node(it)).collect();
        assert!(matches!(&changes[..], [Change::Applied(..)]) && watch.differs(), "{changes:?}");
        assert!(watch.handle_summary(Change::Applied(key("own"), Some(node(true)))).is_empty() && !watch.differs());
    }

    #[test]
    fn the_store_has_the_nodes_however_late_their_summaries_come() {
        const NAMES: [&str; 4] = ["own", "other", "third", "fourth"];
        for seed in 0..500 {
            let mut random = StdRng::seed_from_u64(seed);
            let mut watch = started(&["other", "own"]);
            let (mut nodes, mut store) = (Cache::default(), Cache::default());
            for change in list(&["other", "own"], &node(false)) {
                nodes.apply(change.clone());
                store.apply(change);
            }
            let (mut late, mut watched_all) = (VecDeque::new(), true);
            for _ in 0..100 {
                let mut changes = Vec::new();
                while std::mem::replace(&mut watched_all, watch.watches_all()) != watched_all {
                    let all = nodes.objects.iter().flatten().filter(|(name, _)| watched_all || &***name == "own");
                    let listed = all.map(|(name, node)| Change::Listed(key(name), node.clone()));
                    let listed = std::iter::once(Change::Begin(0)).chain(listed).chain([Change::Complete]);
                    changes.extend(listed.flat_map(|change| watch.handle_node(change)));
                }
                match random.random_range(0..10) {
                    0 => watch.watch_all(),
                    1..4 => {
                        let name = NAMES[random.random_range(0..NAMES.len())];
                        let now = random.random_bool(0.7).then(|| node(random.random()));
                        let change = now.clone().map_or(Change::Gone(key(name)), |now| Change::Applied(key(name), now));
                        nodes.apply(change.clone());
                        late.push_back(Change::Applied(key(name), now));
                        if watched_all || name == "own" {
                            changes.extend(watch.handle_node(change));
                        }
                    }
                    _ => changes.extend(late.pop_front().into_iter().flat_map(|change| watch.handle_summary(change))),
                }
                // `watch_all` ends the watch, whichever it was.
                watched_all &= !(watch.watches_all() && watch.watched.objects.is_none());
                for change in changes {
                    store.apply(change);
                }
                let own = |cache: &Cache<Object>| cache.objects.as_ref().unwrap().get("own").cloned();
                assert_eq!(own(&store), own(&nodes), "seed {seed}");
                assert!(!late.is_empty() || (store.objects == nodes.objects && !watch.differs()), "seed {seed}");
            }
        }
    }

    #[test]
    fn after_a_restore_from_a_backup_all_nodes_are_listed_again() {
        let mut watch = started(&["other", "own"]);
        assert!(watch.handle_node(Change::Begin(1)).is_empty() && watch.watches_all());
        watch.handle_summary(Change::Applied(key("other"), Some(node(false))));
        assert!(watch.watches_all());
    }
}
