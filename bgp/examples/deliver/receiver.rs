//! BIRD, which accepts all routes and prints how many it has.

use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};

use crate::net::{Cable, Namespace, OURS};
use crate::until;

pub(crate) struct Receiver {
    bird: Bird,
}

impl Receiver {
    /// Starts BIRD at the far end of the cable, with its session disabled.
    pub(crate) fn start(cable: &Cable, address: Ipv4Addr) -> Self {
        let configuration = format!(
            "router id {address};\nprotocol device {{ scan time 3600; }}\nprotocol bgp p {{\n local {address} as 65000; \
             neighbor {OURS} as 65001; disabled yes; strict bind yes;\n connect delay time 1; connect retry time 2; hold time 90;\n \
             ipv4 {{ import all; export none; }};\n}}\n"
        );
        Self { bird: Bird::start(cable, &cable.b(), &format!("rx-{address}"), &configuration) }
    }

    pub(crate) fn enable(&mut self) {
        self.bird.ask("enable p");
    }

    pub(crate) fn is_up(&mut self) -> bool {
        self.bird.ask("show protocols p").contains("Established")
    }

    /// Number of routes that BIRD has.
    pub(crate) fn routes(&mut self) -> usize {
        let answer = self.bird.ask("show route count");
        answer
            .split_whitespace()
            .zip(answer.split_whitespace().skip(1))
            .find(|(_, word)| *word == "of")
            .map_or(0, |it| it.0.rsplit('-').next().and_then(|number| number.parse().ok()).unwrap_or_default())
    }
}

/// A running BIRD, with its control socket open.
pub(crate) struct Bird {
    process: Child,
    control: BufReader<UnixStream>,
}

impl Bird {
    pub(crate) fn start(cable: &Cable, at: &Namespace, name: &str, configuration: &str) -> Self {
        let file = cable.write(&format!("{name}.conf"), configuration);
        let (socket, pid) = (cable.path(&format!("{name}.ctl")), cable.path(&format!("{name}.pid")));
        let mut command = at.command("/usr/sbin/bird");
        command.args(["-f", "-c", &file, "-s", &socket, "-P", &pid]).stdin(Stdio::null());
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("bird2 is installed");
        let stream = until(|| UnixStream::connect(&socket).ok());
        let mut bird = Self { process, control: BufReader::new(stream) };
        bird.answer();
        bird
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn ask(&mut self, command: &str) -> String {
        writeln!(self.control.get_mut(), "{command}").expect("BIRD listens");
        self.answer()
    }

    /// Reads a reply up to its last line, which begins with a code and a space.
    fn answer(&mut self) -> String {
        let mut answer = String::new();
        loop {
            let mut line = String::new();
            assert!(self.control.read_line(&mut line).expect("BIRD answers") > 0, "BIRD has ended");
            answer.push_str(&line);
            let (number, rest) = line.split_at_checked(4).unwrap_or_default();
            if rest.starts_with(' ') && number.bytes().all(|byte| byte.is_ascii_digit()) {
                return answer;
            }
        }
    }
}

impl Drop for Bird {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
