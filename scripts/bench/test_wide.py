"""Tests of the wide table that need no servers."""

import re
import unittest
from collections.abc import Iterable
from dataclasses import replace
from fnmatch import fnmatchcase
from random import Random
from unittest.mock import MagicMock, Mock, patch

import cli
import page
import report
from resp import Client, Command, Reply, encode
from results import OURS, Results, RowResult
from rows import wide
from settings import TOP, BenchError, Settings
from stores import CLUSTER, VALKEY
from wide import coverage, summary
from wide.case import Operation
from wide.cases import COMMAND_FAMILIES, FAMILIES
from wide.forms import FORMS
from wide.inputs import Data
from wide.session import Session
from wide.timing import OperationCounts, Timer

CASES = {case.name: case for cases in FAMILIES.values() for case in cases}


def documented_commands() -> dict[str, list[str]]:
    """Returns the commands by family, from the page that is generated from the product's table."""
    text = (TOP / "docs/reference/redis-commands.md").read_text()
    return {family: re.findall(r"`(.+?)`", names) for family, names in re.findall(r"^\| ([\w-]+) \| (`.*) \|$", text, re.MULTILINE)}


def draw(name: str, seed: int = 0) -> tuple[Operation, list[Command]]:
    """Also returns the commands that have stored its data."""
    sent: list[Command] = []

    def send(commands: Iterable[Command]) -> Reply:
        sent.extend(commands)
        return ""

    return Operation(CASES[name], Data(Settings(seed=seed), send, ""), Random(seed)), sent


class CoverageTest(unittest.TestCase):
    def test_each_command_has_either_a_case_or_a_reason(self) -> None:
        names = [name for family in documented_commands().values() for name in family]
        self.assertIn("XINFO STREAM", names)
        coverage.check(names)
        self.assertEqual([name for name in names if name in coverage.timed_names() and coverage.has_reason(name)], [])
        for pattern in (pattern for patterns in coverage.REASONS.values() for pattern in patterns):
            self.assertTrue(any(fnmatchcase(name, pattern) for name in names), f"no command is {pattern}")

    def test_a_new_command_or_subcommand_of_a_server_fails_the_run(self) -> None:
        def entry(name: str, *subcommands: Reply) -> Reply:
            return [name, 1, [], 0, 0, 0, [], [], [], list(subcommands)]

        client = Mock(Client)
        client.call.return_value = [entry("get"), entry("getall"), entry("xinfo", entry("xinfo|stream"), entry("xinfo|all"))]
        with self.assertRaisesRegex(BenchError, ": GETALL, XINFO ALL$"):
            coverage.check_server(client)

    def test_each_command_of_collections_is_timed_at_both_sizes(self) -> None:
        data = Data(Settings(divisor=1000), lambda _: "", "")
        for family in "hash", "list", "set", "sorted-set", "geo", "stream", "hyperloglog":
            for amount in 10, 100_000:
                operations = [Operation(case, data, Random(0)) for case in COMMAND_FAMILIES[family] if case.size.amount == amount]
                commands = [command for operation in operations for request in operation.requests for command in request]
                timed = {" ".join(map(str, command[:length])) for command in commands for length in (1, 2)}
                self.assertEqual([name for name in documented_commands()[family] if name not in timed and not coverage.has_reason(name)], [])

    def test_each_case_has_a_name_of_its_own(self) -> None:
        self.assertCountEqual([case.name for cases in FAMILIES.values() for case in cases], list(CASES))


class InputsTest(unittest.TestCase):
    def test_each_run_has_a_new_seed_unless_it_is_given(self) -> None:
        seeds = {cli.settings_of(cli.parser().parse_args([])).seed for _ in range(3)}
        self.assertGreater(len(seeds), 1)
        self.assertEqual(cli.settings_of(cli.parser().parse_args(["--seed", "7"])).seed, 7)

    def test_the_seed_decides_the_data_and_the_requests(self) -> None:
        first, again, other = [(operation.requests, sent) for operation, sent in (draw("hset-10", seed) for seed in (1, 1, 2))]
        self.assertEqual(first, again)
        self.assertNotEqual(first[0], other[0])
        self.assertNotEqual(first[1], other[1])

    def test_data_has_the_size_that_the_name_of_its_case_says(self) -> None:
        for name, count in ("scard-10", 10), ("scard-100k", 100_000):
            self.assertEqual(len({member for command in draw(name)[1] for member in command[2:]}), count)
        self.assertEqual([len(str(command[2])) for command in draw("get-1mb")[1]], [1_000_000])

    def test_cases_are_chosen_by_patterns_and_a_pattern_must_match(self) -> None:
        chosen = wide.chosen_families(("hlen-*", "ping"))
        self.assertEqual([case.name for cases in chosen.values() for case in cases], ["hlen-10", "hlen-100k", "ping"])
        self.assertEqual([row.name for row in wide.rows(Settings(cases=("ping",)))], [f"wide-{form.name}-connection" for form in FORMS])
        with self.assertRaisesRegex(BenchError, "there is no case pong"):
            wide.rows(Settings(cases=("ping", "pong")))


