//! kube-router as the pod network of an IPv4 cluster, in a DaemonSet.

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};

use super::Cluster;
use super::images::write_image;
use super::tools::successful;
use crate::apiserver;
use crate::error::{Error, system};
use crate::missing::Missing;

const MANIFEST: &str = include_str!("../../kube-router/kube-router.yaml");
/// Programs of this machine that kube-router and its init container run.
const TOOLS: [&str; 7] = [
    "/bin/ip",
    "/bin/mv",
    "/bin/sh",
    "/usr/sbin/ipset",
    "/usr/sbin/iptables",
    "/usr/sbin/iptables-restore",
    "/usr/sbin/iptables-save",
];

impl Cluster {
    /// Replaces the lab's CNI file by kube-router, in a cluster that has no pods yet.
    ///
    /// # Errors
    /// When kube-router cannot be built, or its pods do not start.
    pub fn install_kube_router(&self) -> Result<(), Error> {
        let programs = apiserver::kube_router()?.ok_or(Missing::Cluster)?;
        let folder = tempfile::tempdir_in(&programs).map_err(system("make a temporary folder"))?;
        let paths: Vec<PathBuf> = TOOLS.iter().map(PathBuf::from).chain([programs.join("kube-router")]).collect();
        let files: Vec<(&str, &Path)> =
            paths.iter().filter_map(|path| Some((path.file_name()?.to_str()?, path.as_path()))).collect();
        write_image(folder.path(), "image.tar", "kube-router:test", &files, None)?;
        self.load_image(&folder.path().join("image.tar"))?;

        self.apply_kube_router()?;
        self.kubectl(&["rollout", "status", "daemonset", "kube-router", "--namespace=kube-system", "--timeout=3m"])?;
        for node in self.speaker_nodes() {
            let file = Self::cni_folder(&node).join("10-lab.conflist").display().to_string();
            successful("rm", &[&file], &self.lab().exec(&node, &["rm", &file])?)?;
        }
        Ok(())
    }

    /// Applies kube-router's manifest.
    ///
    /// # Errors
    /// As [`apply`](Self::apply).
    pub fn apply_kube_router(&self) -> Result<(), Error> {
        self.apply(&MANIFEST.replace("ARCHITECTURE", ARCH))
    }
}
