//! `ferrolb-controller --once` on a directory, as a script runs it.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

const VALUES: &str = "configInline:\n  address-pools:\n   - name: default\n     protocol: layer2\n     addresses:\n     - 10.10.52.0/24\n";
const WEB: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: web, namespace: default}\n\
                   spec: {type: LoadBalancer, clusterIP: 10.96.0.10, ports: [{port: 80}]}\n";

fn once(folder: &Path) -> Output {
    let source = format!("dir={}", folder.display());
    Command::new(env!("CARGO_BIN_EXE_ferrolb-controller")).args(["--source", &source, "--once"]).output().unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn the_seed_gives_the_service_the_first_address() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("values.yaml"), VALUES).unwrap();
    fs::write(folder.path().join("web.yaml"), WEB).unwrap();
    let output = once(folder.path());
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let status = fs::read_to_string(folder.path().join("status/services/default/web.yaml")).unwrap();
    assert!(status.contains("ip: 10.10.52.0"), "{status}");
    let pool = fs::read_to_string(folder.path().join("status/ipaddresspools/ferrolb-system/default.yaml")).unwrap();
    assert!(pool.contains("assignedIPv4: 1") && pool.contains("availableIPv4: 255"), "{pool}");
    let events = fs::read_to_string(folder.path().join("status/events.jsonl")).unwrap();
    assert!(events.contains("\"reason\":\"IPAllocated\""), "{events}");

    // Again, with a Service that comes before the first one in every order: what is held stays held.
    fs::write(folder.path().join("a.yaml"), WEB.replace("name: web", "name: aaa")).unwrap();
    assert_eq!(once(folder.path()).status.code(), Some(0));
    let status =
        |name: &str| fs::read_to_string(folder.path().join(format!("status/services/default/{name}.yaml"))).unwrap();
    assert!(status("web").contains("ip: 10.10.52.0"));
    assert!(status("aaa").contains("ip: 10.10.52.1"));

    fs::remove_file(folder.path().join("web.yaml")).unwrap();
    assert_eq!(once(folder.path()).status.code(), Some(0));
    let marker = folder.path().join("status/services/default/.web.gone");
    let an_hour_ago = fs::metadata(&marker).unwrap().modified().unwrap() - std::time::Duration::from_secs(3601);
    fs::File::open(&marker).unwrap().set_modified(an_hour_ago).unwrap();
    assert_eq!(once(folder.path()).status.code(), Some(0));
    assert!(!folder.path().join("status/services/default/web.yaml").exists(), "its object has been gone for an hour");
    assert!(!marker.exists());
}

#[test]
fn a_vanished_service_keeps_its_address_across_restarts_unless_another_requests_it() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("values.yaml"), VALUES.replace("/24", "/31")).unwrap();
    let run = |file: &str, names: &[&str]| {
        let services: Vec<String> =
            names.iter().map(|name| WEB.replace("name: web", &format!("name: {name}"))).collect();
        fs::write(folder.path().join(file), services.join("---\n")).unwrap();
        assert_eq!(once(folder.path()).status.code(), Some(0));
    };
    let address = |name: &str| {
        let status = fs::read_to_string(folder.path().join(format!("status/services/default/{name}.yaml"))).ok()?;
        Some(status.split_once("- ip: 10.10.52.")?.1.trim().to_owned())
    };
    run("services.yaml", &["web"]);
    run("services.yaml", &["db", "web"]);
    run("waiting.yaml", &["late"]);

    for left in [&[][..], &["db"]] {
        run("services.yaml", left);
        assert_eq!(address("late"), None);
        run("services.yaml", &["db", "web"]);
        assert_eq!(["web", "db", "late"].map(address), [Some("0".into()), Some("1".into()), None]);
        assert!(!folder.path().join("status/services/default/.web.gone").exists(), "the next hour starts anew");
    }

    for end in ["spec:", "type:", "adBalancer"] {
        fs::write(folder.path().join("services.yaml"), WEB.replace("spec: {", "spec:\n  ").split(end).next().unwrap())
            .unwrap();
        run("waiting.yaml", &["late"]);
        run("services.yaml", &["db", "web"]);
        assert_eq!(["web", "late"].map(address), [Some("0".into()), None], "cut before {end}");
    }

    run("services.yaml", &["db"]);
    let events = fs::read_to_string(folder.path().join("status/events.jsonl")).unwrap();
    assert!(events.contains("to free it, delete status/services/default/web.yaml"), "{events}");
    let renamed = WEB.replace("name: web", "name: renamed").replace("spec: {", "spec: {loadBalancerIP: 10.10.52.0, ");
    fs::write(folder.path().join("renamed.yaml"), renamed).unwrap();
    run("services.yaml", &["db"]);
    assert_eq!(address("renamed").as_deref(), Some("0"));
}

