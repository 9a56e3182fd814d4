"""Tests of the benchmark that need no servers: python3 -B -m unittest discover -s scripts/bench"""

import socket
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import callgrind
import page
import relay
import resuming
from resp import encode
from results import OURS, Figures, Results, RowResult
from row import PER_SECOND, Row, Turn
from rows import all_rows
from runner import Runner
from settings import BenchError, Settings
from stores import RINGCASK
from tables import TABLES


class PageTest(unittest.TestCase):
    def test_the_page_the_charts_and_the_readme_show_the_committed_results(self) -> None:
        for path, content in page.generate(Results.load(page.RESULTS)).items():
            self.assertEqual(path.read_text(), content, f"{path} is stale: run scripts/bench/run page --results {page.RESULTS}")

    def test_each_headline_has_the_figure_of_its_peer(self) -> None:
        results = replace(Results.load(page.RESULTS), settings=Settings(), other_load=0)
        results.rows["failover-kill"].sides = {OURS: [{"value": 400}], "valkey": [{"value": 2500}]}
        lines = page.headlines(results).splitlines()
        self.assertIn("400 ms (Valkey: 2,500)", lines[0])
        for line in lines:
            self.assertRegex(line, r"\((Redis|Valkey): [\d,.]+\)\.$")

    def test_the_headlines_have_the_worst_row_of_the_queues(self) -> None:
        results = Results.load(page.RESULTS)
        worst = min((results.rows[name] for name in TABLES["queues"].row_names()), key=lambda row: row.ratio("valkey"))
        worst.sides[OURS] = [{"value": 12.3}]
        self.assertIn(" 12.3 jobs a second", page.headlines(results))

    def test_each_table_stands_on_one_page_once(self) -> None:
        blocks = [found[2] for path in page.PAGES for found in page.BLOCK.finditer(path.read_text())]
        self.assertCountEqual(blocks, [*TABLES, "origin", "keys", "headlines"])

    def test_each_row_has_a_name_of_its_own_and_stands_in_one_table_at_most(self) -> None:
        names = [row.name for row in all_rows(Settings())]
        self.assertCountEqual(names, set(names))
        shown = [name for table in TABLES.values() for name in table.row_names()]
        self.assertCountEqual(shown, set(shown) & set(names))

    def test_results_with_a_failed_row_are_refused(self) -> None:
        results = Results.load(page.RESULTS)
        results.rows["w1-zadd"].errors["redis"] = "wrong reply"
        with self.assertRaisesRegex(BenchError, "w1-zadd"):
            page.generate(results)

    def test_a_table_without_results_says_so_and_such_results_are_not_published(self) -> None:
        results = Results.load(page.RESULTS)
        del results.rows["cache-hits"]
        self.assertIn(f"<!-- bench: cache -->\n\n{page.NOT_MEASURED}\n", page.generate(results)[page.PERFORMANCE])
        with patch.object(Path, "write_text"), self.assertRaisesRegex(BenchError, "cache-hits"):
            page.publish(results)

    def test_an_update_replaces_whole_tables_and_each_names_its_run(self) -> None:
        published = Results.load(page.RESULTS)
        rows = {name: replace(published.rows[name], title=f"later {name}") for name in TABLES["documents"].row_names()}
        later = replace(published, commit="12345678", rows=rows)
        text = page.generate(page.updated(published, later))[page.PERFORMANCE]
        self.assertRegex(text, r"\| later json-get .*\n\nMeasured on .* at commit `12345678`")
        self.assertEqual(text.count("12345678"), 1)
        del rows["json-get"]
        with self.assertRaisesRegex(BenchError, "json-get"):
            page.updated(published, later)

    def test_a_new_run_of_the_page_keeps_the_details_and_each_names_its_run(self) -> None:
        published = replace(Results.load(page.RESULTS), commit="12345678")
        published.rows["cost-tls-get-1"].other_run = ""
        rows = {name: replace(published.rows[name], other_run="") for name in page.row_names()}
        pages = page.generate(page.replaced(published, replace(published, commit="87654321", rows=rows)))
        self.assertNotIn("Measured on", pages[page.PERFORMANCE])
        self.assertIn("87654321", pages[page.PERFORMANCE])
        self.assertRegex(pages[page.DETAILS], r"\| TLS: get .*\n(\|.*\n)*\nMeasured on .* at commit `12345678`")
        self.assertNotIn("87654321", pages[page.DETAILS])

    def test_a_trial_or_a_busy_machine_is_pointed_out(self) -> None:
        sound = replace(Results.load(page.RESULTS), settings=Settings(), other_load=0)
        self.assertEqual(page.warning(sound), "")
        self.assertIn("trial", page.warning(replace(sound, settings=Settings(divisor=2))))
        self.assertIn("other programs", page.warning(replace(sound, other_load=1)))


