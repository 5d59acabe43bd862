//! Transitions: the messages that take the members of an update group from one set of routes to another.
//!
//! Each item to send has a position: first the withdrawals, then by family the announcements and the end marker. Each member is at such a
//! position, and the items of a message depend only on the position at which it begins. So members read the same messages at their own
//! pace: the first one encodes, the others copy, and a member that lags behind the cache encodes for itself.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use bytes::{Buf, BytesMut};
use ipnet::IpNet;

use super::delta::Delta;
use super::export::Export;
use super::{PeerId, RouteSet};
use crate::wire::{Family, Packer, PerFamily, RefreshKind, RouteRefresh, Template, encode_end_of_rib};

/// Size in octets of the cache of messages for lagging members: enough for 100,000 IPv4 prefixes.
const CACHE_SIZE: usize = 512 * 1024;

/// Kind of a transition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The difference of two sets, and End-of-RIB of the families whose initial update it completes.
    Update(PerFamily<bool>),
    /// All routes of a family again, for a peer that asked for them.
    Refresh(Family),
}

/// The difference of two route sets, while it is being sent to members of an update group.
#[derive(Debug)]
pub(super) struct Transition {
    pub(super) base: Arc<RouteSet>,
    pub(super) next: Arc<RouteSet>,
    pub(super) kind: Kind,
    delta: Delta,
    sections: Vec<Section>,
    total: usize,
    /// Position of each member.
    positions: BTreeMap<PeerId, usize>,
    cache: MessageCache,
    /// The attributes that were encoded last, with the family and number of their route.
    template: Option<(Family, u32, Template)>,
    /// The position at which a member was last interrupted, and the routes advertised up to there.
    interrupted: Option<(usize, Weak<RouteSet>)>,
}

/// Numbers of prefixes and messages that a peer was sent.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SentCounts {
    /// Prefixes that the peer has in the current session.
    pub(super) prefixes: PerFamily<usize>,
    /// UPDATE messages, in all sessions.
    pub(super) updates: u64,
}

/// A range of positions with the same kind of content.
#[derive(Debug, Clone, Copy)]
struct Section {
    content: Content,
    family: Family,
    begin: usize,
    end: usize,
}

/// The kind of the messages in a section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    Withdrawals,
    /// BoRR (RFC 7313).
    BeginOfRefresh,
    Announcements,
    EndOfRib,
    /// EoRR (RFC 7313).
    EndOfRefresh,
}

/// A message that was encoded.
#[derive(Debug, Clone, Copy)]
struct Message {
    /// The positions that the message covers.
    begin: usize,
    end: usize,
    /// Length in octets.
    length: usize,
    family: Family,
    /// Prefixes that are new to the peer.
    added: usize,
    /// Prefixes that the message withdraws.
    removed: usize,
    is_update: bool,
}

/// Consecutive encoded messages, each with the offset of its octets.
#[derive(Debug, Default)]
struct MessageCache {
    messages: VecDeque<(usize, Message)>,
    octets: BytesMut,
    /// Octets that were dropped from the front. Offsets include them.
    dropped: usize,
}

// === impl Transition ===

impl Transition {
    pub(super) fn new(base: Arc<RouteSet>, next: Arc<RouteSet>, kind: Kind, export: &Export) -> Self {
        let delta = match kind {
            Kind::Update(_) => Delta::between(&base, &next, export),
            Kind::Refresh(family) => Delta::refresh(&next, family, export),
        };
        let (sections, total) = sections(&delta, kind, export);
        Self {
            base,
            next,
            kind,
            delta,
            sections,
            total,
            positions: BTreeMap::new(),
            cache: MessageCache::default(),
            template: None,
            interrupted: None,
        }
    }

    /// Adds a member, at the beginning.
    pub(super) fn join(&mut self, peer: PeerId) {
        self.positions.insert(peer, 0);
    }

    /// Whether the transition has no members.
    pub(super) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// Removes a member.
    pub(super) fn leave(&mut self, peer: PeerId) {
        self.positions.remove(&peer);
        self.trim();
    }

