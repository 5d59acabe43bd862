//! UPDATE (RFC 4271 section 4.3), decoded in place, with the error handling of RFC 7606 applied.
//!
//! A malformed attribute either ends the session (decoding fails with a NOTIFICATION), or causes treat-as-withdraw of the routes
//! ([`Update::withdrawn`] returns them, [`Update::announced`] does not), or is left out of [`Update::attributes`]. [`Update::errors`]
//! returns each error for logs and counters.

mod as4;
mod attribute_list;
mod attributes;
mod error;
mod multiprotocol;
mod validation;

use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

pub use attribute_list::RawAttribute;
pub use error::{AttributeError, AttributeErrorKind, Disposition};

use super::attribute_code as code;
use super::cursor::Cursor;
use super::notification::{Notification, update};
use super::{AfiSafi, Attributes, Family, NextHop, Parameters, Prefixes};
use attribute_list::AttributeList;

/// An UPDATE message. It borrows from the received bytes, and allocates for errors only.
#[derive(Debug, Clone)]
pub struct Update<'a> {
    four_octet_as: bool,
    external: bool,
    /// The path attributes as received.
    attributes: &'a [u8],
    /// Withdrawn Routes.
    withdrawn: Prefixes<'a>,
    /// Prefixes of MP_UNREACH_NLRI.
    unreach: Prefixes<'a>,
    /// Network Layer Reachability Information.
    nlri: Nlri<'a>,
    /// Prefixes of MP_REACH_NLRI.
    reach: Nlri<'a>,
    /// Whether the message announces prefixes of any family, negotiated or not.
    has_nlri: bool,
    end_of_rib: Option<Family>,
    ignored_family: Option<AfiSafi>,
    errors: Vec<AttributeError>,
}

/// Prefixes that an UPDATE announces with one next hop: those of the NLRI field or of MP_REACH_NLRI.
#[derive(Debug, Clone, Copy)]
pub struct Nlri<'a> {
    /// Address family of the prefixes.
    pub family: Family,
    /// Next hop of the prefixes.
    pub next_hop: NextHop,
    /// The prefixes with their path identifiers.
    pub prefixes: Prefixes<'a>,
}

// === impl Update ===

