"""Checks what the Helm chart renders, and the files that make its image. `chart.sh` runs it."""

import base64
import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import ClassVar

import yaml

CHART = Path(__file__).parents[2] / "scripts/package/helm"
MEMBERS = ["StatefulSet/r-ringcask-server", "StatefulSet/r-ringcask-ecs"]
BACKUP = {"enabled": True, "existingClaim": "backups"}
RECIPIENT = "age1" + "x" * 58

# All values that the chart of 0.1.13 lacked.
NEW_VALUES = ["skipChecks", "platformChoosesUser", "podSecurityContext", "securityContext", "priorityClassName", "service", "networkPolicy", "jobs", "spreadOverZones", "listenAddress", "apps", "history"]
NEW_MEMBER_VALUES = ["podLabels", "podAnnotations", "extraEnv", "extraVolumes", "extraVolumeMounts"]


def helm(values, present=None, kubernetes="1.35.0"):
    """Renders the chart, as if `present` ran."""
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(CHART, Path(folder) / "chart")
        if present:
            (chart / "present.json").write_text(json.dumps(present))
            (chart / "templates/_present.tpl").write_text('{{ define "ringcask.present" }}{{ .Files.Get "present.json" }}{{ end }}')
        command = [os.environ["HELM"], "template", "r", chart, "--kube-version", kubernetes, "--values", "-"]
        return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)


def render(values, present=None):
    ended = helm(values, present)
    assert ended.returncode == 0, ended.stderr
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in yaml.safe_load_all(ended.stdout) if it}


def running(values, unready_servers=0, unready_nodes=0):
    """Returns the state after an install."""
    things = render(values)
    servers, ecs = (things[name] for name in MEMBERS)
    for member, unready_count in [(servers, unready_servers), (ecs, unready_nodes)]:
        member["status"] = {"readyReplicas": member["spec"]["replicas"] - unready_count}
    return {"servers": servers, "ecs": ecs}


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
    def test_every_revision_has_the_hook_for_a_rollback_and_only_a_scale_down_runs_it(self):
        larger = running({"servers": {"replicas": 5}}, unready_servers=2)
        for present, events in [(None, "pre-rollback"), (running({}), "pre-rollback"), (larger, "pre-rollback,pre-upgrade")]:
            hook = render({}, present)["Job/r-ringcask-leave"]
            self.assertEqual(hook["metadata"]["annotations"]["helm.sh/hook"], events)
            self.assertEqual(pod_of(hook)["spec"]["containers"][0]["args"][:2], ["r-ringcask-server-", "3"])

    def test_an_image_before_the_last_release_is_refused(self):
        for tag, is_refused in [("0.1.14", True), ("v0.1.9-1", True), ("0.1.15", False), ("0.1.130", False), ("latest", False)]:
            self.assertEqual("0.1.15 or later" in helm({"image": {"tag": tag}}).stderr, is_refused, tag)

    def test_an_upgrade_that_replaces_pods_needs_all_of_them_ready(self):
        for unready, said in [((1, 0), "1 of 3 pods of r-ringcask-server"), ((0, 1), "1 of 3 pods of r-ringcask-ecs")]:
            present = running({}, *unready)
            for change in [{"image": {"tag": "newer"}}, {"servers": {"extraArgs": ["--log-level=info"]}}, {"ecs": {"maxFormatLevel": 8}}]:
                refusal = helm(change, present).stderr
                self.assertIn(said, refusal)
                self.assertIn("skipChecks=true", refusal)
                render({**change, "skipChecks": True}, present)
                render(change, running({}))
            render({"servers": {"replicas": 4}, "backup": BACKUP}, present)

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

    def test_skipped_checks_are_back_in_the_next_upgrade_that_reuses_the_value(self):
        harmful = {"ecs": {"replicas": 1}}
        # `helm template` renders revision 1.
        for before, reused, advised in [(True, True, 1), (7, 7, True)]:
            present = running({"skipChecks": before})
            refusal = helm({**harmful, "skipChecks": reused}, present)
            self.assertIn(f"skipChecks={json.dumps(advised)} overrides", refusal.stderr)
            render({**harmful, "skipChecks": advised}, present)
        zones = {"spreadOverZones": True, "skipChecks": True}
        self.assertEqual(helm(zones, running(zones), kubernetes="1.34.3").returncode, 0)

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
            if container["name"] == "leave":
                continue
            servers = variables_of(container)["RINGCASK_SERVERS"]
            self.assertTrue(servers.endswith("r-ringcask.default.svc.cluster.local:6379"))
            self.assertEqual(servers.startswith("$(POD_NAME)."), container["name"] == "server")
            self.assertEqual(variables_of(container)["RINGCASK_USER"], "admin")

    def test_servers_know_the_service_as_their_one_address(self):
        (server,) = pod_of(render({})[MEMBERS[0]])["spec"]["containers"]
        self.assertEqual(variables_of(server)["RINGCASK_SERVER_ONE_ADDRESS"], "r-ringcask.default.svc.cluster.local:6379")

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

    def test_pods_are_spread_over_zones_and_told_theirs_where_kubernetes_can(self):
        things = render({"spreadOverZones": True})
        for member in (things[name] for name in MEMBERS):
            pod = pod_of(member)["spec"]
            (constraint,) = pod["topologySpreadConstraints"]
            self.assertEqual((constraint["topologyKey"], constraint["labelSelector"]), ("topology.kubernetes.io/zone", member["spec"]["selector"]))
            (zone,) = (it for it in pod["containers"][0]["env"] if it["name"] == "ZONE")
            self.assertIn("topology.kubernetes.io/zone", zone["valueFrom"]["fieldRef"]["fieldPath"])
        self.assertIn("from 1.35 on", helm({"spreadOverZones": True}, kubernetes="1.34.3").stderr)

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
        older = {**dict.fromkeys(NEW_VALUES), "servers": member, "ecs": member, "backup": {**BACKUP, "deadlineSeconds": None, "rclone": None}}
        self.assertEqual(all_pods(older), all_pods({}))
        self.assertEqual(render(older)["Service/r-ringcask"], render({})["Service/r-ringcask"])