    /// The routes that were advertised to a leaving member, and the families whose End-of-RIB it was sent. Members that leave at the same
    /// position get the same set, so that they can share the next transition.
    pub(super) fn interrupt(&mut self, peer: PeerId) -> (Arc<RouteSet>, PerFamily<bool>) {
        let position = self.position(peer);
        let ended = PerFamily::from_fn(|family| {
            let is_end = |section: &&Section| section.content == Content::EndOfRib && section.family == family;
            self.sections.iter().find(is_end).is_some_and(|section| section.end <= position)
        });
        let known =
            self.interrupted.as_ref().filter(|(at, _)| *at == position).and_then(|(_, routes)| routes.upgrade());
        let advertised = known.unwrap_or_else(|| self.advertised(peer));
        self.interrupted = Some((position, Arc::downgrade(&advertised)));
        (advertised, ended)
    }

    /// The routes that a member has now.
    pub(super) fn advertised(&self, peer: PeerId) -> Arc<RouteSet> {
        let position = self.position(peer);
        if position == 0 {
            return Arc::clone(&self.base);
        }
        let sent = |content: Content| {
            PerFamily::from_fn(|family| {
                let section =
                    self.sections.iter().find(|section| section.content == content && section.family == family);
                section.map_or(0, |section| position.min(section.end).saturating_sub(section.begin))
            })
        };
        let (withdrawn, announced) = (sent(Content::Withdrawals), sent(Content::Announcements));
        Arc::new(self.delta.apply_part(&self.base, &self.next, withdrawn, announced))
    }

    fn position(&self, peer: PeerId) -> usize {
        self.positions.get(&peer).copied().unwrap_or_default()
    }

    /// Writes the next messages for a member, until `out` holds nearly `at_most` octets after offset `begin`. Returns whether the member is
    /// at the end.
    pub(super) fn pull(
        &mut self,
        peer: PeerId,
        export: &Export,
        out: &mut BytesMut,
        (begin, at_most): (usize, usize),
        sent: &mut SentCounts,
    ) -> bool {
        let mut position = self.position(peer);
        while position < self.total {
            let written = out.len().saturating_sub(begin);
            if written > 0 && written.saturating_add(export.parameters.max_send) > at_most {
                break;
            }
            let cached = self.cache.read(position, out);
            let Some(message) = cached.or_else(|| self.encode(position, export, out)) else {
                // A delta holds only routes that can be encoded. Skip any other, or the peer would wait for ever.
                debug_assert!(false, "position {position} has no message");
                position = position.saturating_add(1);
                continue;
            };
            if cached.is_none() && self.positions.len() > 1 {
                self.cache.append(message, out);
            }
            position = message.end;
            sent.updates = sent.updates.saturating_add(u64::from(message.is_update));
            let prefixes = sent.prefixes.get_mut(message.family);
            *prefixes = prefixes.saturating_add(message.added).saturating_sub(message.removed);
        }
        self.positions.insert(peer, position);
        self.trim();
        position >= self.total
    }

    /// Drops messages that all members have.
    fn trim(&mut self) {
        if self.positions.len() < 2 {
            self.cache = MessageCache::default();
        } else if let Some(last) = self.positions.values().min() {
            self.cache.drop_before(*last);
        }
    }

    /// Writes the message that begins at a position.
    fn encode(&mut self, begin: usize, export: &Export, out: &mut BytesMut) -> Option<Message> {
        let section = *self.sections.iter().find(|section| (section.begin..section.end).contains(&begin))?;
        let (start, family) = (out.len(), section.family);
        let offset = begin.saturating_sub(section.begin);
        let mut message = Message { begin, end: section.end, length: 0, family, added: 0, removed: 0, is_update: true };
        match section.content {
            Content::Withdrawals => {
                let indices = self.delta.withdrawn.get(family).get(offset..)?.iter();
                let prefixes = indices.filter_map(|index| self.base.at(family, usize::try_from(*index).ok()?));
                let packer = Packer::withdraw(family, &export.parameters, out);
                message.removed = pack(packer, export.path_id(family), prefixes.map(|(prefix, _)| prefix));
                message.end = begin.saturating_add(message.removed);
            }
            Content::Announcements => {
                let announced = self.delta.announced.get(family).get(offset..)?;
                let (_, number) = self.next.at(family, announced.first()?.index())?;
                if !matches!(&self.template, Some((of, route, _)) if *of == family && *route == number) {
                    let attributes = export.attributes(self.next.route(number)?, family).ok()?;
                    let template = Template::new(&attributes, family, &export.parameters).ok()?;
                    self.template = Some((family, number, template));
                }
                let (_, _, template) = self.template.as_ref()?;
                let prefixes = announced
                    .iter()
                    .map_while(|announced| self.next.at(family, announced.index()))
                    .take_while(|(_, route)| *route == number)
                    .map(|(prefix, _)| prefix);
                let packer = Packer::announce(template, &export.parameters, out);
                let count = pack(packer, export.path_id(family), prefixes);
                message.end = begin.saturating_add(count);
                message.added = announced.iter().take(count).filter(|announced| !announced.is_known()).count();
            }
            Content::EndOfRib => encode_end_of_rib(family, out),
            Content::BeginOfRefresh | Content::EndOfRefresh => {
                let begins = section.content == Content::BeginOfRefresh;
                let kind = if begins { RefreshKind::Begin } else { RefreshKind::End };
                RouteRefresh { family: family.afi_safi(), kind }.encode(out);
                message.is_update = false;
            }
        }
        message.length = out.len().saturating_sub(start);
        (message.end > begin).then_some(message)
    }
}

