//! The kinds of host of a run.

use clap::ValueEnum as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::options::Options;
use crate::variant::HostVariant;

/// Draws kinds of host that suit a lab with these options.
pub fn draw_hosts(seed: u64, options: &Options) -> Vec<HostVariant> {
    // A generator of its own leaves a seed's faults as they are.
    let mut random = StdRng::seed_from_u64(!seed);
    let mut candidates = HostVariant::value_variants().to_vec();
    candidates.retain(|variant| *variant != HostVariant::Plain && random.random_bool(0.5));
    candidates.shuffle(&mut random);

    let mut drawn = Options { hosts: Vec::new(), ..options.clone() };
    for variant in candidates {
        // docs/several-networks.md asks for loose filtering.
        if matches!(variant, HostVariant::StrictRpFilter | HostVariant::Rhel) && options.networks > 1 {
            continue;
        }
        drawn.hosts.push(variant);
        if drawn.check().is_err() {
            drawn.hosts.pop();
        }
    }
    drawn.hosts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Family;

    #[test]
    fn every_kind_is_drawn() {
        let options = Options { family: Family::Dual, ..Options::default() };
        let runs: Vec<Vec<HostVariant>> = (0..2_000).map(|seed| draw_hosts(seed, &options)).collect();

        assert!(runs.iter().any(Vec::is_empty));
        for variant in HostVariant::value_variants().iter().filter(|variant| **variant != HostVariant::Plain) {
            let is_drawn = runs.iter().any(|hosts| hosts.contains(variant));
            assert!(is_drawn, "{variant}");
        }
    }
}
