//! Filters on the receiving end of the veth pair that let a packet arrive at another interface instead:
//! `tc filter add dev END ingress u32 match ... action mirred ingress redirect dev INTERFACE`.
//!
//! All filters have one priority. Each further one would use up an identifier that Linux before 6.12 never frees (`u32_destroy_hnode`).

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use rtnetlink::packet_route::RouteNetlinkMessage::{DelFilter, NewFilter, NewQdisc};
use rtnetlink::packet_route::tc::{
    TcAction, TcActionAttribute, TcActionGeneric, TcActionMirror, TcActionMirrorOption, TcActionOption, TcActionType,
    TcAttribute, TcFilterU32, TcFilterU32Option, TcHandle, TcMessage, TcMirror, TcMirrorActionType, TcOption, TcU32Key,
    TcU32Selector, TcU32SelectorFlags,
};

use super::netlink::Netlink;

/// The handle of an ingress qdisc.
const INGRESS: TcHandle = TcHandle::new(0xffff, 0);
/// Priority 1, for all protocols (`ETH_P_ALL`).
const PRIORITY: u32 = 1 << 16 | 3_u16.to_be() as u32;
/// The first hash table of u32, and the highest number of a filter in it.
const HASH_TABLE: u16 = 0x8000;
const LAST_FILTER: u16 = 0xfff;
const ENODEV: i32 = 19;

/// One filter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Redirect {
    /// Index of the interface at which the packets arrive.
    pub interface: u32,
    /// The words that their IP header must have: offset, mask and value.
    pub words: Vec<(u8, u32, u32)>,
}

/// The filters of one device.
#[derive(Debug)]
pub struct Redirects {
    device: i32,
    /// The filters in the kernel, with their numbers.
    written: BTreeMap<Redirect, u16>,
}

impl Redirects {
    /// Gives the device an ingress qdisc without filters.
    ///
    /// # Errors
    /// The device is gone, or the kernel lacks `sch_ingress`.
    pub fn open(device: &str) -> io::Result<Self> {
        let mut netlink = Netlink::open()?;
        let index = netlink.link(device)?.ok_or(ErrorKind::NotFound)?.header.index;
        let redirects = Self { device: index.cast_signed(), written: BTreeMap::new() };

        let mut qdisc = TcMessage::with_index(redirects.device);
        qdisc.header.parent = TcHandle::INGRESS;
        qdisc.header.handle = INGRESS;
        qdisc.attributes.push(TcAttribute::Kind("ingress".to_owned()));
        netlink.create(NewQdisc(qdisc))?;

        // A request without a priority deletes all filters.
        let mut all = TcMessage::with_index(redirects.device);
        all.header.parent = INGRESS;
        netlink.request(DelFilter(all), 0)?;
        Ok(redirects)
    }

    /// Makes these the filters, and leaves those alone that are there. An interface that has gone gets none.
    ///
    /// # Errors
    /// The kernel lacks `cls_u32` or `act_mirred`, or another program has removed the qdisc.
    pub fn set(&mut self, desired: &BTreeSet<Redirect>) -> io::Result<()> {
        if self.written.keys().eq(desired) {
            return Ok(());
        }

        let mut netlink = Netlink::open()?;
        for (_, number) in self.written.iter().filter(|(redirect, _)| !desired.contains(redirect)) {
            netlink.request(DelFilter(self.filter(*number)), 0)?;
        }
        self.written.retain(|redirect, _| desired.contains(redirect));

        let used: BTreeSet<u16> = self.written.values().copied().collect();
        let mut free = (1..=LAST_FILTER).filter(|number| !used.contains(number));
        for redirect in desired {
            if self.written.contains_key(redirect) {
                continue;
            }

            let number = free.next().ok_or_else(|| io::Error::other("the node has too many interfaces"))?;
            let mut filter = self.filter(number);
            filter.attributes.push(TcAttribute::Options(redirect.options()));
            match netlink.request(NewFilter(filter), NLM_F_CREATE | NLM_F_EXCL) {
                Ok(()) => drop(self.written.insert(redirect.clone(), number)),
                Err(error) if error.raw_os_error() == Some(ENODEV) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn filter(&self, number: u16) -> TcMessage {
        let mut filter = TcMessage::with_index(self.device);
        filter.header.parent = INGRESS;
        filter.header.handle = TcHandle::new(HASH_TABLE, number);
        filter.header.info = PRIORITY;
        filter.attributes.push(TcAttribute::Kind(TcFilterU32::KIND.to_owned()));
        filter
    }
}

impl Redirect {
    fn options(&self) -> Vec<TcOption> {
        let mut selector = TcU32Selector::default();
        selector.flags = TcU32SelectorFlags::Terminal;
        for &(offset, mask, value) in &self.words {
            let mut key = TcU32Key::default();
            (key.off, key.mask, key.val) = (offset.into(), mask, value);
            selector.keys.push(key);
        }

        let mut generic = TcActionGeneric::default();
        generic.action = TcActionType::Stolen;
        let mirror = TcMirror::new(generic, TcMirrorActionType::IngressRedir, self.interface);
        let mut action = TcAction::default();
        action.attributes = vec![
            TcActionAttribute::Kind(TcActionMirror::KIND.to_owned()),
            TcActionAttribute::Options(vec![TcActionOption::Mirror(TcActionMirrorOption::Params(mirror))]),
        ];
        [TcFilterU32Option::Selector(selector), TcFilterU32Option::Action(vec![action])].map(TcOption::U32).into()
    }
}