class Applications(unittest.TestCase):
    SECRET = "Secret/r-ringcask-app-shop"
    HOOK = "Job/r-ringcask-apps"
    # They have all databases that a cluster has for applications.
    FULL: ClassVar = {name: {"kind": "store", "databases": 16} for name in ["a", "b", "c"]}

    @staticmethod
    def shop(**settings):
        return {"apps": {"shop": {"kind": "queue", **settings}}}

    @staticmethod
    def having(secret):
        return {"servers": {}, "ecs": {}, "appSecrets": {"shop": secret}}

    def upgrade(self, secret, **settings):
        """Returns the secret of `shop` after an upgrade, and what it says."""
        new = render(self.shop(**settings), self.having(secret))[self.SECRET]
        return new, {key: base64.b64decode(value).decode() for key, value in new["data"].items()}

    def test_each_entry_has_a_secret_with_its_address_that_survives_upgrades(self):
        secret, said = self.upgrade({})
        self.assertRegex(said["password"], "^rca_[A-Za-z0-9]{32}$")
        self.assertEqual(said["passwords"], said["password"])
        self.assertEqual(said["address"], f"redis://shop:{said['password']}@r-ringcask.default.svc.cluster.local:6379")
        self.assertEqual(secret["metadata"]["annotations"]["helm.sh/resource-policy"], "keep")
        self.assertEqual(self.upgrade(secret, maxmemory="2GiB")[0], secret)
        self.assertNotEqual(self.upgrade({})[1], said)
        encrypted = render({**self.shop(), "tls": {"enabled": True}})[self.SECRET]
        self.assertTrue(base64.b64decode(encrypted["data"]["address"]).startswith(b"rediss://shop:"))

    def test_the_old_password_logs_in_until_it_is_dropped(self):
        first, old = self.upgrade({})
        second, new = self.upgrade(first, passwordVersion=2)
        self.assertNotEqual(new["password"], old["password"])
        self.assertIn(new["password"], new["address"])
        self.assertEqual(new["passwords"].split(), [old["password"], new["password"]])
        self.assertEqual(self.upgrade(second, passwordVersion=2)[0], second)
        third, last = self.upgrade(second, passwordVersion=2, dropOldPassword=True)
        self.assertEqual(last, {**new, "passwords": new["password"]})
        for secret, is_dropped, reason in [(second, False, "two passwords already"), (third, True, "would end the password")]:
            refusal = helm(self.shop(passwordVersion=3, dropOldPassword=is_dropped), self.having(secret))
            self.assertIn(reason, refusal.stderr)

    def test_a_password_that_a_rollback_has_left_is_not_passed_over(self):
        first, _ = self.upgrade({})
        left = render(self.shop(passwordVersion=2), self.having(first))["Secret/r-ringcask-next-shop"]
        refusal = helm(self.shop(passwordVersion=3), {**self.having(first), "nextSecrets": {"shop": left}})
        self.assertIn("Upgrade with apps.shop.passwordVersion=2 first", refusal.stderr)

    def test_the_hook_applies_each_entry_with_only_its_own_passwords(self):
        """`hooks.py` has the commands."""
        apps = {
            "shop": {"kind": "queue"},
            "pages": {"kind": "cache", "existingSecret": "own"},
            "old": {"adopt": [3, 4]},
            "gone": None,
        }
        things = render({"apps": apps})
        self.assertEqual([name for name in things if "-app-" in name], ["Secret/r-ringcask-app-old", self.SECRET])
        self.assertEqual(things[self.HOOK]["metadata"]["annotations"]["helm.sh/hook"], "post-install,post-upgrade")
        pod = pod_of(things[self.HOOK])
        containers = containers_of(pod)
        secrets = {it["name"]: it.get("secret", {}).get("secretName") for it in pod["spec"]["volumes"]}
        mounted = [secrets[mount["name"]] for it in containers for mount in it["volumeMounts"] if mount["mountPath"] == "/app"]
        self.assertEqual(mounted, ["r-ringcask-app-old", "own", "r-ringcask-app-shop"])
        for container in containers[1:]:
            self.assertLessEqual({"RINGCASK_SERVERS", "RINGCASK_USER", "RINGCASK_PASSWORD"}, set(variables_of(container)))

    def test_entries_replace_no_pod_and_without_any_there_is_no_hook(self):
        render(self.shop(), running({}, unready_servers=1))
        self.assertNotIn(self.HOOK, render({}))
        self.assertNotIn(self.HOOK, render({"apps": {"gone": None}, "image": {"tag": "0.1.15"}}))
        self.assertIn(self.HOOK, render({"apps": {**self.FULL, "old": {"adopt": [0]}}}))
        self.assertIn(self.HOOK, render({**self.shop(), "auth": {"enabled": False}}))

    def test_entries_that_cannot_work_are_refused_with_their_reason(self):
        for values, reason in [
            ({"apps": {"shop": {"maxmemory": "1GiB"}}}, "needs a kind"),
            ({"apps": {"shop": {}}}, "needs a kind"),
            ({"apps": {"mymaster": {"kind": "store"}}}, "No application can be called mymaster"),
            ({"apps": {"My Shop": {"kind": "store"}}}, "My Shop"),
            (self.shop(kind="list"), "kind"),
            (self.shop(maxmemory="1Gi"), "maxmemory"),
            (self.shop(maxmemory="99999999TiB"), "maxmemory"),
            (self.shop(limit="1GiB"), "limit"),
            (self.shop(adopt=[3, 4], databases=1), "must be at least 2"),
            ({"apps": {"one": {"adopt": [0]}, "two": {"adopt": [1, 0]}}}, "one and two cannot both adopt database 0"),
            ({"apps": {**self.FULL, "last": {"kind": "store"}}}, "need 49 databases"),
            ({**self.shop(), "image": {"tag": "0.1.15"}}, "0.1.16 or later"),
        ]:
            refusal = helm(values)
            self.assertNotEqual(refusal.returncode, 0, reason)
            self.assertIn(reason, refusal.stderr)


