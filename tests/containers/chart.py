"""Checks what the Helm chart renders. `chart.sh` runs it."""

import json
import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import yaml

CHART = Path(__file__).parents[2] / "scripts/package/helm"
MEMBERS = ["StatefulSet/r-ringcask-server", "StatefulSet/r-ringcask-ecs"]
BACKUP = {"enabled": True, "existingClaim": "backups"}

# All values that the chart of 0.1.13 lacked.
NEW_VALUES = ["skipChecks", "platformChoosesUser", "podSecurityContext", "securityContext", "priorityClassName", "service", "networkPolicy", "jobs"]
NEW_MEMBER_VALUES = ["podLabels", "podAnnotations", "extraEnv", "extraVolumes", "extraVolumeMounts"]


def helm(values, present=None):
    """Renders the chart, as if `present` ran."""
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(CHART, Path(folder) / "chart")
        if present:
            (chart / "present.json").write_text(json.dumps(present))
            (chart / "templates/_present.tpl").write_text('{{ define "ringcask.present" }}{{ .Files.Get "present.json" }}{{ end }}')
        command = [os.environ["HELM"], "template", "r", chart, "--values", "-"]
        return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(values, present=None):
    ended = helm(values, present)
    assert ended.returncode == 0, ended.stderr
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in yaml.safe_load_all(ended.stdout) if it}


def running(values, hosted_count=99):
    """Returns the state after an install in which so many servers have found a host."""
    servers, ecs = (render(values)[name] for name in MEMBERS)
    pods = [{"spec": {"nodeName": "host"} if index < hosted_count else {}} for index in range(servers["spec"]["replicas"])]
    return {"servers": servers, "ecs": ecs, "pods": pods}


def pod_of(thing):
    return thing["spec"].get("jobTemplate", thing)["spec"]["template"]


def all_pods(values):
    things = render({"backup": BACKUP, **values}, running({"servers": {"replicas": 4}}))
    pods = [pod_of(thing) for thing in things.values() if thing["kind"] in ("StatefulSet", "Job", "CronJob")]
    assert len(pods) == 4
    return pods


def containers_of(pod):
    return (pod["spec"].get("initContainers") or []) + pod["spec"]["containers"]


def variables_of(container):
    return {it["name"]: it.get("value") for it in container["env"]}


class ScaleDowns(unittest.TestCase):
    def test_only_surplus_servers_with_a_host_are_told_to_leave(self):
        for hosted_count, names in [(5, ["leave-3", "leave-4", "wait"]), (4, ["leave-3", "wait"]), (3, ["wait"])]:
            things = render({}, running({"servers": {"replicas": 5}}, hosted_count))
            self.assertEqual([it["name"] for it in containers_of(pod_of(things["Job/r-ringcask-leave"]))], names)
        self.assertNotIn("Job/r-ringcask-leave", render({}, running({})))

    def test_changes_that_would_hang_are_refused_with_their_reason_unless_overridden(self):
        tls = {"tls": {"enabled": True}}
        for before, after, reason in [
            ({}, {"servers": {"replicas": 2}}, "2 servers cannot hold 3 copies"),
            ({}, {"ecs": {"replicas": 1}}, "remove-node"),
            ({}, tls, "with and without TLS"),
            (tls, {}, "with and without TLS"),
            ({}, {"auth": {"existingSecret": "other"}}, "different cluster secrets"),
        ]:
            refusal = helm(after, running(before))
            self.assertNotEqual(refusal.returncode, 0, reason)
            self.assertIn(reason, refusal.stderr)
            self.assertIn("skipChecks=true", refusal.stderr)
            render({**after, "skipChecks": True}, running(before))

    def test_harmless_changes_pass(self):
        for flags in [["--replicas=2"], ["--replicas", "2"]]:
            render({"servers": {"replicas": 2}, "ecs": {"extraArgs": flags}}, running({}))
        for values in [{"servers": {"replicas": 1}, "ecs": {"replicas": 1}}, {"tls": {"enabled": True}}, {"auth": {"existingSecret": "own"}}]:
            render(values, running(values))
        render({"ecs": {"replicas": 5}}, running({}))


