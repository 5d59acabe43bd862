//! Changes of files while a component follows them.

use super::*;

struct WatchedDirectory {
    cluster: watch::Receiver<Arc<Cluster>>,
    _folder: TempDir,
    shutdown: CancellationToken,
    tasks: TaskTracker,
}

impl WatchedDirectory {
    fn new(folder: TempDir) -> Self {
        let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
        let cluster =
            open_directory(folder.path(), None, Component::Controller, &tasks, shutdown.clone()).unwrap().cluster;
        Self { cluster, _folder: folder, shutdown, tasks }
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&Cluster) -> bool) -> Arc<Cluster> {
        let waited = tokio::time::timeout(Duration::from_secs(60), self.cluster.wait_for(|cluster| holds(cluster)));
        Arc::clone(&waited.await.unwrap_or_else(|_| panic!("never {what}")).unwrap())
    }

    async fn end(self) {
        self.shutdown.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

#[tokio::test]
async fn the_counters_of_pools_are_read_for_components_that_use_them() {
    let folder = directory(&[("pool.yaml", POOL)]);
    let counters = IPAddressPoolStatus { assigned_ipv4: 1, available_ipv4: 255, ..Default::default() };
    let writer = Writer::directory(folder.path());
    writer.pool_status(&ObjectKey::new("lb", "default"), counters).await.unwrap();
    for (component, read) in [(Component::Controller, 1), (Component::Speaker, 0)] {
        let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
        let source = open_directory(folder.path(), None, component, &tasks, shutdown.clone()).unwrap();
        let cluster = Arc::clone(&source.cluster.borrow());
        assert_eq!((cluster.pool_statuses.len(), cluster.resources.pools.len()), (read, 1), "{component:?}");
        shutdown.cancel();
        tasks.close();
        tasks.wait().await;
    }
}

#[tokio::test]
async fn a_written_status_counts_while_its_file_is_there_and_the_manifests_own_before_and_after() {
    let with_status = format!("{WEB}status: {{loadBalancer: {{ingress: [{{ip: 10.10.52.9}}]}}}}\n");
    let folder = directory(&[("web.yaml", &with_status), ("bare.yaml", &WEB.replace("name: web", "name: bare"))]);
    let writer = Writer::directory(folder.path());
    let mut watched = WatchedDirectory::new(folder);
    let bare = ObjectKey::new("default", "bare");
    let shown = |cluster: &Cluster| {
        [web(), bare.clone()].map(|key| {
            let service = &cluster.services[&key];
            (service.ingress.iter().map(ToString::to_string).collect::<String>(), service.annotations.iter().count())
        })
    };
    let before = shown(&watched.cluster.borrow());
    assert_eq!(before, [("10.10.52.9".to_owned(), 0), (String::new(), 0)]);
    for (key, ip) in [(web(), [10, 10, 52, 1]), (bare.clone(), [10, 10, 52, 2])] {
        writer.service_status(&key, &Version::default(), &assigned(&[ip.into()], Some("default"))).await.unwrap();
    }
    let written = [("10.10.52.1".to_owned(), 1), ("10.10.52.2".to_owned(), 1)];
    watched.until("saw both statuses", |cluster| shown(cluster) == written).await;
    writer.retain_services(Duration::ZERO, &|_| false).unwrap();
    watched.until("saw them go", |cluster| shown(cluster) == before).await;
    watched.end().await;
}

#[tokio::test]
async fn changes_are_followed_and_a_broken_file_keeps_its_last_valid_content() {
    let folder = directory(&[("pool.yaml", POOL)]);
    let path = folder.path().to_owned();
    let mut watched = WatchedDirectory::new(folder);
    assert_eq!(watched.cluster.borrow().resources.pools.len(), 1);

    write(&path, "sub/web.yaml", WEB);
    watched.until("saw the Service", |cluster| cluster.services.contains_key(&web())).await;

    write(&path, "pool.yaml", "kind: [");
    let broken = watched.until("saw the broken file", |cluster| !cluster.is_complete_for_allocation()).await;
    assert_eq!(broken.resources.pools.len(), 1, "the last good content stays");

    write(&path, "pool.yaml", &POOL.replace("10.10.52.0/24", "nonsense: [1"));
    watched.until("still saw it broken", |cluster| !cluster.is_complete_for_allocation()).await;
    write(&path, "pool.yaml", POOL);
    watched.until("saw it fixed", Cluster::is_complete_for_allocation).await;

    fs::remove_file(path.join("sub/web.yaml")).unwrap();
    watched.until("saw the Service go", |cluster| cluster.services.is_empty()).await;
    Writer::directory(&path).service_status(&web(), &Version::default(), &assigned(&[], None)).await.unwrap();
    watched.end().await;
}

#[tokio::test]
async fn a_file_that_is_removed_and_recreated_never_disappears() {
    let folder = directory(&[("web.yaml", WEB), ("pool.yaml", POOL)]);
    let path = folder.path().to_owned();
    let mut watched = WatchedDirectory::new(folder);
    for (round, port) in (81..91).enumerate() {
        fs::remove_file(path.join("web.yaml")).unwrap();
        // Any other event meanwhile causes a scan of the folder.
        write(&path, &format!("other-{round}.txt"), "x");
        write(&path, "web.yaml", &WEB.replace("port: 80", &format!("port: {port}")));
        loop {
            watched.cluster.changed().await.unwrap();
            let cluster = Arc::clone(&watched.cluster.borrow_and_update());
            assert!(cluster.services.contains_key(&web()), "round {round}");
            assert!(cluster.is_complete_for_allocation(), "{:?}", cluster.problems);
            if cluster.services[&web()].ports[0].port == port {
                break;
            }
        }
    }
    fs::rename(path.join("web.yaml"), path.join("renamed.yaml")).unwrap();
    write(&path, "more.yaml", &WEB.replace("name: web", "name: more"));
    let more = ObjectKey::new("default", "more");
    let cluster = watched.until("saw the other Service", |cluster| cluster.services.contains_key(&more)).await;
    assert!(cluster.services.contains_key(&web()) && cluster.problems.is_empty(), "{:?}", cluster.problems);
    watched.end().await;
}

#[tokio::test]
async fn a_new_file_counts_only_when_its_writer_has_closed_it() {
    let folder = directory(&[]);
    let path = folder.path().to_owned();
    let mut watched = WatchedDirectory::new(folder);
    let mut file = fs::File::create(path.join("pool.yaml")).unwrap();
    let half = POOL.len() - 4; // ...10.10.52.0/2
    file.write_all(&POOL.as_bytes()[..half]).unwrap();
    file.flush().unwrap();
    for name in ["README.txt", ".pool.yaml.swp", "web.yaml"] {
        write(&path, name, WEB);
    }
    let cluster = watched.until("saw the Service", |cluster| !cluster.services.is_empty()).await;
    assert!(cluster.resources.pools.is_empty() && cluster.problems.is_empty(), "{:?}", cluster.problems);
    file.write_all(&POOL.as_bytes()[half..]).unwrap();
    drop(file);
    let cluster = watched.until("saw the pool", |cluster| !cluster.resources.pools.is_empty()).await;
    assert_eq!(cluster.resources.pools[0].spec.addresses, ["10.10.52.0/24"]);
    watched.end().await;
}

#[tokio::test]
async fn configuration_that_becomes_unrecognizable_counts_as_corrupted() {
    let map = |text: &str, values: &str| {
        let head = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: config, namespace: metallb-system}\n";
        format!("{head}data: {{config: '{text}', values: '{values}'}}\n")
    };
    let lists = "{ipAddressPools: [{name: c, addresses: [10.0.2.0/24]}]}";
    let good = "{address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24]}]}";
    let folder = directory(&[
        ("map.yaml", &map(good, lists)),
        ("values.yaml", "configInline: {address-pools: [{name: b, protocol: layer2, addresses: [10.0.1.0/24]}]}"),
    ]);
    let path = folder.path().to_owned();
    let mut watched = WatchedDirectory::new(folder);
    for (name, wrong) in [
        ("map.yaml", map(&good.replace("address-pools", "adress-pools"), lists)),
        ("map.yaml", map("{address-pools: [}", lists)),
        ("values.yaml", "configinline: {}".to_owned()),
        ("values.yaml", "nonsense: {}".to_owned()),
        ("map.yaml", map(good, "[]")),
        ("map.yaml", map(good, "ipAddressPools: {")),
    ] {
        let before = fs::read_to_string(path.join(name)).unwrap();
        write(&path, name, &wrong);
        let cluster = watched.until("saw the damage", |cluster| !cluster.is_complete_for_allocation()).await;
        assert_eq!(cluster.resources.pools.len(), 3, "{wrong}");
        write(&path, name, &before);
        watched.until("saw it fixed", Cluster::is_complete_for_allocation).await;
    }
    watched.end().await;
}

