//! Tests that the packages built by `scripts/package.sh` work as docs/guide/install.md describes,
//! by running the commands on that page.
//!
//! ```text
//! scripts/package.sh ──.deb, tarball──▶ a root folder of its own ◀── commands of docs/guide/install.md, Dockerfile, compose.yaml
//! ```
//!
//! `packages/root.sh` builds that root folder from this system's files. Changes in it stay in
//! memory, and it has its own processes, network and mounts.
//!
//! It has no systemd: `packages/systemctl` does what the unit files say. It has no containers
//! either: the commands of `compose.yaml` are run in a folder with the files that the `Dockerfile`
//! copies. The image's default command gets its own network namespace, and is contacted from
//! outside it.

use harness::binaries::{binary, scratch, top};
use harness::tool::Group;
use harness::{eventually_some, has_command, is_root, run, skip};
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

use super::deploy::DEPLOYED;

/// The programs needed to build the root folder and the packages.
const NEEDED: [&str; 8] =
    ["apt-get", "curl", "dpkg-deb", "adduser", "ip", "setpriv", "strip", "unshare"];

/// The pages whose commands `packages/operations.sh` runs. Other pages have tests of their own.
const PAGES_FOR_OPERATORS: [&str; 11] = [
    "guide/back-up",
    "guide/grow",
    "guide/repair",
    "guide/upgrade",
    "reference/deployment",
    "reference/ecs-nodes",
    "reference/redis-clients",
    "reference/scaling",
    "reference/server-log",
    "reference/status",
    "reference/zones",
];

const OPERATIONS: &str = include_str!("../packages/operations.sh");

/// Starts a cluster of the package's services on one machine, with a secret and a user.
const CLUSTER: &str = r#"
run 'sudo systemctl stop ringcask-server@main'
rm -r /var/lib/ringcask/main
secret='--secret-file /etc/ringcask/secret --users /etc/ringcask/users'
export RINGCASK_NEW_PASSWORD=alice-word RINGCASK_USER=alice RINGCASK_PASSWORD=alice-word
echo alice-word >/etc/ringcask/recorder.password
echo 'CLIENT_FLAGS="--user alice --password-file /etc/ringcask/recorder.password"' >>/etc/ringcask/recorder.conf
echo "FLAGS='--slots 64 $secret'" >/etc/ringcask/ecs.conf
port=5153
for name in main b c; do
    echo "FLAGS='--port $port --bootstrap 127.0.0.1:5152 $secret'" >/etc/ringcask/server-$name.conf
    port=$((port + 1))
done
run 'head -c 32 /dev/urandom | base64 | sudo install -m 640 -g ringcask /dev/stdin /etc/ringcask/secret'
run 'sudo kvclient passwd /etc/ringcask/users alice read write admin'
run 'sudo chown ringcask /etc/ringcask/users'
run 'sudo systemctl enable --now ringcask-ecs'
run 'sudo systemctl enable --now ringcask-server@main'
"#;

/// Adds two more ECS nodes with the flags of the example in `ecs.conf`, and removes them again.
const NODES: &str = r#"
example=$(dpkg-deb --fsys-tarfile ringcask_VERSION-1_amd64.deb | tar -xO ./etc/ringcask/ecs.conf | grep '^# FLAGS=.*--join')
for host in 127.0.0.2 127.0.0.3; do
    flags=$(cut -d '"' -f 2 <<<"$example" | sed "s/--address 10.0.0.5/--address $host/; s/10.0.0.4/127.0.0.1/; s/10.0.0.5/127.0.0.2/; s/10.0.0.6/127.0.0.3/")
    ecs --dir "/run/$host" $flags >"/var/log/ringcask-$host.log" 2>&1 &
done
run 'until kvclient cluster nodes | grep "leads 3 voters"; do sleep 0.1; done'
run 'sudo systemctl restart ringcask-ecs'
run 'until kvclient cluster status | grep "can lose 1"; do sleep 0.1; done'
run 'kvclient cluster remove-node 127.0.0.3:5152'
run 'kvclient cluster remove-node 127.0.0.2:5152'
run 'until [ "$(pgrep -cx ecs)" = 1 ]; do sleep 0.1; done'
"#;

