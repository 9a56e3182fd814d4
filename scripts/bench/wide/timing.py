"""Measures the processor time that all servers of a store take for one operation of a case."""

import time
from collections import Counter
from random import Random

from wide.case import Case, Operation
from wide.session import Session

# A case gets this share of --seconds, and a third of that for its warm-up.
TURN_SHARE = 1 / 50
OPERATION_COUNT_MAX = 300
# The first operation may change how a value is stored, so only the second says how long one takes.
WARM_UP_COUNT_MIN = 2
IDLE_SAMPLE_SECONDS = 0.5
# Long enough for the sync that follows a relaxed write.
QUIET_SECONDS = 0.04
# Servers are quiet while they use no more processors than this beyond what they use idle.
QUIET_LOAD_MAX = 0.2
SETTLE_SECONDS_MAX = 3

# The operations of a turn, by the kind of store and the case. Old and new programs share a count,
# because the work after the last reply is divided by it.
OperationCounts = dict[tuple[str, str], int]


class Timer:
    def __init__(self, session: Session, operation_counts: OperationCounts) -> None:
        self.session = session
        self.store = session.store
        self.settings = session.data.settings
        self.operation_counts = operation_counts
        # By case, the turns so far.
        self.turn_counts: Counter[str] = Counter()
        # The processors that the idle servers use. Their start must be over before it is measured.
        self.idle_load = 0.0
        self.settle()
        self.idle_load = self.load_during(IDLE_SAMPLE_SECONDS)

    def load_during(self, seconds: float) -> float:
        begun_at = time.monotonic()
        before = self.store.cpu_seconds()
        time.sleep(seconds)
        return (self.store.cpu_seconds() - before) / (time.monotonic() - begun_at)

    def settle(self) -> float:
        """Waits for the work that follows a reply. Returns its processor time, without that of idle servers."""
        begun_at = time.monotonic()
        before = self.store.cpu_seconds()
        while self.load_during(QUIET_SECONDS) > self.idle_load + QUIET_LOAD_MAX:
            if time.monotonic() - begun_at > SETTLE_SECONDS_MAX:
                break
        idle_seconds = self.idle_load * (time.monotonic() - begun_at)
        return max(0, self.store.cpu_seconds() - before - idle_seconds)

    def draw(self, case: Case, random: Random) -> Operation:
        return Operation(case, self.session.data, random, is_peer=self.session.is_peer)

    def warm_up(self, case: Case) -> int:
        """Returns how many operations fill a turn, with their preparation."""
        turn_seconds = self.settings.seconds * TURN_SHARE
        count_max = 1 if case.flushes else self.settings.scaled(OPERATION_COUNT_MAX)
        random = Random(f"{self.settings.seed} {case.name} warm-up")
        durations: list[float] = []
        while len(durations) < WARM_UP_COUNT_MIN or (sum(durations) < turn_seconds / 3 and len(durations) < count_max):
            operation = self.draw(case, random)
            begun_at = time.monotonic()
            self.session.send(operation.before)
            self.session.execute(case, operation)
            durations.append(time.monotonic() - begun_at)
            self.session.send(operation.after)
        count = max(1, min(count_max, int(turn_seconds / min(durations))))
        # Each server gets as many operations, because a key's primary has less to do for one.
        server_count = len(self.store.ports)
        return count - count % server_count if count > server_count else count

    def measure(self, case: Case) -> float:
        """Returns microseconds. In the same round all sides draw the same inputs."""
        with self.session.connected(case):
            count_key = (self.store.spec.kind, case.name)
            if self.turn_counts[case.name] == 0:
                self.operation_counts.setdefault(count_key, self.warm_up(case))
            self.turn_counts[case.name] += 1
            random = Random(f"{self.settings.seed} {case.name} {self.turn_counts[case.name]}")
            operations = [self.draw(case, random) for _ in range(self.operation_counts[count_key])]
            self.session.send(command for operation in operations for command in operation.before)
            self.settle()

            before = self.store.cpu_seconds()
            for operation in operations:
                self.session.execute(case, operation)
            seconds = self.store.cpu_seconds() - before
            seconds += self.settle()

            self.session.send(command for operation in operations for command in operation.after)
        return seconds / len(operations) * 1e6
