//! The allocator against a naive model that scans all addresses in order.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::{Config, Labels, Origin, Resource, Resources, parse};
use ferrolb_controller::Allocator;
use ferrolb_controller::allocator::{Requester, SharingKey, Supply, Unusable};
use ferrolb_source::{Family, ObjectKey, Port};
use proptest::prelude::*;

const RANGES: [&str; 3] = ["10.0.0.252-10.0.1.1", "fd00::/127", "10.0.9.0/31"];

#[derive(Debug, Clone)]
enum Operation {
    /// Index of the Service, sharing key (0: none), ports, families.
    Allocate(usize, u8, Vec<u8>, u8),
    /// Like `Allocate`, but of exactly this address of the pool.
    Assign(usize, u8, Vec<u8>, usize),
    Release(usize),
    Reserve(usize, Vec<usize>),
    Unreserve(usize),
    /// These addresses of the pool are the `spec.externalIPs` of a Service that gets no address.
    SetExternal(usize, Vec<usize>),
    /// These addresses of the pool are the unusable ones.
    SetUnusable(Vec<usize>),
}

#[derive(Default)]
struct Model {
    /// In the order in which they are handed out.
    addresses: Vec<IpAddr>,
    held: BTreeMap<usize, (Vec<IpAddr>, u8, Vec<u8>)>,
    reserved: BTreeMap<usize, Vec<IpAddr>>,
    external: BTreeMap<usize, Vec<IpAddr>>,
    unusable: Vec<IpAddr>,
}

impl Model {
    fn admits(&self, service: usize, key: u8, ports: &[u8], ip: IpAddr) -> bool {
        let mut others = self.held.iter().filter(|(other, (ips, ..))| **other != service && ips.contains(&ip));
        let mine = self.held.get(&service).is_some_and(|(ips, ..)| ips.contains(&ip));
        let used = mine || others.clone().next().is_some();
        let reserved = self.reserved.values().any(|ips| ips.contains(&ip));
        (used || !reserved)
            && others.all(|(_, (_, theirs, taken))| {
                key != 0 && *theirs == key && !ports.iter().any(|port| taken.contains(port))
            })
    }

    fn is_used(&self, ip: IpAddr) -> bool {
        self.held.values().any(|(ips, ..)| ips.contains(&ip))
    }

    fn is_external(&self, ip: IpAddr) -> bool {
        self.external.values().any(|ips| ips.contains(&ip))
    }

    fn is_withheld(&self, ip: IpAddr) -> bool {
        let is_reserved = self.reserved.values().any(|ips| ips.contains(&ip));
        !self.is_used(ip) && (is_reserved || self.is_external(ip) || self.unusable.contains(&ip))
    }

    fn first(&self, service: usize, key: u8, ports: &[u8], family: Family) -> Option<IpAddr> {
        let mut all = self.addresses.iter().copied().filter(|ip| Family::of(*ip) == family && !self.is_withheld(*ip));
        all.find(|ip| !self.is_external(*ip) && self.admits(service, key, ports, *ip))
    }
}

fn config(avoid: bool) -> Config {
    let spec = serde_json::json!({"addresses": RANGES, "avoidBuggyIPs": avoid});
    let pool = Resource {
        origin: Origin::resource("IPAddressPool", "lb", "pool"),
        name: "pool".to_owned(),
        labels: Labels::new(),
        spec: serde_json::from_value(spec).unwrap(),
    };
    parse(&Resources { pools: vec![pool], ..Resources::default() }).strict().unwrap().clone()
}

fn addresses(avoid: bool) -> Vec<IpAddr> {
    let all = "10.0.0.252 10.0.0.253 10.0.0.254 10.0.0.255 10.0.1.0 10.0.1.1 fd00:: fd00::1 10.0.9.0 10.0.9.1";
    let left_out = ["10.0.0.255", "10.0.1.0", "10.0.9.0"];
    all.split(' ').filter(|ip| !avoid || !left_out.contains(ip)).map(|ip| ip.parse().unwrap()).collect()
}

fn step() -> impl Strategy<Value = Operation> {
    let ports = || prop::collection::vec(0u8..3, 1..3);
    prop_oneof![
        4 => (0usize..9, 0u8..3, ports(), 0u8..3).prop_map(|(service, key, ports, f)| Operation::Allocate(service, key, ports, f)),
        3 => (0usize..9, 0u8..3, ports(), 0usize..7).prop_map(|(service, key, ports, ip)| Operation::Assign(service, key, ports, ip)),
        2 => (0usize..9).prop_map(Operation::Release),
        1 => (20usize..22, prop::collection::vec(0usize..7, 1..3)).prop_map(|(service, ips)| Operation::Reserve(service, ips)),
        1 => (20usize..22).prop_map(Operation::Unreserve),
        1 => (20usize..22, prop::collection::vec(0usize..7, 0..3)).prop_map(|(service, ips)| Operation::SetExternal(service, ips)),
        1 => prop::collection::vec(0usize..7, 0..4).prop_map(Operation::SetUnusable),
    ]
}

