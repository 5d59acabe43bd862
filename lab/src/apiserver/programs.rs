//! Paths of etcd, kube-apiserver, kubectl and helm.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::error::{Error, system};
use crate::skip::skip;

/// The script's exit code for "this machine cannot build them".
const CANNOT: i32 = 3;

/// The folder with `etcd`, `kube-apiserver` and `kubectl`; builds them, with progress on standard error, where this
/// user has not done so before (`make kubernetes` does it ahead of the tests). None, with the reason on standard
/// error, where the machine lacks the compiler: then whatever needs an API server is to be skipped.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn available() -> Result<Option<PathBuf>, Error> {
    get(&[], "no API server")
}

/// The folder that has, beside those, `kubelet`, `kube-proxy`, `kube-controller-manager` and `kube-scheduler`, in the
/// same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn cluster_programs() -> Result<Option<PathBuf>, Error> {
    get(&["cluster"], "no cluster")
}

/// The minor version of the Kubernetes in a folder of programs, such as 34.
///
/// # Errors
/// `kube-apiserver --version` does not print it.
pub fn minor_version(programs: &Path) -> Result<u32, Error> {
    let output = Command::new(programs.join("kube-apiserver")).arg("--version").output();
    let text = String::from_utf8_lossy(&output.map_err(system("run kube-apiserver"))?.stdout).into_owned();
    match text.split('.').nth(1).map(str::parse) {
        Some(Ok(minor)) => Ok(minor),
        Some(Err(_)) | None => Err(Error::Refused { reason: format!("kube-apiserver --version prints {text:?}") }),
    }
}

/// The program `helm`, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn helm() -> Result<Option<PathBuf>, Error> {
    Ok(get(&["helm"], "no Helm")?.map(|folder| folder.join("helm")))
}

/// The program `helm` of Helm 4, which applies on the server side, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn helm4() -> Result<Option<PathBuf>, Error> {
    Ok(get(&["helm4"], "no Helm 4")?.map(|folder| folder.join("helm")))
}

/// The folder with MetalLB's programs `controller` and `speaker`, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn metallb() -> Result<Option<PathBuf>, Error> {
    get(&["metallb"], "no MetalLB")
}

/// The folder with `flanneld` and the CNI plugin `flannel`, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn flannel() -> Result<Option<PathBuf>, Error> {
    get(&["flannel"], "no Flannel")
}

/// The folder with `kube-router`, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn kube_router() -> Result<Option<PathBuf>, Error> {
    get(&["kube-router"], "no kube-router")
}

/// The folder with `traefik`, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the script fails: that is no reason to skip.
pub fn traefik() -> Result<Option<PathBuf>, Error> {
    get(&["traefik"], "no Traefik, which also needs micromamba")
}

/// The folder with Kubernetes' `network.test` and its image `agnhost.tar`, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn conformance() -> Result<Option<PathBuf>, Error> {
    get(&["conformance"], "no conformance tests")
}

/// The folder with MetalLB's chart, as it was released, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the script fails, or Go is missing.
pub fn metallb_chart() -> Result<String, Error> {
    match get(&["metallb-chart"], "no chart of MetalLB")? {
        Some(folder) => Ok(folder.display().to_string()),
        None => Err(Error::Refused { reason: "MetalLB's chart comes from its Go module: install Go".to_owned() }),
    }
}

/// The archive of the image `frr-k8s:test`, which has FRR-K8s and FRR, in the same way.
///
/// # Errors
/// [`Error::Refused`] when the build fails: that is no reason to skip.
pub fn frr_k8s_image() -> Result<Option<PathBuf>, Error> {
    Ok(get(&["frr-k8s"], "no FRR-K8s, which also needs Debian's archive")?.map(|folder| folder.join("image.tar")))
}

fn get(what: &[&str], without: &str) -> Result<Option<PathBuf>, Error> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("kubernetes/get.sh");
    let output = Command::new(&script)
        .args(what)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .map_err(system(format!("run {}", script.display())))?;
    if output.status.code() == Some(CANNOT) {
        skip(format!("{without}: `make kubernetes` needs Go"));
        return Ok(None);
    }
    let folder = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if !output.status.success() || folder.is_empty() {
        return Err(Error::Refused { reason: format!("{} ended with {}", script.display(), output.status) });
    }
    Ok(Some(PathBuf::from(folder)))
}