/// Checks what must hold after the installation.
const INSTALLED: &str = r#"
same 'owner and mode of the data' "$(stat -c '%U %G %a' /var/lib/ringcask/main)" 'ringcask ringcask 750'
same 'owner and mode of a file' "$(stat -c '%U %G %a' /var/lib/ringcask/main/data/*.data | sort -u)" 'ringcask ringcask 600'
for page in $(find /usr/share/doc/ringcask -name '*.md'); do
    for link in $(grep -oP '\]\(\K[^)#:]+(?=[)#])' "$page" || true); do
        [ -e "$(dirname "$page")/$link" ] || fail "$page has a dead link: $link"
    done
done
for name in $(zcat /usr/share/man/man1/{ecs,kv}*.1.gz | sed 's/\\-/-/g' | grep -oP '^[a-z_-]+(?=\(1\)$)'); do
    [ -e "/usr/share/man/man1/$name.1.gz" ] || fail "a man page names $name(1)"
done
same 'where it listens' "$(ss -Hltn | awk '{ print $4 }')" 127.0.0.1:5153
run 'man -l /usr/share/man/man1/kvserver.1.gz | cat' '--max-value-bytes'
run 'man -l /usr/share/man/man1/kvclient-put.1.gz | cat' 'Store a value'
run 'bash -n /usr/share/bash-completion/completions/kvclient'
run 'dpkg --verify ringcask'
"#;

/// Checks that the recorder's service keeps a history that only its owner can read.
const RECORDED: &str = r#"
run 'until kvclient cluster status | grep "newest restore point is"; do sleep 0.2; done'
run 'sudo kvclient verify /var/lib/ringcask-history' 'no damage'
same 'owner and mode of a base' "$(stat -c '%U %a' /var/lib/ringcask-history/*.base | sort -u)" 'ringcask 600'
"#;

