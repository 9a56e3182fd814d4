"""Prints `apps-hook.txt`: what Helm does with the chart's applications in some stories, in Helm's order.

`chart.sh` compares that file with this output, and `tests/applications/cli/chart.rs` runs it against real processes.

| line | means |
|---|---|
| `== STORY: STEP` | begins an install, an upgrade or a rollback. The first command that fails ends it |
| `kvclient …` | a container of a hook, or the recorder. `--password-file` has the names of the file's passwords |
| `secret APPLICATION PASSWORD` | the application's secret now gives this password to pods |

The passwords of an application `shop` are called `shop1`, `shop2` and so on, as they appear in a story.
"""

import base64

from chart import containers_of, pod_of, render

APP_SECRET = "r-ringcask-app-"
NEXT_SECRET = "r-ringcask-next-"


def annotations_of(thing):
    return thing["metadata"].get("annotations", {})


def hooks_for(event, things):
    """Returns the hooks of an event, in the order in which Helm runs them."""
    hooks = [it for it in things.values() if event in annotations_of(it).get("helm.sh/hook", "").split(",")]
    return sorted(hooks, key=lambda it: (int(annotations_of(it).get("helm.sh/hook-weight", 0)), it["metadata"]["name"]))


class Release:
    """A release as Helm keeps it: its revisions, and the secrets in its namespace."""

    def __init__(self, story):
        self.story = story
        self.revisions = {}
        self.secrets = {}
        self.passwords = {}

    def put_own_secret(self, name, passwords):
        self.secrets[name] = {"data": {"passwords": base64.b64encode("\n".join(passwords).encode())}}

    def deploy(self, step, values, fails_before=False):
        """Installs or upgrades. With `fails_before` the hooks before the upgrade fail, so nothing else changes."""
        present = {"servers": {}, "ecs": {}, "appSecrets": self.named(APP_SECRET), "nextSecrets": self.named(NEXT_SECRET)}
        action = "upgrade" if self.revisions else "install"
        self.revisions[step] = render(values, present)
        self.change(step, action, self.revisions[step], fails_before)

    def roll_back(self, step, target, fails_before=False):
        """Goes back to the revision of the step `target`. Helm renders nothing for that."""
        self.change(step, "rollback", self.revisions[target], fails_before)

    def named(self, prefix):
        return {name.removeprefix(prefix): secret for name, secret in self.secrets.items() if name.startswith(prefix)}

    def change(self, step, action, things, fails_before):
        print(f"== {self.story}: {step}")
        self.run_hooks(f"pre-{action}", things)
        if fails_before:
            return
        for thing in things.values():
            name = thing["metadata"]["name"]
            if name.startswith(APP_SECRET):
                self.secrets[name] = thing
                app = name.removeprefix(APP_SECRET)
                print("secret", app, self.names_in(app, name, "password"))
        self.run_hooks(f"post-{action}", things)
        if recorder := things.get("StatefulSet/r-ringcask-history"):
            self.print_commands(pod_of(recorder))

    def run_hooks(self, event, things):
        hooks = hooks_for(event, things)
        for hook in hooks:
            if hook["kind"] == "Secret":
                self.secrets[hook["metadata"]["name"]] = hook
            else:
                self.print_commands(pod_of(hook))
        for hook in hooks:
            if "hook-succeeded" in annotations_of(hook)["helm.sh/hook-delete-policy"]:
                self.secrets.pop(hook["metadata"]["name"], None)

    def print_commands(self, pod):
        volumes = {it["name"]: it for it in pod["spec"]["volumes"]}
        for container in containers_of(pod):
            words = [word if not word.startswith("--ecs=") else "--ecs=NODES" for word in container["command"] + container.get("args", [])]
            line = " ".join(words)
            for mount in container["volumeMounts"]:
                if mount["mountPath"] == "/app":
                    secret = volumes[mount["name"]]["secret"]
                    (item,) = secret["items"]
                    line = line.replace(f"/app/{item['path']}", self.names_in(words[3], secret["secretName"], item["key"]))
            print(line)

    def names_in(self, app, secret, key):
        """Returns the names of the passwords under a secret's key."""
        known = self.passwords.setdefault(app, [])
        passwords = base64.b64decode(self.secrets[secret]["data"][key]).split()
        known.extend(it for it in passwords if it not in known)
        return ",".join(f"{app}{known.index(it) + 1}" for it in passwords)


def shop(**settings):
    return {"apps": {"shop": {"kind": "queue", **settings}}}


def all_settings():
    release = Release("all settings")
    release.put_own_secret("own", ["first"])
    apps = {
        "shop": {"kind": "queue", "maxmemory": "2GiB", "databases": 2},
        "pages": {"kind": "cache", "form": "spread", "maxmemory": 4294967296, "policy": "allkeys-lfu", "clusterClients": True, "existingSecret": "own"},
        "old": {"adopt": [3, 4], "maxmemory": 0, "clusterClients": False},
        "gone": None,
    }
    release.deploy("install", {"apps": apps})
    release.deploy("upgrade", {"apps": apps})
    release.put_own_secret("own", ["second"])
    release.roll_back("roll back with another file", "install")
    release.deploy("upgrade with that file", {"apps": apps})


def new_password():
    release = Release("new password")
    release.deploy("install", shop())
    release.deploy("version 2 while a server is down", shop(passwordVersion=2), fails_before=True)
    release.deploy("version 2", shop(passwordVersion=2))
    release.deploy("drop", shop(passwordVersion=2, dropOldPassword=True))


def rollback():
    release = Release("rollback")
    release.deploy("install", shop())
    release.deploy("version 2", shop(passwordVersion=2))
    release.roll_back("back to version 1", "install")
    release.deploy("upgrade at version 1", shop())
    release.deploy("version 2 again", shop(passwordVersion=2))
    release.deploy("drop", shop(passwordVersion=2, dropOldPassword=True))
    release.roll_back("back to the ended password", "install", fails_before=True)
    release.deploy("version 3", shop(passwordVersion=3))
    release.roll_back("back to the drop", "drop")
    release.deploy("upgrade with its values", shop(passwordVersion=2, dropOldPassword=True))


def limit():
    release = Release("limit")
    small = shop(maxmemory="64KiB", databases=1, clusterClients=False)
    release.deploy("install", small)
    release.deploy("upgrade", small)
    release.roll_back("roll back", "install")


def policy():
    release = Release("policy")
    release.deploy("install", shop(maxmemory="64KiB", policy="noeviction"))
    release.deploy("evict", shop(maxmemory="64KiB", policy="allkeys-lru"))
    release.roll_back("roll back", "install")


def two_servers():
    Release("two servers").deploy("install", {**shop(), "servers": {"replicas": 2}, "history": {"enabled": True, "keep": "1d12h", "every": "1s"}})


if __name__ == "__main__":
    for story in [all_settings, new_password, rollback, limit, policy, two_servers]:
        story()