def measure_values(values: list[float], unit: str = PER_SECOND) -> tuple[RowResult, list[float]]:
    """Measures a row whose turns give these values. Also returns the lengths of its turns."""
    lengths: list[float] = []

    def measure(turn: Turn) -> Figures:
        lengths.append(turn.settings.seconds)
        return {"value": values[len(lengths) - 1]}

    with patch.object(Runner, "store"), patch("runner.PAUSE_SECONDS", 0):
        return Runner(Settings(), Path(), {}, Path(), None).measure(Row("", "", unit, measure, RINGCASK, {})), lengths


class MeasuringTest(unittest.TestCase):
    def test_only_a_rate_with_a_round_past_the_limit_gets_longer_turns(self) -> None:
        self.assertEqual(measure_values([90, 100, 110])[1], [3] * 3)
        self.assertEqual(measure_values([1, 100, 110], "ms")[1], [3] * 3)
        for rounds in [89.0, 100, 100], [100, 100, 111.0]:
            result, lengths = measure_values([*rounds, 70, 71, 72])
            self.assertEqual((result.values(), result.turn_seconds, lengths), ([70, 71, 72], 6, [3] * 3 + [6] * 3))

    def test_a_rate_that_never_gets_steady_keeps_its_last_rounds(self) -> None:
        result, _ = measure_values([1, 2, 3, 4, 5, 6])
        self.assertEqual((result.values(), result.turn_seconds, result.is_steady()), ([4, 5, 6], 6, False))

    def test_a_ratio_is_the_median_of_the_rounds_ratios(self) -> None:
        sides = {OURS: [1.0, 20.0, 30.0], "redis": [2.0, 40.0, 10.0]}
        row = RowResult("", "", {side: [{"value": value} for value in values] for side, values in sides.items()})
        self.assertEqual(row.ratio("redis"), 0.5)

    def test_a_call_does_not_count_for_its_caller(self) -> None:
        profile = callgrind.parse("fn=main\n3 10\ncfn=tick\ncalls=1 7\n* 500\n+1 5\n\nfn=tick\n7 500\ntotals: 515\n")
        self.assertEqual(profile, {"main": 15, "tick": 500})

    def test_idle_work_is_subtracted_only_as_far_as_it_was_done(self) -> None:
        idle = callgrind.Profile(tick=100, memcpy=1)
        self.assertEqual(callgrind.idle_part(callgrind.Profile(tick=150, memcpy=900, get=5000), idle, 3), 153)

    def test_the_relay_takes_only_whole_requests(self) -> None:
        request = encode([("exec", "a\r\nb")])
        self.assertEqual(relay.first_request(request + b"*1", 0), (b"EXEC", len(request)))
        for length in range(len(request)):
            self.assertIsNone(relay.first_request(request[:length], 0))

    def test_the_relay_wakes_a_server_whose_replies_have_stopped(self) -> None:
        ours, server = socket.socketpair()
        with ours, server, ThreadPoolExecutor() as threads:
            ours.settimeout(60)
            server.settimeout(60)
            server.sendall(b"+OK\r\n" + relay.ADDED_REPLY[:4])
            replies = threads.submit(relay.receive_replies, ours)
            self.assertEqual(server.recv(100), relay.EMPTY_LINE)
            server.sendall(relay.ADDED_REPLY[4:])
            self.assertEqual(replies.result(), b"+OK\r\n")

    def test_the_relay_holds_an_open_transaction_back(self) -> None:
        before = encode([("PING",)])
        opened = before + encode([("MULTI",), ("INCR", "a")])
        self.assertEqual(relay.complete_len(opened), len(before))
        closed = opened + encode([("EXEC",)])
        self.assertEqual(relay.complete_len(closed), len(closed))


class ResumingTest(unittest.TestCase):
    def test_a_failed_or_missing_row_is_measured_again_with_the_rows_that_share_its_store(self) -> None:
        results = Results.load(page.RESULTS)
        rows = [row for row in all_rows(Settings()) if row.name in results.rows]
        self.assertEqual(resuming.rows_left(rows, results), [])
        results.rows["history-age"].errors[OURS] = "wrong reply"
        del results.rows["cache-hits"]
        histories = [row.name for row in rows if row.name.startswith("history-")]
        self.assertEqual([row.name for row in resuming.rows_left(rows, results)], ["cache-hits", *histories])

    def test_only_the_same_measurement_is_resumed_and_a_disturbance_is_remembered(self) -> None:
        earlier = replace(Results.load(page.RESULTS), other_load=0)
        now = replace(earlier, date="2099-01-01", other_load=1, versions={}, rows={})
        self.assertEqual(resuming.joined(earlier, now), replace(earlier, other_load=1))
        others = {
            "commit": replace(now, commit="0"),
            "only a commit": replace(now, commit="unknown"),
            "machine": replace(now, machine=""),
            "versions": replace(now, versions={"redis": "0"}),
            "settings": replace(now, settings=Settings(rounds=9)),
        }
        for name, other in others.items():
            with self.assertRaisesRegex(BenchError, name):
                resuming.joined(earlier, other)
