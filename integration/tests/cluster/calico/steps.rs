//! The steps of `ferrolb migrate calico`, and what must hold after each.

use serde_json::Value;

use super::fixture::{Calico, NODES};

/// The steps of a migration, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// The copy of the DaemonSet is made, and speakers wait for their nodes' labels.
    Preparation,
    FirstNode,
    AllNodes,
    /// `labelledNodesOnly` becomes false.
    Values,
    /// Calico's own DaemonSet loses BIRD.
    Last,
}

impl Step {
    pub(super) const ALL: [Self; 5] = [Self::Preparation, Self::FirstNode, Self::AllNodes, Self::Values, Self::Last];
}

impl Calico {
    /// Runs the command, expects this exit code, and returns standard output and standard error.
    pub(super) fn migrate_with_exit(&self, flags: &str, code: i32) -> (String, String) {
        let arguments: Vec<&str> = ["migrate", "calico"].into_iter().chain(flags.split_whitespace()).collect();
        let output = self.cluster().ferrolb(&arguments).unwrap();
        let (printed, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert_eq!(output.status.code(), Some(code), "migrate calico {flags}:\n{printed}{errors}");
        (printed.into_owned(), errors.into_owned())
    }

    pub(super) fn migrate(&self, flags: &str) -> String {
        self.migrate_with_exit(flags, 0).0
    }

    /// Expects a problem that contains `reason`, and that Calico's DaemonSets and pods stay as they are.
    pub(super) fn assert_refused(&self, flags: &str, reason: &str) {
        let versions = || {
            let objects = ["daemonsets", "pods"].map(|kind| self.list(&[kind, "--namespace", self.namespace])).concat();
            let version = |object: &Value| ["name", "generation"].map(|field| object["metadata"][field].clone());
            objects.iter().map(version).collect::<Vec<_>>()
        };
        let before = versions();
        let (printed, errors) = self.migrate_with_exit(&format!("{flags} --output json"), 2);
        let report: Value = serde_json::from_str(&printed).unwrap();
        // An agent is not ready for some seconds after it has lost a session. Its node is then compared after the plan was printed.
        let is_refused_later = report["notes"].to_string().contains("its BIRD is starting") && errors.contains(reason);
        assert!(report["problems"].to_string().contains(reason) || is_refused_later, "{report:#}\n{errors}");
        assert_eq!(versions(), before);
    }

    /// Installs or upgrades the chart with `compat: calico`.
    pub(super) fn install_speakers(&self, labelled_nodes_only: bool) {
        let values = format!("routeDistribution: {{compat: calico, labelledNodesOnly: {labelled_nodes_only}}}");
        self.cluster().install(&values, &["--set-json=speaker.nodeSelector={}"]).unwrap();
        // Helm returns while the last speaker is still being replaced.
        self.stage.speakers_are_whole();
    }

    /// Waits until this program alone listens on the node's BGP port.
    pub(super) fn wait_for_listener(&self, node: &str, program: &str) {
        let listens = |_: &_| {
            let sockets = self.shell(node, "ss --no-header --listening --tcp --processes sport = 179");
            (!sockets.is_empty() && sockets.lines().all(|socket| socket.contains(program))).then_some(())
        };
        self.cluster().wait_for(&format!("{program} listens on {node}"), listens).unwrap();
    }

    /// Checks that speakers route on these nodes and BIRD on the others, and that no route of the other daemon is left.
    pub(super) fn assert_moved(&self, moved: &[&str]) {
        for node in NODES {
            let (program, other) = if moved.contains(&node) { ("ferrolb-speaker", "bird") } else { ("bird", "179") };
            self.wait_for_listener(node, program);
            let none_left = |_: &_| self.shell(node, &format!("ip route show proto {other}")).is_empty().then_some(());
            self.cluster().wait_for(&format!("{node} has no route of protocol {other}"), none_left).unwrap();
        }
        self.reach_new_blocks(&NODES);
        self.wait_for_router_table();
    }

    /// Checks that `calico-node` is the only DaemonSet of Calico, and has no trace of the migration.
    pub(super) fn assert_one_agent(&self) {
        self.wait_for_agents();
        let agents = self.list(&["daemonsets", "--namespace", self.namespace]);
        assert_eq!(agents.len(), 1, "{agents:?}");
        let (spec, annotations) = (&agents[0]["spec"], &agents[0]["metadata"]["annotations"]);
        assert_eq!(spec["updateStrategy"]["type"], "RollingUpdate");
        assert!(!spec.to_string().contains("ferrolb.io/bgp-daemon"), "{spec}");
        assert!(annotations["unsupported.operator.tigera.io/ignore"].is_null(), "{annotations}");
    }

    /// Takes one step under traffic.
    pub(super) fn take(&self, step: Step) {
        self.without_loss(&format!("step {step:?}"), &NODES, || match step {
            Step::Preparation => {
                self.migrate("--apply");
                self.install_speakers(true);
            }
            Step::FirstNode => {
                self.migrate("--apply --node node-1");
                self.assert_moved(&["node-1"]);
            }
            Step::AllNodes => {
                self.migrate("--apply");
                self.assert_moved(&NODES);
            }
            Step::Values => self.install_speakers(false),
            Step::Last => {
                let printed = self.migrate("--apply");
                let edit = if self.namespace == "kube-system" { "calico_backend" } else { "Disabled" };
                assert!(printed.contains(edit), "{printed}");
                self.assert_one_agent();
                self.assert_moved(&NODES);
            }
        });
    }

    /// Takes all steps up to this one.
    pub(super) fn migrate_through(&self, last: Step) {
        for step in Step::ALL.into_iter().filter(|step| *step <= last) {
            self.take(step);
        }
    }

    /// Returns all nodes to BIRD under traffic.
    pub(super) fn roll_back(&self) {
        self.without_loss("rollback", &NODES, || {
            self.migrate("--rollback --apply");
            self.assert_one_agent();
            self.assert_moved(&[]);
        });
    }

    /// Migrates up to `step`, rolls back, and migrates to the end. With `FERROLB_EVERY_STEP` set, rolls back from each step.
    pub(super) fn migrate_with_rollback_from(&self, step: Step) {
        let every_step = std::env::var_os("FERROLB_EVERY_STEP").is_some();
        for step in Step::ALL.into_iter().filter(|other| every_step || *other == step) {
            self.migrate_through(step);
            self.roll_back();
        }
        self.migrate_through(Step::Last);
    }
}