#[tokio::test]
async fn a_file_that_is_being_written_in_place_keeps_its_last_content_until_it_is_closed() {
    let folder = directory(&[("web.yaml", WEB)]);
    let path = folder.path().to_owned();
    let mut watched = WatchedDirectory::new(folder);
    let mut file = fs::File::create(path.join("web.yaml")).unwrap();
    file.write_all(&WEB.as_bytes()[..20]).unwrap();
    file.flush().unwrap();
    // A change of another file causes a full scan while the first file is half written.
    write(&path, "pool.yaml", POOL);
    let seen = watched.until("saw the pool", |cluster| !cluster.resources.pools.is_empty()).await;
    assert!(seen.services.contains_key(&web()) && seen.is_complete_for_allocation());
    file.write_all(WEB.replace("port: 80", "port: 81").as_bytes().get(20..).unwrap()).unwrap();
    drop(file);
    watched.until("saw the new port", |cluster| cluster.services[&web()].ports[0].port == 81).await;
    watched.end().await;
}

#[tokio::test]
async fn targets_of_links_outside_the_directory_are_watched() {
    let (folder, elsewhere) = (directory(&[("pool.yaml", POOL)]), directory(&[("v1/web.yaml", WEB)]));
    let (link, target) = (folder.path().join("web.yaml"), elsewhere.path().join("current"));
    std::os::unix::fs::symlink(elsewhere.path().join("v1"), &target).unwrap();
    std::os::unix::fs::symlink(target.join("web.yaml"), &link).unwrap();
    let mut watched = WatchedDirectory::new(folder);
    assert!(watched.cluster.borrow().services.contains_key(&web()));

    // The file is edited where it is.
    write(elsewhere.path(), "v1/web.yaml", &WEB.replace("name: web}", "name: shop}"));
    let shop = ObjectKey::new("default", "shop");
    watched.until("saw the edit", |cluster| cluster.services.contains_key(&shop)).await;
    // A link on the way is replaced, as for a mounted ConfigMap.
    write(elsewhere.path(), "v2/web.yaml", WEB);
    std::os::unix::fs::symlink(elsewhere.path().join("v2"), elsewhere.path().join("next")).unwrap();
    fs::rename(elsewhere.path().join("next"), &target).unwrap();
    watched.until("saw what the link leads to now", |cluster| cluster.services.contains_key(&web())).await;
    // The target of the link is removed, and created again.
    fs::remove_file(&target).unwrap();
    watched.until("saw it go", |cluster| cluster.services.is_empty()).await;
    std::os::unix::fs::symlink(elsewhere.path().join("v1"), &target).unwrap();
    watched.until("saw it come", |cluster| cluster.services.contains_key(&shop)).await;
    watched.end().await;
}