class Values(unittest.TestCase):
    def test_the_platform_may_choose_the_user_and_a_parent_chart_may_switch_it_on(self):
        for pod in all_pods({"platformChoosesUser": True, "enabled": True}):
            self.assertEqual(set(pod["spec"]["securityContext"]), {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"})

    def test_security_contexts_and_the_priority_reach_all_pods(self):
        values = {"podSecurityContext": {"runAsUser": 7}, "securityContext": {"readOnlyRootFilesystem": False}, "priorityClassName": "high"}
        for pod in all_pods(values):
            context = pod["spec"]["securityContext"]
            self.assertEqual((context["runAsUser"], context["fsGroup"], pod["spec"]["priorityClassName"]), (7, 65532, "high"))
            for container in containers_of(pod):
                self.assertIs(container["securityContext"]["readOnlyRootFilesystem"], False)
                self.assertEqual(container["securityContext"]["capabilities"], {"drop": ["ALL"]})

    def test_members_get_labels_variables_and_volumes_and_keep_their_own(self):
        own = {
            "podLabels": {"team": "shop", "app.kubernetes.io/name": "other"},
            "podAnnotations": {"note": "a: b"},
            "extraEnv": [{"name": "TZ", "value": "UTC"}],
            "extraVolumes": [{"name": "more", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
        }
        things = render({"servers": own, "ecs": own})
        for member in (things[name] for name in MEMBERS):
            pod = pod_of(member)
            container = pod["spec"]["containers"][0]
            self.assertEqual(pod["metadata"]["labels"], {**member["spec"]["selector"]["matchLabels"], "team": "shop"})
            self.assertEqual(pod["metadata"]["annotations"], {"note": "a: b"})
            self.assertEqual(variables_of(container)["TZ"], "UTC")
            self.assertLessEqual({"/more", "/tmp"}, {it["mountPath"] for it in container["volumeMounts"]})
            self.assertEqual({it["name"] for it in container["volumeMounts"]}, {"data", *(it["name"] for it in pod["spec"]["volumes"])})

    def test_kvclient_finds_a_server_in_every_pod_and_first_asks_its_own(self):
        for pod in all_pods({}):
            container = pod["spec"]["containers"][0]
            servers = variables_of(container)["RINGCASK_SERVERS"]
            self.assertTrue(servers.endswith("r-ringcask.default.svc.cluster.local:6379"))
            self.assertEqual(servers.startswith("$(POD_NAME)."), container["name"] == "server")
            self.assertEqual(variables_of(container)["RINGCASK_USER"], "admin")

    def test_the_service_has_its_type_and_the_ecs_its_pinned_databases(self):
        things = render({"service": {"type": "LoadBalancer", "annotations": {"a": "1"}, "labels": {"b": "2"}}, "ecs": {"pin": [0, 3]}})
        service = things["Service/r-ringcask"]
        self.assertEqual((service["spec"]["type"], service["metadata"]["annotations"], service["metadata"]["labels"]["b"]), ("LoadBalancer", {"a": "1"}, "2"))
        self.assertIn("--pin=0,3", pod_of(things[MEMBERS[1]])["spec"]["containers"][0]["args"])

    def test_a_backup_has_a_deadline_and_the_settings_of_jobs(self):
        jobs = {"resources": {"limits": {"memory": "1Gi"}}, "tolerations": [{"operator": "Exists"}]}
        backup = render({"backup": BACKUP, "jobs": jobs})["CronJob/r-ringcask-backup"]
        self.assertEqual(backup["spec"]["jobTemplate"]["spec"]["activeDeadlineSeconds"], 21600)
        pod = pod_of(backup)["spec"]
        self.assertEqual((pod["containers"][0]["resources"], pod["tolerations"]), (jobs["resources"], jobs["tolerations"]))

    def test_the_network_policy_admits_all_own_pods_and_others_only_to_their_ports(self):
        self.assertNotIn("NetworkPolicy/r-ringcask", render({}))
        monitors = [{"namespaceSelector": {"matchLabels": {"name": "monitoring"}}}]
        policy = render({"networkPolicy": {"enabled": True, "monitors": monitors}})["NetworkPolicy/r-ringcask"]
        own, clients, metrics = policy["spec"]["ingress"]
        for pod in all_pods({}):
            self.assertTrue(any(it["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items() for it in own["from"]))
        self.assertEqual(clients, {"from": [{"podSelector": {}}], "ports": [{"port": "data"}, {"port": "sentinel"}]})
        self.assertEqual(metrics, {"from": monitors, "ports": [{"port": "metrics"}]})

    def test_the_values_of_an_older_release_give_the_defaults(self):
        member = dict.fromkeys(NEW_MEMBER_VALUES)
        older = {**dict.fromkeys(NEW_VALUES), "servers": member, "ecs": member, "backup": {**BACKUP, "deadlineSeconds": None}}
        self.assertEqual(all_pods(older), all_pods({}))
        self.assertEqual(render(older)["Service/r-ringcask"], render({})["Service/r-ringcask"])


if __name__ == "__main__":
    unittest.main()