def exchange(name: str, replies: list[bytes], *, waits_for_disks: bool = False) -> bytes:
    """Executes a case on a connection that gives these lines. Returns what was sent."""
    with patch("resp.connect") as connect:
        connect().makefile().readline.side_effect = replies
        store = Mock(waits_for_disks=waits_for_disks)
        store.spec = VALKEY
        session = Session(store, FORMS[0], Settings())
        session.exchange(Client(0), draw(name)[0])
        return b"".join(call.args[0] for call in connect().sendall.call_args_list)


class MeasuringTest(unittest.TestCase):
    def test_an_error_or_a_wrong_reply_fails_the_case(self) -> None:
        exchange("hlen-10", [b":10\r\n"])
        for name, reply in [
            ("hlen-10", [b"-ERR no\r\n"]),
            ("hlen-10", [b":9\r\n"]),
            ("hlen-10", [b"+10\r\n"]),
            ("get-100b", [b"$-1\r\n"]),
            ("hkeys-10", [b"*0\r\n"]),
            ("hmget-10", [b"*5\r\n", *[b"$-1\r\n"] * 5]),
            ("multi-set1-10k", [b"+OK\r\n", b"+QUEUED\r\n", b"*1\r\n", b"-OOM no\r\n"]),
        ]:
            with self.subTest(reply), self.assertRaises(BenchError):
                exchange(name, reply)

    def test_a_synced_valkey_waits_for_its_replicas_after_writes_only(self) -> None:
        wait = encode([("WAIT", 2, 0), ("WAITAOF", 1, 2, 0)])
        replies = [b":1\r\n", b":2\r\n", b"*2\r\n", b":1\r\n", b":2\r\n"]
        for name in "setnx-100b", "setnx-1mb":
            self.assertTrue(exchange(name, replies, waits_for_disks=True).endswith(wait))
        self.assertNotIn(wait, exchange("scard-10", [b":10\r\n"], waits_for_disks=True))
        self.assertNotIn(wait, exchange("sadd-10", [b":1\r\n"]))

    def test_work_after_the_last_reply_counts_and_idle_work_does_not(self) -> None:
        now = 0.0
        busy_until = 0.0
        cpu_seconds = 0.0

        def sleep(seconds: float) -> None:
            nonlocal now, cpu_seconds
            cpu_seconds += 0.05 * seconds + max(0, min(seconds, busy_until - now))
            now += seconds

        with patch("time.sleep", sleep), patch("time.monotonic", lambda: now):
            timer = Timer(Mock(store=Mock(cpu_seconds=lambda: cpu_seconds)), {})
            busy_until = now + 0.3
            self.assertAlmostEqual(timer.settle(), 0.3)

    def test_old_and_new_programs_execute_the_same_operations(self) -> None:
        counts: OperationCounts = {}
        requests = []
        for fitting_count in 6, 9:
            session = MagicMock(data=Data(Settings(), lambda _: "", ""), store=Mock(cpu_seconds=lambda: 0))
            session.store.spec = CLUSTER
            with patch("time.sleep"), patch.object(Timer, "warm_up", return_value=fitting_count) as warm_up:
                Timer(session, counts).measure(CASES["setex-100b"])
            warm_up.assert_called_once()
            requests.append([call.args[1].requests for call in session.execute.call_args_list])
        self.assertEqual(len(requests[0]), 6)
        self.assertEqual(requests[0], requests[1])


def row_of(ours: dict[str, float]) -> RowResult:
    """Valkey takes 2 µs for each case."""
    sides = {OURS: [{"value": 1.0, **ours}], summary.PEER: [dict.fromkeys(["value", *ours], 2.0)]}
    return RowResult("", "µs", sides, has_cases=True)


class SummaryTest(unittest.TestCase):
    def test_the_page_has_the_geometric_mean_and_the_worst_case_of_each_family(self) -> None:
        results = Results.load(page.RESULTS)
        results.rows |= {name: row_of({f"{name}-case": 8}) for name in summary.row_names()}
        results.rows["wide-queue-hash"] = row_of({"hget-10": 2, "hset-10": 32})
        text = page.generate(results)[page.DETAILS]
        self.assertIn("| hash | 4.00 | 4.00 `wide-cache-hash-case` | 4.00 | 16 `hset-10` | 4.00 |", text)
        self.assertRegex(text, r"\| \*\*all cases\*\* \| 4\.00 \| .*? \| 4\.00 \| 16 `hset-10` \|")

    def test_the_terminal_has_each_case_and_the_mean_of_all_cases_of_a_form(self) -> None:
        rows = {"wide-store-hash": row_of({"hget-10": 2, "hset-10": 2}), "wide-store-set": row_of({"sadd-10": 16})}
        self.assertRegex(report.line("", rows["wide-store-set"]), r"\n  sadd-10 +16 µs \| ÷ valkey \(2\) = 8\.00$")
        self.assertEqual(summary.lines(rows), ["store ÷ valkey: geometric mean 2.00 of 3 cases | worst: sadd-10 8.00, hget-10 1.00, hset-10 1.00"])

    def test_a_run_with_only_some_cases_is_pointed_out(self) -> None:
        self.assertIn("only some cases", page.warning(replace(Results.load(page.RESULTS), settings=Settings(cases=("ping",)))))