class Backups(unittest.TestCase):
    @staticmethod
    def containers(rclone):
        values = {"backup": {**BACKUP, "rclone": rclone}}
        return {it["name"]: it for it in containers_of(pod_of(render(values)["CronJob/r-ringcask-backup"]))}

    def test_the_job_is_one_command_that_stores_confirms_and_deletes(self):
        retention = ["--keep-count=2", "--series=r-ringcask-backup-"]
        for rclone, words in [
            ({}, ["--to=/backups/$(POD_NAME).backup"]),
            ({"keepCount": 2}, ["--to=/backups/$(POD_NAME).backup", *retention]),
            ({"remote": "s3:b", "noEncryption": True}, ["--remote=s3:b", "--no-encryption", "--name=$(POD_NAME)"]),
            ({"remote": "s3:b", "recipient": RECIPIENT, "keepCount": 2}, ["--remote=s3:b", f"--recipient={RECIPIENT}", "--name=$(POD_NAME)", *retention]),
        ]:
            self.assertEqual(self.containers(rclone)["backup"]["command"], ["kvclient", "backup", *words])

    def test_a_backup_is_unencrypted_only_if_the_values_ask_for_that(self):
        for rclone, reason in [
            ({"remote": "s3:b"}, "needs backup.rclone.recipient"),
            ({"remote": "s3:b", "noEncryption": None}, "needs backup.rclone.recipient"),
            ({"remote": "s3:b", "noEncryption": "false"}, "noEncryption"),
            ({"remote": "s3:b", "recipient": RECIPIENT, "noEncryption": True}, "set only one"),
        ]:
            refusal = helm({"backup": {**BACKUP, "rclone": rclone}})
            self.assertNotEqual(refusal.returncode, 0, reason)
            self.assertIn(reason, refusal.stderr)

    def test_rclone_comes_from_its_image_unless_that_is_empty(self):
        containers = self.containers({"remote": "s3:b", "recipient": RECIPIENT, "existingSecret": "keys"})
        self.assertEqual(list(containers), ["rclone", "backup"])
        self.assertEqual(containers["backup"]["envFrom"], [{"secretRef": {"name": "keys"}}])
        variables = variables_of(containers["backup"])
        with tempfile.TemporaryDirectory() as volume:
            subprocess.run([re.sub("/rclone$", volume, word) for word in containers["rclone"]["command"]], check=True)
            self.assertTrue(Path(variables["SSL_CERT_FILE"].replace("/rclone", volume)).is_file())
            self.assertEqual(shutil.which("rclone", path=variables["PATH"].replace("/rclone", volume)), f"{volume}/rclone")
        containers = self.containers({"remote": "s3:b", "recipient": RECIPIENT, "image": ""})
        self.assertEqual(list(containers), ["backup"])
        self.assertNotIn("SSL_CERT_FILE", variables_of(containers["backup"]))

    def test_an_image_that_cannot_send_or_delete_is_refused(self):
        for rclone in [{"remote": "s3:b", "recipient": RECIPIENT}, {"keepCount": 2}]:
            self.assertIn("0.1.16 or later", helm({"image": {"tag": "0.1.15"}, "backup": {**BACKUP, "rclone": rclone}}).stderr)