#[test]
fn invalid_input_is_refused_in_one_sentence_and_nothing_is_written() {
    for (name, text, expected) in [
        ("values.yaml", "configInline: [", "File values.yaml: is not valid YAML"),
        ("values.yaml", "configInline: {adress-pools: []}", "unknown key \"adress-pools\""),
        (
            "values.yaml",
            "configInline: {address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24]}, \
             {name: b, protocol: layer2, addresses: [10.0.0.9/32]}]}",
            "CIDR \"10.0.0.9/32\" in pool \"b\" overlaps with already defined CIDR \"10.0.0.0/24\"",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(name), text).unwrap();
        fs::write(folder.path().join("web.yaml"), WEB).unwrap();
        let output = once(folder.path());
        assert_eq!(output.status.code(), Some(2), "{text}");
        assert!(stderr(&output).contains(expected), "{}", stderr(&output));
        assert!(!folder.path().join("status").exists());
    }
    let missing = once(Path::new("/nonexistent/manifests"));
    assert_eq!(missing.status.code(), Some(2));
    assert!(stderr(&missing).contains("--source dir=/nonexistent/manifests"), "{}", stderr(&missing));
}

#[test]
fn problems_of_speakers_do_not_stop_allocation() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("values.yaml"), VALUES).unwrap();
    fs::write(folder.path().join("web.yaml"), WEB).unwrap();
    let l2 = "apiVersion: metallb.io/v1beta1\nkind: L2Advertisement\nmetadata: {name: adv}\nspec: {nodes: [a]}\n";
    fs::write(folder.path().join("l2.yaml"), l2).unwrap();
    let output = once(folder.path());
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert!(folder.path().join("status/services/default/web.yaml").exists());
    let events = fs::read_to_string(folder.path().join("status/events.jsonl")).unwrap();
    assert!(events.contains("spec.nodes: unknown field"), "{events}");
}

#[test]
fn a_service_keeps_its_address_while_a_pool_is_not_understood() {
    let folder = tempfile::tempdir().unwrap();
    let pool = "apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\nmetadata: {name: default, namespace: lb}\n\
                spec: {addresses: [10.10.52.0/24]}\n";
    fs::write(folder.path().join("pool.yaml"), pool).unwrap();
    fs::write(folder.path().join("web.yaml"), WEB).unwrap();
    assert_eq!(once(folder.path()).status.code(), Some(0));
    let status = || fs::read_to_string(folder.path().join("status/services/default/web.yaml")).unwrap();
    let before = status();
    assert!(before.contains("ip: 10.10.52.0"), "{before}");
    for (written, wrong) in
        [("metallb.io/v1beta1", "metallb.io/v1"), ("IPAddressPool", "IpAddressPool"), ("spec:", "spec: [")]
    {
        fs::write(folder.path().join("pool.yaml"), pool.replace(written, wrong)).unwrap();
        let output = once(folder.path());
        assert_eq!(output.status.code(), Some(2), "{wrong}: {}", stderr(&output));
        assert_eq!(status(), before, "{wrong}");
    }
}

#[test]
fn a_config_map_that_may_have_pools_stops_the_controller_only_while_an_address_is_in_no_pool() {
    for name in ["config", "metallb"] {
        let folder = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| fs::write(folder.path().join(file), text).unwrap();
        let status = || fs::read_to_string(folder.path().join("status/services/default/web.yaml")).unwrap();
        let map = format!(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, namespace: lb}}\n\
             data: {{config: 'address-pools: [{{name: default, protocol: layer2, addresses: [10.10.52.0/24]}}]'}}\n"
        );
        write("map.yaml", &map);
        write("web.yaml", WEB);
        assert_eq!(once(folder.path()).status.code(), Some(0));
        write("map.yaml", &map.replace("address-pools", "pools"));
        let output = once(folder.path());
        assert_eq!(output.status.code(), Some(2), "{name}: {}", stderr(&output));
        assert!(stderr(&output).contains(&format!("ConfigMap lb/{name}")), "{}", stderr(&output));
        assert!(status().contains("ip: 10.10.52.0"), "{name}");

        write("values.yaml", VALUES);
        let other_class = WEB.replace("name: web", "name: other").replace("{type:", "{loadBalancerClass: x, type:");
        write("other.yaml", &(other_class + "status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}\n"));
        let output = once(folder.path());
        assert_eq!(output.status.code(), Some(0), "{name}: {}", stderr(&output));
        assert!(status().contains("ip: 10.10.52.0"), "{name}");
    }
}