#[tokio::test]
async fn what_a_killed_writer_left_behind_is_removed_and_what_is_being_written_is_not() {
    let folder = directory(&[
        ("status/services/default/.web.4711.tmp", "half"),
        ("status/services/default/.late.4712.tmp", "half"),
        ("status/services/default/old.yaml", "kind: Service"),
        ("status/ipaddresspools/.notes", "user notes"),
    ]);
    let file = |name: &str| folder.path().join("status").join(name);
    let hours_ago =
        file("services/default/.late.4712.tmp").metadata().unwrap().modified().unwrap() - Duration::from_hours(2);
    for name in ["services/default/.web.4711.tmp", "services/default/old.yaml", "ipaddresspools/.notes"] {
        fs::File::options().append(true).open(file(name)).unwrap().set_modified(hours_ago).unwrap();
    }
    let writer = Writer::directory(folder.path());
    assert!(!file("services/default/.web.4711.tmp").exists());
    for name in ["services/default/.late.4712.tmp", "services/default/old.yaml", "ipaddresspools/.notes"] {
        assert!(file(name).exists(), "{name}");
    }
    let ip = "10.10.52.0".parse().unwrap();
    writer.service_status(&web(), &Version::default(), &assigned(&[ip], None)).await.unwrap();
    assert!(file("services/default/web.yaml").exists());
}

#[tokio::test]
async fn a_change_that_inotify_does_not_report_is_seen() {
    let (folder, elsewhere) = (directory(&[("pool.yaml", POOL)]), directory(&[]));
    // A write through a link in another folder causes no event in this one, as a write of another host does not.
    let link = elsewhere.path().join("pool.yaml");
    fs::hard_link(folder.path().join("pool.yaml"), &link).unwrap();
    let mut watched = WatchedDirectory::new(folder);
    fs::write(&link, format!("{POOL}---\n{WEB}")).unwrap();
    watched.until("saw the Service", |cluster| cluster.services.contains_key(&web())).await;
    watched.end().await;
}

#[tokio::test]
async fn a_directory_that_cannot_be_read_is_a_problem_and_its_last_state_stays() {
    let (folder, elsewhere) = (directory(&[("pool.yaml", POOL)]), directory(&[]));
    let (path, away) = (folder.path().to_owned(), elsewhere.path().join("away"));
    let mut watched = WatchedDirectory::new(folder);
    fs::rename(&path, &away).unwrap();
    let cluster = watched.until("had a problem", |cluster| !cluster.problems.is_empty()).await;
    assert_eq!((cluster.resources.pools.len(), &*cluster.problems[0].object.kind), (1, "Folder"));

    fs::rename(&away, &path).unwrap();
    let cluster = watched.until("recovered", |cluster| cluster.problems.is_empty()).await;
    assert_eq!(cluster.resources.pools.len(), 1);
    watched.end().await;
}

#[test]
fn a_controller_of_another_host_is_noticed_by_its_lock_of_a_file() {
    let folder = directory(&[]);
    let other = fs::File::create(folder.path().join(".controller.lock")).unwrap();
    other.lock().unwrap();
    let refusal = Writer::directory(folder.path()).become_controller().unwrap_err();
    assert!(format!("{refusal:?}").contains("another controller"), "{refusal:?}");
}