class History(unittest.TestCase):
    NAME = "StatefulSet/r-ringcask-history"

    def test_the_recorder_has_a_volume_and_the_login_and_only_the_network_policy_selects_it(self):
        self.assertNotIn(self.NAME, render({}))
        history = {"enabled": True, "keep": "30d", "withCaches": True, "storage": {"size": "1Ti", "className": "far"}}
        things = render({"history": history, "tls": {"enabled": True}, "networkPolicy": {"enabled": True}})
        pod = pod_of(things[self.NAME])
        (container,) = pod["spec"]["containers"]
        self.assertEqual(container["args"], ["--keep=2592000s", "--every=10s", "--with-caches"])
        self.assertLessEqual({"RINGCASK_SERVERS", "RINGCASK_PASSWORD", "RINGCASK_TLS_CA"}, set(variables_of(container)))
        self.assertEqual({it["name"] for it in container["volumeMounts"]}, {"data", *(it["name"] for it in pod["spec"]["volumes"])})
        (claim,) = things[self.NAME]["spec"]["volumeClaimTemplates"]
        self.assertEqual((claim["spec"]["resources"]["requests"]["storage"], claim["spec"]["storageClassName"]), ("1Ti", "far"))
        labels = pod["metadata"]["labels"].items()
        own = things["NetworkPolicy/r-ringcask"]["spec"]["ingress"][0]["from"]
        self.assertTrue(any(it["podSelector"]["matchLabels"].items() <= labels for it in own))
        self.assertFalse(any(it["spec"]["selector"].items() <= labels for it in things.values() if it["kind"] == "Service"))

    def test_the_recorder_sends_its_files_to_a_remote(self):
        rclone = {"remote": "s3:b/history", "recipient": RECIPIENT, "existingSecret": "keys"}
        pod = pod_of(render({"history": {"enabled": True, "store": "7f" * 16, "rclone": rclone}})[self.NAME])["spec"]
        (container,) = pod["containers"]
        self.assertEqual(container["args"][2:], ["--store=" + "7f" * 16, "--remote=s3:b/history", f"--recipient={RECIPIENT}"])
        self.assertEqual(container["envFrom"], [{"secretRef": {"name": "keys"}}])
        self.assertEqual([it["name"] for it in pod["initContainers"]], ["rclone"])
        self.assertEqual({it["name"] for it in container["volumeMounts"]}, {"data", *(it["name"] for it in pod["volumes"])})

    def test_an_upgrade_that_reuses_older_values_gets_the_defaults(self):
        lacking = dict.fromkeys(["keep", "every", "withCaches", "storage", "store", "rclone"])
        older, usual = (render({"history": {"enabled": True, **values}})[self.NAME] for values in [lacking, {}])
        self.assertEqual(older, usual)

    def test_values_that_cannot_work_are_refused_with_their_reason(self):
        for history, reason in [
            ({"keep": "7"}, "keep"),
            ({"keep": "0d0s"}, "from 1s to 36500d"),
            ({"keep": "36500d1s"}, "from 1s to 36500d"),
            ({"every": "11s"}, "every"),
            ({"rclone": {"remote": "s3:b"}}, "recipient"),
            ({"rclone": {"remote": "s3:b", "recipient": "age1x"}}, "recipient"),
        ]:
            refusal = helm({"history": {"enabled": True, **history}})
            self.assertNotEqual(refusal.returncode, 0, reason)
            self.assertIn(reason, refusal.stderr)