impl<'a> Update<'a> {
    /// Decodes the body of a message.
    pub(super) fn decode(body: &'a [u8], parameters: &Parameters) -> Result<Self, Notification> {
        let mut cursor = Cursor::new(body);
        // RFC 4271 section 6.3: a length that exceeds the message is a malformed attribute list.
        let malformed = || Notification::update(update::ATTRIBUTE_LIST, &[]);
        let withdrawn = cursor.value_u16().ok_or_else(malformed)?;
        let attributes = cursor.value_u16().ok_or_else(malformed)?;
        let prefixes = |field| {
            Prefixes::decode(Family::Ipv4, parameters.add_path.ipv4.receive, field)
                .ok_or_else(|| Notification::update(update::NETWORK, &[]))
        };
        let none = |family| Nlri {
            family,
            next_hop: NextHop::Address(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            prefixes: Prefixes::none(family),
        };
        let mut update = Self {
            four_octet_as: parameters.four_octet_as,
            external: parameters.external,
            attributes,
            withdrawn: prefixes(withdrawn)?,
            unreach: Prefixes::none(Family::Ipv6),
            nlri: Nlri { prefixes: prefixes(cursor.rest())?, ..none(Family::Ipv4) },
            reach: none(Family::Ipv6),
            has_nlri: !cursor.is_empty(),
            // RFC 4724 section 2: an empty UPDATE.
            end_of_rib: (*body == [0; 4]).then_some(Family::Ipv4),
            ignored_family: None,
            errors: Vec::new(),
        };
        update.decode_attributes(parameters)?;
        if !parameters.families.ipv4 {
            (update.withdrawn, update.nlri) = (Prefixes::none(Family::Ipv4), none(Family::Ipv4));
        }
        Ok(update)
    }

    /// Validates the attributes, and takes next hops and prefixes from them.
    fn decode_attributes(&mut self, parameters: &Parameters) -> Result<(), Notification> {
        let mut attributes = AttributeList::new(self.attributes);
        for attribute in attributes.by_ref() {
            let decoded = attribute.and_then(|attribute| {
                let result = self.validate(&attribute).and_then(|()| match attribute.code {
                    code::NEXT_HOP => self.decode_next_hop(attribute.value),
                    code::MP_REACH_NLRI => self.decode_reach(attribute.value, parameters),
                    code::MP_UNREACH_NLRI => self.decode_unreach(&attribute, parameters),
                    _ => Ok(()),
                });
                result.map_err(|kind| AttributeError::new(attribute.code, kind))
            });
            match decoded {
                Err(error) if error.disposition == Disposition::Reset => return Err(self.notification(&error)),
                Err(error) => self.errors.push(error),
                Ok(()) => {}
            }
        }
        if self.has_nlri {
            // RFC 7606 section 3d. NEXT_HOP is mandatory for routes of the NLRI field only (RFC 4760 section 3). LOCAL_PREF is
            // mandatory between peers of one AS (RFC 4271 section 5.1.5), but a route without it does no harm.
            for code in [code::ORIGIN, code::AS_PATH, code::NEXT_HOP] {
                let mandatory = code != code::NEXT_HOP || !self.nlri.prefixes.is_empty();
                if mandatory && !attributes.mark(code) {
                    self.errors.push(AttributeError::new(code, AttributeErrorKind::Missing));
                }
            }
        } else if let Some(error) = self.errors.iter().find(|error| error.disposition == Disposition::TreatAsWithdraw) {
            // RFC 7606 section 5.2: if no routes are found, the malformed part may hide them, so the session is reset.
            return Err(self.notification(error));
        }
        Ok(())
    }

    fn notification(&self, error: &AttributeError) -> Notification {
        let mut attributes = AttributeList::new(self.attributes).flatten();
        let attribute = attributes.find(|attribute| attribute.code == error.attribute);
        error.notification(attribute.map_or(&[], |attribute| attribute.octets))
    }

    /// The withdrawn prefixes of both families with their path identifiers; where an error calls for treat-as-withdraw, the announced ones
    /// as well. Apply them before [`Self::announced`]: a prefix in both is announced (RFC 4271 section 4.3).
    pub fn withdrawn(&self) -> impl Iterator<Item = (IpNet, u32)> + 'a {
        let announced = self.treat_as_withdraw().then_some([self.nlri.prefixes, self.reach.prefixes]);
        [self.withdrawn, self.unreach].into_iter().chain(announced.into_iter().flatten()).flatten()
    }

    /// The announced prefixes by next hop.
    pub fn announced(&self) -> impl Iterator<Item = Nlri<'a>> + 'a {
        let announced = if self.treat_as_withdraw() { None } else { Some([self.nlri, self.reach]) };
        announced.into_iter().flatten().filter(|nlri| !nlri.prefixes.is_empty())
    }

    /// The attributes of the routes with a next hop of [`Self::announced`].
    pub fn attributes(&self, next_hop: NextHop) -> Attributes {
        attributes::decode(self, next_hop)
    }

    /// The received attributes, malformed ones included; only the first of a repeated attribute.
    pub fn raw_attributes(&self) -> impl Iterator<Item = RawAttribute<'a>> {
        AttributeList::new(self.attributes).flatten()
    }

    /// Whether an error calls for treat-as-withdraw of the announced routes.
    pub fn treat_as_withdraw(&self) -> bool {
        self.errors.iter().any(|error| error.disposition == Disposition::TreatAsWithdraw)
    }

    /// Errors of the attributes, in their order; missing ones last.
    pub fn errors(&self) -> &[AttributeError] {
        &self.errors
    }

    /// The family that this UPDATE is the End-of-RIB marker of (RFC 4724 section 2).
    pub fn end_of_rib(&self) -> Option<Family> {
        self.end_of_rib
    }

    /// A family in the message that was not negotiated; its routes are ignored.
    pub fn ignored_family(&self) -> Option<AfiSafi> {
        self.ignored_family
    }
}
