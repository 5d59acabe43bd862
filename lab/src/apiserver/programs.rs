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

/// The chart that installs MetalLB: the folder or archive that `FERROLB_METALLB_CHART` names, else `lab/metallb-chart`.
///
/// # Errors
/// [`Error::Refused`] when the variable is not the absolute path of something that exists.
pub fn metallb_chart() -> Result<String, Error> {
    let chart = std::env::var_os("FERROLB_METALLB_CHART").unwrap_or_default();
    if chart.is_empty() {
        return Ok(concat!(env!("CARGO_MANIFEST_DIR"), "/metallb-chart").to_owned());
    }

    // Tests do not run in the user's folder, and Helm takes a path that does not exist for the name of a repository.
    let path = Path::new(&chart);
    match path.to_str() {
        Some(chart) if path.is_absolute() && path.exists() => Ok(chart.to_owned()),
        Some(_) | None => {
            let expected = "the absolute path of a chart's folder or archive";
            Err(Error::Refused { reason: format!("FERROLB_METALLB_CHART: {} is not {expected}", path.display()) })
        }
    }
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
