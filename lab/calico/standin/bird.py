"""BIRD's process. It ends with the container, by SIGKILL, and so sends no NOTIFICATION."""

import subprocess
import threading
from pathlib import Path

from . import bird_config
from .state import State

CONFIGURATION = Path("/var/run/calico/bird.cfg")
COMMAND = ["/opt/bird/bird", "-R", "-d", "-s", "/var/run/calico/bird.ctl", "-c", str(CONFIGURATION)]


class Bird:
    """A BIRD that follows the state, and is started again if it ends."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._configuration = ""
        threading.Thread(target=_mark_tunnel_routes_onlink, daemon=True).start()

    def reconcile(self, state: State) -> None:
        configuration = bird_config.render(state)
        is_running = self._process is not None and self._process.poll() is None
        if is_running and configuration == self._configuration:
            return

        self._configuration = configuration
        draft = CONFIGURATION.with_suffix(".new")
        draft.write_text(configuration)
        draft.replace(CONFIGURATION)

        # Not SIGHUP: BIRD 1.6 forgets one that arrives while it handles the one before (io_loop in sysdep/unix/io.c).
        if not is_running:
            self._process = subprocess.Popen(COMMAND)
        elif subprocess.run(["birdcl", "configure"], check=False).returncode != 0:
            # BIRD has not opened its socket yet. The next turn tries again.
            self._configuration = ""


def _mark_tunnel_routes_onlink() -> None:
    """Adds the flag that Calico's fork sets itself. Without it, BIRD would not recognise its routes through tunl0."""
    with subprocess.Popen(["ip", "-4", "monitor", "route"], stdout=subprocess.PIPE, text=True) as monitor:
        for line in monitor.stdout or []:
            if "dev tunl0 proto bird" in line and "onlink" not in line and not line.startswith("Deleted"):
                subprocess.run(["ip", "route", "change", *line.split(), "onlink"], check=False)