fn ports(numbers: &[u8]) -> Vec<Port> {
    numbers.iter().map(|n| Port { protocol: "TCP".into(), port: i32::from(*n) }).collect()
}

fn apply(
    allocator: &mut Allocator,
    model: &mut Model,
    keys: &[Arc<ObjectKey>],
    what: Operation,
) -> Result<(), TestCaseError> {
    let labels = Labels::new();
    let ask = |allocator: &mut Allocator,
               service: usize,
               key: u8,
               numbers: &[u8],
               exactly: Option<IpAddr>,
               families: &[Family]| {
        let sharing = (key != 0).then(|| SharingKey { key: key.to_string(), backend: String::new() });
        let ports = ports(numbers);
        let requester = Requester {
            key: &keys[service],
            labels: &labels,
            namespace_labels: &labels,
            sharing: sharing.as_ref(),
            ports: &ports,
        };
        let offer =
            |family: &Family| allocator.offer(&requester, allocator.pool("pool").unwrap(), *family, Supply::All);
        let ips = match exactly {
            Some(ip) => vec![ip],
            None => families.iter().map(offer).collect::<Option<_>>()?,
        };
        allocator.assign(&requester, &ips).ok().map(|()| allocator.addresses(requester.key).to_vec())
    };
    match what {
        Operation::Allocate(service, key, numbers, families) => {
            let families = [&[Family::V4][..], &[Family::V6], &[Family::V4, Family::V6]][usize::from(families)];
            // As for a Service that has lost what it had.
            allocator.release(&keys[service]);
            model.held.remove(&service);
            let expected: Option<Vec<IpAddr>> =
                families.iter().map(|family| model.first(service, key, &numbers, *family)).collect();
            prop_assert_eq!(&ask(allocator, service, key, &numbers, None, families), &expected);
            model.held.extend(expected.map(|ips| (service, (ips, key, numbers))));
        }
        Operation::Assign(service, key, numbers, index) => {
            let ip = model.addresses[index];
            let admitted = model.admits(service, key, &numbers, ip);
            let expected = admitted.then(|| vec![ip]);
            prop_assert_eq!(&ask(allocator, service, key, &numbers, Some(ip), &[]), &expected);
            model.held.extend(expected.map(|ips| (service, (ips, key, numbers))));
        }
        Operation::Release(service) => {
            let held = model.held.remove(&service).is_some();
            prop_assert_eq!(allocator.release(&keys[service]), held);
        }
        Operation::Reserve(service, indices) => {
            let ips: Vec<IpAddr> = indices.iter().map(|index| model.addresses[*index]).collect();
            allocator.reserve(&keys[service], &ips);
            model.reserved.insert(service, ips);
        }
        Operation::Unreserve(service) => {
            let reserved = model.reserved.remove(&service).is_some();
            prop_assert_eq!(allocator.unreserve(&keys[service]), reserved);
        }
        Operation::SetExternal(service, indices) => {
            let ips: Vec<IpAddr> = indices.iter().map(|index| model.addresses[*index]).collect();
            allocator.set_external(&keys[service], &ips, None);
            model.external.insert(service, ips);
        }
        Operation::SetUnusable(indices) => {
            model.unusable = indices.iter().map(|index| model.addresses[*index]).collect();
            let why = || Unusable::NodeAddress("node".to_owned());
            allocator.set_unusable(model.unusable.iter().map(|ip| (*ip, why())).collect());
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn assignments_and_counters_equal_those_of_the_model(
        avoid: bool, steps in prop::collection::vec(step(), 1..60)
    ) {
        let config = config(avoid);
        let mut allocator = Allocator::new(config.pools.values());
        let mut model = Model { addresses: addresses(avoid), ..Model::default() };
        let keys: Vec<Arc<ObjectKey>> = (0..22).map(|n| Arc::new(ObjectKey::new("default", format!("s{n}")))).collect();
        for what in steps {
            apply(&mut allocator, &mut model, &keys, what)?;
            for family in [Family::V4, Family::V6] {
                let of = |ip: &&IpAddr| Family::of(**ip) == family;
                let used = |ip: &IpAddr| model.is_used(*ip);
                let withheld = |ip: &IpAddr| model.is_withheld(*ip);
                let count = allocator.count("pool", family).unwrap();
                prop_assert_eq!(count.total, model.addresses.iter().filter(of).count() as u128);
                prop_assert_eq!(count.used, model.addresses.iter().filter(of).filter(|ip| used(ip)).count() as u128);
                prop_assert_eq!(count.withheld, model.addresses.iter().filter(of).filter(|ip| withheld(ip)).count() as u128);
                let services = model.held.values().filter(|(ips, ..)| ips.iter().any(|ip| Family::of(*ip) == family));
                prop_assert_eq!(count.services, services.count());
            }
            prop_assert_eq!(allocator.services("pool"), model.held.len());
        }
    }
}