/// Writes as many prefixes as one message takes. Returns how many.
pub(super) fn pack(mut packer: Packer<'_>, path_id: u32, prefixes: impl Iterator<Item = IpNet>) -> usize {
    let mut count = 0_usize;
    for prefix in prefixes {
        if count > 0 && !packer.fits(&prefix) {
            break;
        }
        packer.push(&prefix, path_id);
        count = count.saturating_add(1);
    }
    packer.finish();
    count
}

/// Assigns positions to all items to send. Returns the sections and the total.
fn sections(delta: &Delta, kind: Kind, export: &Export) -> (Vec<Section>, usize) {
    let (mut sections, mut total) = (Vec::new(), 0);
    let mut add = |content: Content, family: Family, length: usize| {
        if length > 0 {
            let end = total + length;
            sections.push(Section { content, family, begin: total, end });
            total = end;
        }
    };
    for family in Family::ALL {
        add(Content::Withdrawals, family, delta.withdrawn.get(family).len());
    }
    for family in Family::ALL {
        let announced = delta.announced.get(family).len();
        match kind {
            Kind::Update(completes) => {
                add(Content::Announcements, family, announced);
                add(Content::EndOfRib, family, usize::from(*completes.get(family) && !export.readvertises));
            }
            Kind::Refresh(asked) if asked == family => {
                // RFC 7313 section 4. Without enhanced route refresh nothing marks the end, and End-of-RIB does no harm: it removes routes
                // of an earlier session that were not sent again (RFC 4724 section 4.2).
                let enhanced = export.enhanced_refresh;
                add(Content::BeginOfRefresh, family, usize::from(enhanced));
                add(Content::Announcements, family, announced);
                let end = if enhanced { Content::EndOfRefresh } else { Content::EndOfRib };
                add(end, family, usize::from(!export.readvertises));
            }
            Kind::Refresh(_) => {}
        }
    }
    (sections, total)
}

// === impl MessageCache ===

impl MessageCache {
    /// Copies the message that begins at a position, if it is cached.
    fn read(&self, begin: usize, out: &mut BytesMut) -> Option<Message> {
        let at = self.messages.binary_search_by_key(&begin, |(_, message)| message.begin).ok()?;
        let (offset, message) = *self.messages.get(at)?;
        let start = offset.checked_sub(self.dropped)?;
        out.extend_from_slice(self.octets.get(start..start.checked_add(message.length)?)?);
        Some(message)
    }

    /// Keeps the last message of `out`, if it directly follows the cached ones.
    fn append(&mut self, message: Message, out: &BytesMut) {
        let octets = out.len().checked_sub(message.length).and_then(|at| out.get(at..));
        let follows = self.messages.back().is_none_or(|(_, last)| last.end == message.begin);
        let Some(octets) = octets.filter(|_| follows) else { return };
        while self.octets.len().saturating_add(octets.len()) > CACHE_SIZE && self.pop() {}
        self.messages.push_back((self.dropped.saturating_add(self.octets.len()), message));
        self.octets.extend_from_slice(octets);
    }

    /// Drops the messages that end at or before a position.
    fn drop_before(&mut self, position: usize) {
        while self.messages.front().is_some_and(|(_, message)| message.end <= position) && self.pop() {}
    }

    fn pop(&mut self) -> bool {
        let Some((_, message)) = self.messages.pop_front() else { return false };
        let length = message.length.min(self.octets.len());
        self.octets.advance(length);
        self.dropped = self.dropped.saturating_add(length);
        true
    }
}