class Image(unittest.TestCase):
    FOLDER = CHART.parent / "container"

    def test_both_dockerfiles_end_in_the_same_image(self):
        plain, source = ((self.FOLDER / name).read_text().split("FROM scratch")[1] for name in ["Dockerfile", "source.Dockerfile"])
        self.assertEqual(source.replace("--from=build ", "").replace("/image/", ""), plain)

    def test_the_image_gets_rclone_and_root_certificates(self):
        with tempfile.TemporaryDirectory() as root:
            (Path(root) / "bin").mkdir()
            subprocess.run([self.FOLDER / "add-libraries.sh", root], check=True)
            subprocess.run([Path(root) / "bin/rclone", "version"], check=True, capture_output=True)
            self.assertIn("BEGIN CERTIFICATE", (Path(root) / "volume/etc/ssl/certs/ca-certificates.crt").read_text())

    def test_a_glibc_that_would_resolve_no_names_is_refused(self):
        for version, code in [("2.9", 1), ("2.33", 1), ("2.34", 0), ("2.100", 0)]:
            with tempfile.TemporaryDirectory() as root, tempfile.TemporaryDirectory() as tools:
                (Path(root) / "bin").mkdir()
                shutil.copy("/bin/true", Path(root) / "bin")
                getconf = Path(tools) / "getconf"
                getconf.write_text(f"#!/bin/sh\necho glibc {version}\n")
                getconf.chmod(0o755)
                variables = {**os.environ, "PATH": f"{tools}:{os.environ['PATH']}"}
                ended = subprocess.run([self.FOLDER / "add-libraries.sh", root], env=variables, capture_output=True, text=True, check=False)
                self.assertEqual((ended.returncode, "would resolve no names" in ended.stderr), (code, code == 1), version)


if __name__ == "__main__":
    unittest.main()
