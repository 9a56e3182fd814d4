"""How long do writes wait when one of three servers fails?"""

import json
import signal
import time
from dataclasses import replace
from functools import partial

import sentinels
from processes import client
from results import Figures
from row import Row, Turn
from settings import BenchError, Settings
from stores import CLUSTER, VALKEY, addresses, listening_port

# An outage cannot be longer than what is left of the load after the fault.
LOAD_SECONDS = 3.5
FAULT_AFTER_SECONDS = 1


def outage(fault: signal.Signals, turn: Turn) -> Figures:
    """Signals a server under load. kvbench then reads back every write that was acknowledged."""
    store = turn.store
    if store.spec.kind == "valkey":
        return {"value": sentinels.outage_ms(store, fault)}
    victim = store.random.choice(store.servers)
    flags = ["-s", addresses(store.ports), "--writers", 46, "--readers", 4, "--duration", LOAD_SECONDS, "--json"]
    with client([turn.programs / "kvbench", "outage", *flags]) as load:
        time.sleep(FAULT_AFTER_SECONDS)
        victim.process.send_signal(fault)
        report = json.loads(load.communicate()[0] or "{}")
    if load.returncode != 0 or report["lost"] or report["reads_stale"]:
        raise BenchError(f"kvbench reported {report}")
    if report["outage_ms"] > (LOAD_SECONDS - FAULT_AFTER_SECONDS) * 950:
        raise BenchError("the outage lasted until the load ended")
    if fault == signal.SIGSTOP:
        victim.process.send_signal(signal.SIGCONT)
    else:
        victim.stop()
        victim.start()
        listening_port(victim)
    store.wait_until_settled()
    return {"value": report["outage_ms"], **{name: report[name] for name in ("acknowledged", "refused", "unknown")}}


def rows(_: Settings) -> list[Row]:
    faults = [
        ("term", "SIGTERM to a server with `--stay`", signal.SIGTERM),
        ("kill", "`kill -9` of a server", signal.SIGKILL),
        ("stop", "a server falls silent (SIGSTOP)", signal.SIGSTOP),
    ]
    peers = {"valkey": VALKEY}
    return [Row(f"failover-{name}", title, "ms", partial(outage, fault), replace(CLUSTER, purpose=name), peers) for name, title, fault in faults]
