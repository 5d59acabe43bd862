//! Faults of a [`Lab`](super::Lab), one method each.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Lab, unexpected};
use crate::binaries;
use crate::clock;
use crate::error::Error;
use crate::layout::Mac;
use crate::protocol::{Carrier, Exit, Fault, Groups, Reply, Request};

// === impl Lab ===

impl Lab {
    /// Injects or repairs a fault, and returns when that is done.
    ///
    /// # Errors
    /// [`Error::Refused`] for an unknown host, or one that the fault does not apply to.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the lab makes every fault that is not made of others")]
    pub fn inject(&self, fault: Fault) -> Result<(), Error> {
        match fault {
            Fault::Rolling => self.rolling(),
            Fault::Impair { node, defect } => self.impair(&node, defect),
            Fault::Stop { node } => self.stop(&node).map(drop),
            Fault::Pause { node, duration: Some(duration) } => self.pause_for(&node, duration),
            fault => self.done(&Request::Fault(fault)),
        }
    }

    /// Crashes a node: its link goes down at the switch, then every process in its namespace is killed.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn kill(&self, node: &str) -> Result<(), Error> {
        self.inject(Fault::Kill { node: node.to_owned() })
    }

    /// Repairs all faults of a node: cable, link, drain, and the processes that ran on it. Its interface keeps its current name
    /// and hardware address.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn heal(&self, node: &str) -> Result<(), Error> {
        self.inject(Fault::Heal { node: Some(node.to_owned()) })
    }

    /// Repairs all hosts, and ends partition and packet loss.
    ///
    /// # Errors
    /// When the lab cannot be reached.
    pub fn heal_all(&self) -> Result<(), Error> {
        self.inject(Fault::Heal { node: None })
    }

    /// Sends SIGTERM to a node's speaker and waits for its end.
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run.
    pub fn stop(&self, node: &str) -> Result<Exit, Error> {
        let stop = Fault::Stop { node: node.to_owned() };
        let Reply::Exited { exit } = self.ask(&Request::Fault(stop))? else { return Err(unexpected()) };
        Ok(exit)
    }

    /// Starts a node's speaker again.
    ///
    /// # Errors
    /// [`Error::Refused`] when it runs already.
    pub fn start(&self, node: &str) -> Result<(), Error> {
        self.inject(Fault::Start { node: node.to_owned() })
    }

    /// Kills the controller (SIGKILL) and starts it again.
    ///
    /// # Errors
    /// [`Error::Refused`] in a lab without daemons.
    pub fn restart_controller(&self) -> Result<(), Error> {
        self.inject(Fault::RestartController)
    }

    /// Drops every frame on a host's cable, in both directions, while its carrier stays: what a broken switch does.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no host.
    pub fn cut(&self, host: &str) -> Result<(), Error> {
        self.inject(Fault::Cut { host: host.to_owned() })
    }

    /// Ends [`Lab::cut`].
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no host.
    pub fn uncut(&self, host: &str) -> Result<(), Error> {
        self.inject(Fault::Uncut { host: host.to_owned() })
    }

    /// Drops every frame between hosts of different groups. A host in no group reaches all; `switch` stands for the API server.
    /// An empty list ends the partition.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no host, or stands twice.
    pub fn partition<S: AsRef<str>>(&self, groups: &[Vec<S>]) -> Result<(), Error> {
        let names = |group: &Vec<S>| group.iter().map(|name| name.as_ref().to_owned()).collect();
        self.inject(Fault::Partition { groups: Groups(groups.iter().map(names).collect()) })
    }

    /// Drops `percent` of all frames in each direction between two hosts, or of the frames on the cable of `host`. 0 ends the loss.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no host, and for more than 100 %.
    pub fn lose(&self, percent: u8, host: Option<&str>) -> Result<(), Error> {
        self.inject(Fault::Loss { percent, host: host.map(str::to_owned) })
    }

    /// Freezes a node's speaker (SIGSTOP).
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run.
    pub fn pause(&self, node: &str) -> Result<(), Error> {
        self.inject(Fault::Pause { node: node.to_owned(), duration: None })
    }

    /// Resumes a node's speaker (SIGCONT).
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run.
    pub fn resume(&self, node: &str) -> Result<(), Error> {
        self.inject(Fault::Resume { node: node.to_owned() })
    }

    /// Freezes a node's speaker for `duration`; returns once it is resumed.
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run.
    pub fn pause_for(&self, node: &str, duration: Duration) -> Result<(), Error> {
        self.pause(node)?;
        clock::pause(duration);
        self.resume(node)
    }

    /// Takes a host's carrier away, or gives it back.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no host.
    pub fn carrier(&self, host: &str, carrier: Carrier) -> Result<(), Error> {
        self.inject(Fault::Carrier { host: host.to_owned(), carrier })
    }

    /// Gives a node's interface another name; it is down for that moment.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn rename(&self, node: &str, interface: &str) -> Result<(), Error> {
        self.inject(Fault::Rename { node: node.to_owned(), interface: interface.to_owned() })
    }

    /// Gives a node's interface another hardware address, while it is up.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn change_mac(&self, node: &str, mac: Mac) -> Result<(), Error> {
        self.inject(Fault::Mac { node: node.to_owned(), mac })
    }

    /// Cordons a node and taints it with NoExecute.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn drain(&self, node: &str) -> Result<(), Error> {
        self.inject(Fault::Drain { node: node.to_owned() })
    }

    /// Uncordons a node and removes its taint.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node.
    pub fn undrain(&self, node: &str) -> Result<(), Error> {
        self.inject(Fault::Undrain { node: node.to_owned() })
    }

    /// Crashes a node, deletes its Node, and boots a node with a new name in its place.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node, and in a cluster.
    pub fn replace(&self, node: &str, new_address: bool) -> Result<(), Error> {
        self.inject(Fault::Replace { node: node.to_owned(), new_address })
    }

    /// Stops and starts a node's speaker, and returns when it sees as many members again as before.
    ///
    /// # Errors
    /// [`Error::Refused`] when it does not run; [`Error::TimedOut`] when it does not come back.
    pub fn restart(&self, node: &str) -> Result<(), Error> {
        let before = self.members(node);
        self.stop(node)?;
        self.start(node)?;
        self.wait_for(&format!("the speaker of {node} is a member again"), |lab| {
            lab.members(node).filter(|now| before.as_ref().is_none_or(|before| before.is_subset(now)))
        })
        .map(drop)
    }

    /// A rolling update: restarts one speaker after the other.
    ///
    /// # Errors
    /// As [`Lab::restart`].
    pub fn rolling(&self) -> Result<(), Error> {
        self.layout().nodes().try_for_each(|node| self.restart(&node.name))
    }

    /// The member list of a node's speaker; `None` if the speaker does not answer.
    pub fn members(&self, node: &str) -> Option<BTreeSet<String>> {
        let output = self.ferrolb(node, &["members", "--output", "json"]).ok()?;
        let members: Vec<serde_json::Value> = serde_json::from_str(&output).ok()?;
        members.iter().map(|member| member.get("name")?.as_str().map(str::to_owned)).collect()
    }

    /// Runs `ferrolb` on a node with that node's speaker, and returns its output.
    ///
    /// # Errors
    /// [`Error::Refused`] with the command's error output.
    pub fn ferrolb(&self, node: &str, arguments: &[&str]) -> Result<String, Error> {
        let program = binaries::ferrolb()?.to_string_lossy().into_owned();
        let socket = format!("/run/lab/{node}.sock");
        let mut command = vec![program.as_str()];
        command.extend_from_slice(arguments);
        command.extend_from_slice(&["--socket", &socket]);
        let output = self.exec(node, &command)?;
        if !output.status.success() {
            let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(Error::Refused { reason: format!("`ferrolb {}` on {node}: {reason}", arguments.join(" ")) });
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
