//! Traefik in front of the pods of [`web`](super::web), set up with the commands of the manual.

use super::Cluster;
use super::images::write_image;
use crate::apiserver;
use crate::error::{Error, system};
use crate::missing::Missing;

const MANIFESTS: &str = include_str!("../../traefik/traefik.yaml");
const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/ingress.md");
const TO_TRAEFIK: &str = r#"--patch={"spec": {"selector": {"app": null, "app.kubernetes.io/name": "traefik"}}}"#;
const TO_WEB: &str = r#"--patch={"spec": {"selector": {"app": "web", "app.kubernetes.io/name": null}}}"#;

impl Cluster {
    /// Puts Traefik between these Services and their pods. Without `has_ferrolb`, the manual's `helm upgrade` is left out.
    ///
    /// # Errors
    /// When Traefik cannot be installed, or a command of the manual fails.
    pub fn add_ingress(&self, services: &[&str], has_ferrolb: bool) -> Result<(), Error> {
        let programs = apiserver::traefik()?.ok_or(Missing::Cluster)?;
        let folder = tempfile::tempdir_in(&programs).map_err(system("make a temporary folder"))?;
        // The second program brings the dynamic linker, which Traefik needs although `ldd` lists nothing.
        let files = [("traefik", &*programs.join("traefik")), ("true", "/bin/true".as_ref())];
        write_image(folder.path(), "image.tar", "traefik:test", &files, None)?;
        self.load_image(&folder.path().join("image.tar"))?;
        self.apply(MANIFESTS)?;

        let manual = std::fs::read_to_string(MANUAL).map_err(system(format!("read {MANUAL}")))?;
        let block = manual.lines().skip_while(|line| !line.starts_with("kubectl patch deployment traefik"));
        let lines = block.take_while(|line| *line != "```").filter(|line| has_ferrolb || !line.starts_with("helm"));
        self.paste(&lines.collect::<Vec<_>>().join("\n"))?;
        self.wait_for_ingress()?;

        for service in services {
            self.kubectl(&["patch", "service", service, TO_TRAEFIK])?;
        }
        Ok(())
    }

    /// Waits until Traefik's rollout is complete and its old pods are gone. Returns the nodes of the new ones.
    ///
    /// # Errors
    /// [`Error::Command`] or [`Error::TimedOut`] when that does not happen.
    pub fn wait_for_ingress(&self) -> Result<Vec<String>, Error> {
        self.kubectl(&["rollout", "status", "deployment", "traefik", "--timeout=3m"])?;
        self.wait_for("the old pods of Traefik are gone", |cluster| {
            let pods = cluster.get(&["pods", "--selector", "app.kubernetes.io/name=traefik"]).ok()?;
            let mut nodes = Vec::new();
            for pod in pods.get("items")?.as_array()? {
                if pod.pointer("/metadata/deletionTimestamp").is_some() {
                    return None;
                }
                nodes.push(pod.pointer("/spec/nodeName")?.as_str()?.to_owned());
            }
            Some(nodes)
        })
    }

    /// Gives these Services their pods back, and removes Traefik.
    pub(crate) fn remove_ingress(&self, services: &[&str]) -> Result<(), Error> {
        for service in services {
            self.kubectl(&["patch", "service", service, TO_WEB])?;
        }
        self.kubectl_with(&["delete", "--filename=-"], MANIFESTS).map(drop)
    }
}
