//! `ferrolb wait`.

use ferrolb_lab::{Lab, Traffic};

use super::Scene;
use crate::common::{beside, binary, nodes, run, shell};

#[test]
fn wait_names_what_a_reboot_would_break_and_resets_the_rest_only_when_asked() {
    let Some(mut scene) = Scene::new(2, &[]) else { return };
    scene.lab.endpoints_off(&scene.owner_beside("")).unwrap();
    let owner = scene.open(&[Traffic::Idle, Traffic::Busy, Traffic::Download]);
    scene.lab.endpoints_on(&nodes(&scene.lab)).unwrap();
    let wait = |arguments: &str| {
        let script = format!("{} --socket /run/lab/{owner}.sock wait {arguments}", binary("ferrolb").display());
        run(&scene.lab, &owner, &["sh", "-c", &script])
    };
    let says = |flags: &str, code, text: &str| {
        let (status, output) = wait(&format!("{owner} {flags}"));
        assert!(status == Some(code) && output.contains(text), "{flags}: {status:?} {output}");
    };

    assert_eq!(wait("node-9").0, Some(2));
    says("--timeout 5", 2, "with a unit");
    says("--timeout 0 --reset", 1, "announces 2 addresses and is not cordoned");
    scene.drain(&owner);
    let prints = |flags: &str, text: &str| {
        scene.lab.wait_for(text, |_| wait(&format!("{owner} {flags}")).1.contains(text).then_some(())).unwrap();
    };
    prints("--timeout 0 --reset", "still has endpoints of default/web");
    prints("--timeout 1s --ignore-endpoints", "4 active, 2 idle");

    says("--timeout 1s --ignore-endpoints --reset", 0, "has reset its connections");
    scene.wait_until_client_has(0);
    says("--ignore-endpoints", 0, "carries no connections");
    scene.all_are_reset();

    let other = &beside(&scene.lab, &owner)[0];
    let is_closed =
        |lab: &Lab| shell(lab, other, "ss --no-header --tcp state established sport 8080").is_empty().then_some(());
    scene.lab.wait_for("the pod has no connection", is_closed).unwrap();
}