/// Checks a backup by hard links, an upgrade that restarts nothing and keeps the settings, and a
/// restart.
const UPGRADED: &str = r#"
run 'kvclient cluster health --wait 50' 'all 64 slots have their 3 copies'
run 'kvclient put greeting Hello, ring!'
run 'kvclient backup /var/lib/ringcask/main/monday'
before=$(cat /run/units/*)
run 'sudo apt install ./ringcask_VERSION-2_amd64.deb' 'systemctl restart ringcask-server@b.service'
same 'the processes' "$(cat /run/units/*)" "$before"
same 'the settings' "$(grep -c bootstrap /etc/ringcask/server-main.conf)" 1
run 'sudo systemctl restart ringcask-server@main'
run 'kvclient cluster health --wait 50' 'all 64 slots have their 3 copies'
run 'sudo apt remove ringcask'
"#;

/// Checks that removing and purging the package keep the data, and that a new installation finds
/// it.
const REMOVED: &str = r#"
same 'what still runs' "$(pgrep -c 'kvserver|kvclient|ecs' || true)" 0
[ -e /etc/ringcask/server-main.conf ] || fail 'the settings are gone'
run 'sudo apt install ./ringcask_VERSION-2_amd64.deb'
run 'sudo systemctl start ringcask-ecs ringcask-server@main ringcask-server@b ringcask-server@c'
run 'kvclient get greeting' 'Hello, ring!'
run 'sudo systemctl disable ringcask-server@main'
run 'sudo pkill -u ringcask -f /var/lib/ringcask-ecs/spawned/ || true'
same 'the services after that' "$(pgrep -cx kvserver)" 3
run 'sudo apt purge ringcask' 'The data in /var/lib/ringcask is kept.'
[ ! -e /etc/ringcask/ecs.conf ] || fail 'the settings are still there'
run 'ls /var/lib/ringcask/main/data /var/lib/ringcask-ecs' log
run 'ls /var/lib/ringcask-history' .base
"#;

/// Returns whether this machine can run the package tests. If not, reports the test as skipped.
pub(super) fn is_possible() -> bool {
    let missing: Vec<_> = NEEDED.into_iter().filter(|name| !has_command(name)).collect();
    if !is_root() || !missing.is_empty() {
        skip(&format!("packages are tried as root on Debian; missing: {missing:?}"));
        return false;
    }
    let home = home();
    let overlay = "cd \"$1\" && mount -t tmpfs tmpfs . && cd \"$1\" && mkdir a b c && \
        mount -t overlay -o lowerdir=/,upperdir=a,workdir=b overlay c";
    let mut probe = Command::new("unshare");
    probe.args(["--mount", "sh", "-c", overlay, "sh"]).arg(home.path());
    let can_mount = run(&mut probe).code() == 0;
    if !can_mount {
        skip("this system cannot lay a changed root folder over its own");
    }
    can_mount
}

/// Packages the binaries of this test run into `folder`.
pub(super) fn package(folder: &Path, words: &[&str]) {
    let mut script = Command::new(top().join("scripts/package.sh"));
    script.args(words).arg("--out").arg(folder).current_dir("/");
    script.env("RINGCASK_BINARIES", binary("kvserver").parent().expect("it is in a folder"));
    // Skip most compression, because the binaries are large and nobody downloads these packages.
    run(script.env("DPKG_DEB_COMPRESSOR_TYPE", "none").env("GZIP", "-1")).succeeded();
}

/// Returns a section of docs/guide/install.md.
fn section(heading: &str) -> String {
    let text = fs::read_to_string(top().join("docs/guide/install.md")).expect("it can be read");
    let mut parts = text.split("\n#").map(|part| part.trim_start_matches('#').trim_start());
    let section = parts.find(|part| part.starts_with(&format!("{heading}\n")));
    section.unwrap_or_else(|| panic!("no section {heading}")).to_owned()
}

/// Returns script lines that run the commands in a section of docs/guide/install.md, and expect the
/// output shown there.
fn documented(heading: &str) -> String {
    let section = section(heading);
    let blocks = section.split("```").skip(1).step_by(2);
    let commands = blocks.flat_map(|block| block.split("$ ").skip(1)).map(|command| {
        let (command, said) = command.split_once('\n').expect("a line ends");
        // The tests' cluster has fewer slots.
        format!("run {} {}\n", quoted(command), quoted(&said.trim().replace("4,096", "64")))
    });
    commands.collect()
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Runs `script` in its own root folder, in which `home` is mounted at `/mnt`. Each command has the
/// usual deadline.
pub(super) fn run_in_root(home: &TempDir, script: &str) {
    let (path, said) = (home.path().join("script"), home.path().join("said"));
    fs::write(&path, script.replace("_VERSION-", concat!("_", env!("CARGO_PKG_VERSION"), "-")))
        .expect("a file can be made");
    let output = File::create(&said).expect("a file can be made");
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "--net", "--pid", "--ipc", "--fork", "--kill-child"]);
    unshare.arg(top().join("tests/packages/root.sh")).arg(home.path()).arg(path);
    unshare.stdout(output.try_clone().expect("a file can be opened twice")).stderr(output);
    let mut group = Group::spawn(&mut unshare);
    let mut said_len = 0;
    let status = loop {
        let ended = eventually_some("the next command ends", || {
            let len = fs::metadata(&said).expect("it is there").len();
            let ended = group.ended();
            (ended.is_some() || len > said_len).then(|| {
                said_len = len;
                ended
            })
        });
        if let Some(status) = ended {
            break status;
        }
    };
    assert!(status.success(), "{status}\n{}", fs::read_to_string(&said).unwrap_or_default());
}

pub(super) fn home() -> TempDir {
    TempDir::new_in(scratch()).expect("a folder can be made")
}

#[test]
fn the_debian_package_runs_standalone_and_clustered_and_keeps_data_on_upgrade_and_removal() {
    if !is_possible() {
        return;
    }
    let home = home();
    package(home.path(), &["deb"]);
    package(home.path(), &["deb", "--revision", "2"]);
    let script = [
        "cd /mnt\n",
        &documented("Debian and Ubuntu"),
        INSTALLED,
        CLUSTER,
        "run 'sudo systemctl start ringcask-server@b ringcask-server@c'\n",
        NODES,
        &documented("A recorder"),
        RECORDED,
        UPGRADED,
        REMOVED,
    ];
    let script = script.concat();
    let table = section("Stop, upgrade, remove");
    let commands = table.split('`').skip(1).step_by(2).filter(|text| text.starts_with("sudo "));
    for command in commands {
        assert!(script.contains(&format!("run '{command}")), "{command} is not tried");
    }
    run_in_root(&home, &script);
}

#[test]
fn the_tarball_starts_a_cluster_where_it_is_unpacked() {
    if !is_possible() {
        return;
    }
    let home = home();
    package(home.path(), &["tar"]);
    run_in_root(&home, &format!("ln -s /mnt/*.tar.gz .\n{}", documented("Any Linux")));
}

#[test]
fn every_documented_command_for_operators_is_covered_by_a_test() {
    for name in PAGES_FOR_OPERATORS {
        let path = top().join("docs").join(name).with_extension("md");
        let text = fs::read_to_string(path).unwrap().replace("\\\n", "");
        let in_blocks = text.split("```").skip(1).step_by(2).flat_map(str::lines);
        let in_sentences = text.split('`').filter(|words| words.starts_with("kvclient "));
        for line in in_blocks.chain(in_sentences) {
            let words = line.trim_start_matches("$ ").split_whitespace();
            let command = words.take_while(|word| *word != "#").collect::<Vec<_>>().join(" ");
            // Other lines are output, or cargo commands.
            let is_command = ["kv", "ecs", "redis", "scripts", "target"]
                .iter()
                .any(|start| command.starts_with(start));
            // The tests of backups and histories read the commands with a bucket directly from
            // their page.
            let is_tried = [OPERATIONS, DEPLOYED].iter().any(|script| script.contains(&command))
                || command.contains(" s3:bucket/");
            assert!(!is_command || is_tried, "{name}: {command} is not tried");
        }
    }
}

#[test]
fn the_commands_for_operators_work_as_written() {
    if !has_command("redis-cli") {
        return skip("`redis-cli` is needed");
    }
    if is_possible() {
        let home = home();
        package(home.path(), &["tar"]);
        fs::copy(top().join("scripts/cluster.sh"), home.path().join("cluster.sh")).unwrap();
        run_in_root(&home, OPERATIONS);
    }
}

/// Returns script lines that build the folder `/image` according to the `Dockerfile`, from the
/// current folder.
fn image(dockerfile: &str) -> String {
    let copy = |line: &str| {
        let words: Vec<_> = line.strip_prefix("COPY ")?.split(' ').collect();
        let (owner, words) = match words[0].strip_prefix("--chown=") {
            Some(owner) => (owner, &words[1..]),
            None => ("0:0", &words[..]),
        };
        let [from, to] = words else { panic!("`{line}` copies more than a folder") };
        Some(format!("mkdir -p /image{to}\nchown -R {owner} {from}*\ncp -a {from}. /image{to}\n"))
    };
    assert!(dockerfile.contains("\nFROM scratch\n"), "nothing is fetched");
    dockerfile.lines().filter_map(copy).collect()
}

/// Returns the services of a `compose.yaml` with their commands.
fn services(compose: &str) -> Vec<(&str, Vec<String>)> {
    let (_, services) = compose.split_once("\nservices:\n").expect("it has services");
    let mut found = Vec::new();
    let mut name = "";
    for line in services.lines().take_while(|line| line.starts_with(' ')) {
        if let Some(service) = line.strip_prefix("  ").filter(|rest| !rest.starts_with(' ')) {
            name = service.trim_end_matches(':');
        } else if let Some(words) = line.trim().strip_prefix("command: ") {
            found.push((name, serde_json::from_str(words).expect("words in quotes")));
        }
    }
    found
}

#[test]
fn the_container_commands_start_a_cluster_from_the_files_of_the_image() {
    if !is_possible() {
        return;
    }
    let home = home();
    package(home.path(), &["tar"]);
    let file = |name| fs::read_to_string(top().join("scripts/package/container").join(name));
    let (dockerfile, compose) = (file("Dockerfile").unwrap(), file("compose.yaml").unwrap());
    let setting = |word| dockerfile.lines().filter_map(move |line| line.strip_prefix(word));
    let user = setting("USER ").next().expect("no root");
    let variables = setting("ENV ").collect::<Vec<_>>().join(" ");
    let mut script = format!("tar -xzf /mnt/*.tar.gz\ncd ringcask-*\n{}", image(&dockerfile));
    // The system's libraries are mounted because these binaries are not static. Host names, /dev
    // and /proc are normally provided by the container engine.
    script += "mkdir -p /image/etc /image/proc
        for folder in lib lib64 usr/lib; do mkdir -p /image/$folder; mount --bind /$folder /image/$folder; done
        mkdir -p /image/dev
        mount --bind /dev /image/dev
        mount -t proc proc /image/proc\n";
    let services = services(&compose);
    assert_eq!(services.len(), 6, "{services:?}");
    for (index, (name, _)) in services.iter().enumerate() {
        script += &format!("echo 127.0.0.{} {name} >>/image/etc/hosts\n", index + 2);
    }
    let run_as_user = format!("env -i {variables} /usr/sbin/chroot --userspec={user} /image");
    let mut usual: Vec<String> = serde_json::from_str(setting("CMD ").next().unwrap()).unwrap();
    // The image's default command refuses to run without users. The guide adds one.
    script += &format!(
        "run '! {run_as_user} {}' --users
        echo word | {run_as_user} kvclient passwd /data/users default read write admin\n",
        usual.join(" ")
    );
    usual.push("--users=/data/users".to_owned());
    script += "ip netns add alone
        ip link add outer type veth peer name inner netns alone
        ip address add 10.9.0.1/24 dev outer && ip link set outer up
        ip -n alone address add 10.9.0.2/24 dev inner && ip -n alone link set inner up\n";
    for (name, mut words) in services.into_iter().chain([("alone", usual)]) {
        let network = if name == "alone" { "nsenter --net=/run/netns/alone" } else { "" };
        if words[0] == "ecs" {
            words.extend(["--slots", "64"].map(str::to_owned));
        }
        let command: Vec<_> = words.iter().map(|word| quoted(word)).collect();
        // A volume begins as a copy of the image's folder.
        script += &format!(
            "cp -a /image/data /run/{name}
            {network} unshare --mount sh -c 'mount --bind /run/{name} /image/data && exec \"$@\"' sh \
                {run_as_user} {} >/var/log/ringcask-{name}.log 2>&1 &\n",
            command.join(" "),
        );
    }
    // `docker compose exec` runs in the container of server 1, with its volume and variables.
    let exec = run_as_user.replace("env -i", "env -i RINGCASK_SERVERS=server1:5153");
    let logged_in =
        run_as_user.replace("env -i", "env -i RINGCASK_USER=default RINGCASK_PASSWORD=word");
    script += "mount --bind /run/server1 /image/data\n";
    for asked in documented("Containers").lines().filter(|line| line.contains("compose exec")) {
        script +=
            &(asked.replace(" -T ", " ").replace("docker compose exec server1", &exec) + "\n");
    }
    assert!(
        compose.contains(r#"test: ["CMD", "kvclient", "ping"]"#)
            && compose.matches("build:").count() == 1
    );
    script += &format!(
        "for checked in ecs:5152 ecs3:5152 server2:5153; do run \"{run_as_user} kvclient -s $checked ping\" pong; done
        run 'until {exec} kvclient cluster nodes | grep \"leads 3 voters\"; do sleep 0.1; done'
        run 'curl --fail -H Host:127.0.0.1:8152 127.0.0.{{2,3,4}}:8152/status.json' replica_count
        run 'curl --fail 127.0.0.2:9152/metrics 127.0.0.5:9153/metrics' ringcask_keys
        run '! {run_as_user} kvclient -a 10.9.0.2 put from outside'
        run '{logged_in} kvclient -a 10.9.0.2 cluster health --wait 50' standalone
        run '{logged_in} kvclient -a 10.9.0.2 put from outside' stored\n"
    );
    run_in_root(&home, &script);
}

#[test]
fn every_package_of_the_workspace_can_be_packaged() {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["package", "--workspace", "--no-verify", "--allow-dirty", "--offline", "--quiet"]);
    // The harness depends on the simulator, which is not published.
    cargo.args(["--exclude", "harness"]);
    cargo.arg("--target-dir").arg(scratch().join("package")).current_dir(top());
    run(&mut cargo).succeeded();
    // Building the packages would take minutes. A build would fail if cargo mistook one of our
    // crates for a crate of the same name on crates.io, so check the checksums for that instead.
    let read = |line: &str| {
        run(Command::new("sh").args(["-c", line]).current_dir(scratch().join("package/package")))
            .succeeded()
            .stdout
    };
    let version = env!("CARGO_PKG_VERSION");
    let locks = read(&format!(
        "for one in ecs-{version}.crate kv*-{version}.crate; do tar -xOf $one --wildcards '*/Cargo.lock'; done"
    ));
    let libraries = fs::read_dir(top().join("crates")).unwrap().map(|it| it.unwrap().file_name());
    // Only tests use the simulator.
    for library in libraries.filter(|name| name != "sim") {
        let sum = read(&format!("sha256sum {}-{version}.crate", library.display()));
        assert!(locks.contains(&sum[..64]), "no program uses {sum}");
    }
}

#[test]
fn packages_that_cannot_be_made_are_refused_with_the_reason() {
    let empty = home();
    for (words, binaries, code, text) in [
        (&["rpm"][..], "", 2, "unknown argument rpm"),
        (&["--revision", "one"], "", 2, "--revision must be a number"),
        (&["--out"], "", 2, "--out needs a value"),
        (&["deb"], empty.path().to_str().unwrap(), 1, "there is no program"),
    ] {
        let mut script = Command::new(top().join("scripts/package.sh"));
        script.args(words).env("RINGCASK_BINARIES", binaries);
        let ended = run(&mut script);
        assert!(ended.code() == code && ended.stderr.contains(text), "{words:?}: {ended:?}");
    }
}
