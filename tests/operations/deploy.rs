//! Tests the files that `kvclient deploy` writes, and that a cluster runs from those files alone.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use harness::binaries::{binary, top};
use harness::tool::Ended;
use harness::{folder, has_command, run, skip};
use tempfile::TempDir;

use super::packages::{home, is_possible, package, run_in_root};

pub(super) const DEPLOYED: &str = include_str!("../packages/deployed.sh");

const MACHINES: &str = include_str!("../packages/machines.sh");

const NEW: &str = "new prod 10.0.0.5=east,DB6.example=west fd00::7 --one-address ring.example:6379";

fn deploy(place: &TempDir, words: &str) -> Ended {
    let mut command = Command::new(binary("kvclient"));
    run(command.arg("deploy").args(words.split(' ')).current_dir(place))
}

fn deployed() -> TempDir {
    let place = folder();
    deploy(&place, NEW).succeeded();
    place
}

fn shell(place: &TempDir, line: &str) -> Ended {
    run(Command::new("sh").args(["-c", line]).current_dir(place.path().join("prod")))
}

/// Returns the text of each file, by its path in `place`.
fn files(place: &TempDir) -> BTreeMap<String, String> {
    let names = run(Command::new("find").args([".", "-type", "f"]).current_dir(place)).stdout;
    let read = |name: &str| (name.to_owned(), fs::read_to_string(place.path().join(name)).unwrap());
    names.lines().map(read).collect()
}

/// Runs a `deploy` command, and returns the existing files that it changed.
fn changed_by(place: &TempDir, words: &str) -> Vec<String> {
    let mut before = files(place);
    deploy(place, words).succeeded();
    let after = files(place);
    before.retain(|name, text| after.get(name) != Some(text));
    before.into_keys().map(|name| name.replace("./prod/", "")).collect()
}

/// Runs a script on a system where the package is installed. The script finds the repository's
/// `files` in `/mnt`.
pub(super) fn assert_deploys(script: &str, files: &[&str]) {
    if !["haproxy", "openssl", "rclone", "redis-cli"].into_iter().all(has_command) {
        return skip("a deployment needs `haproxy`, `openssl`, `rclone` and `redis-cli`");
    }
    if is_possible() {
        let home = home();
        package(home.path(), &["deb"]);
        for file in files.iter().map(|file| top().join(file)) {
            fs::copy(&file, home.path().join(file.file_name().unwrap())).unwrap();
        }
        run_in_root(&home, &format!("run 'dpkg --install /mnt/*.deb'\n{MACHINES}{script}"));
    }
}

#[test]
fn an_application_behind_haproxy_loses_nothing_in_a_crash_a_join_and_a_renewal() {
    assert_deploys(DEPLOYED, &[]);
}

#[test]
fn a_deployment_with_host_names_can_be_installed_grown_and_renewed() {
    assert_deploys(&DEPLOYED.replace("10.0.0.", "db"), &[]);
}

#[test]
fn a_machine_with_a_host_name_joins_machines_with_ip_addresses() {
    assert_deploys(&DEPLOYED.replace("10.0.0.8", "db8"), &[]);
}

#[test]
fn add_changes_only_the_lists_of_machines_and_renew_only_the_certificates() {
    let place = deployed();
    assert_eq!(
        changed_by(&place, "add prod 10.0.0.8=east"),
        ["deployment.json", "haproxy/haproxy.cfg", "operator.env", "prometheus/prometheus.yml"]
    );
    let hosts = ["10.0.0.5", "10.0.0.8", "db6.example", "fd00::7"];
    assert_eq!(
        changed_by(&place, "renew prod"),
        hosts.map(|host| format!("machines/{host}/server.pem"))
    );
    let added = shell(&place, "cd machines/10.0.0.8 && ls && grep -c zone=east *.conf").stdout;
    assert_eq!(
        added,
        "ca.pem\ninstall.sh\nsecret\nserver-main.conf\nserver.key\nserver.pem\nusers\n1\n"
    );
}

#[test]
fn a_change_of_the_plan_or_the_users_reaches_all_machines_even_after_a_second_renewal() {
    let place = deployed();
    deploy(&place, "add prod 10.0.0.8=west").succeeded();
    let removal = r#"perl -0pi -e 's/,\s*\{[^{]*10.0.0.8[^}]*\}//' deployment.json"#;
    let own_flags = r#"s/--keep 7d/--keep 9d/; s/"server": ""/"server": "--max-memory 1g"/"#;
    shell(&place, &format!("{removal} && sed -i '{own_flags}' deployment.json")).succeeded();
    shell(&place, "echo '# changed' >>users && echo '[s3]' >rclone.conf").succeeded();
    assert!(deploy(&place, "steps prod").stderr.contains("run `deploy renew` first"));

    for _ in 0..2 {
        let steps = deploy(&place, "renew prod").succeeded().stdout;
        assert!(steps.matches("tar -cz *)").count() == 3 && !steps.contains("10.0.0.8"), "{steps}");
    }
    let recorders =
        "cd machines/fd00::7 && grep 9d recorder.conf && cmp rclone.conf ../../rclone.conf";
    shell(&place, &format!("cmp users machines/10.0.0.5/users && {recorders}")).succeeded();
    assert!(deploy(&place, "steps prod").succeeded().stdout.contains("tar -cz *"));

    // The folder of the removed machine still exists, with its old users and flags.
    deploy(&place, "add prod 10.0.0.8=east").succeeded();
    shell(&place, "cmp users machines/10.0.0.8/users").succeeded();
    shell(&place, "grep 'zone=east.*--max-memory 1g' machines/10.0.0.8/server-main.conf")
        .succeeded();
}

#[test]
fn only_the_operator_can_read_secrets_and_no_machine_gets_the_ca_key() {
    let place = deployed();
    let files = files(&place);
    let secrets = ["authority.key", "admin.password"].map(|name| &files[&format!("./prod/{name}")]);
    for (name, text) in &files {
        let copy_count = secrets.iter().filter(|secret| text.contains(secret.trim())).count();
        let is_original = name == "./prod/authority.key" || name == "./prod/admin.password";
        assert_eq!(copy_count, usize::from(is_original), "{name}");
        if [".key", ".password", "/secret", "/users"].iter().any(|end| name.ends_with(end)) {
            let mode = fs::metadata(place.path().join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{name}");
        }
    }
}

#[test]
fn the_ca_lasts_twenty_years_and_certificates_keep_every_one_address_name_ever_used() {
    if !has_command("openssl") {
        return skip("`openssl` is needed");
    }
    let place = deployed();
    deploy(&place, "add prod 10.0.0.8").succeeded();
    shell(&place, "sed -i s/ring.example:6379/new.example:6379/ deployment.json").succeeded();
    deploy(&place, "renew prod").succeeded();
    shell(&place, &format!("openssl x509 -in ca.pem -checkend {}", 20 * 365 * 86_400)).succeeded();
    let verify = |host: &str, check: &str| {
        let flags = format!("-x509_strict -purpose sslserver -CAfile ca.pem {check}");
        shell(&place, &format!("openssl verify {flags} machines/{host}/server.pem")).code() == 0
    };
    for (host, own) in [
        ("10.0.0.5", "-verify_ip"),
        ("10.0.0.8", "-verify_ip"),
        ("fd00::7", "-verify_ip"),
        ("db6.example", "-verify_hostname"),
    ] {
        assert!(verify(host, &format!("{own} {host}")), "{host}");
        assert!(verify(host, "-verify_hostname ring.example"), "{host}");
        assert!(verify(host, "-verify_hostname new.example"), "{host}");
        assert!(!verify(host, "-verify_hostname other.example"), "{host}");
    }
}

#[test]
fn the_prometheus_config_is_valid_and_the_haproxy_config_matches_the_guide() {
    let place = deployed();
    let guide = fs::read_to_string(top().join("docs/reference/deployment.md")).unwrap();
    let block = guide.split("```").find_map(|block| block.strip_prefix("haproxy\n")).unwrap();
    let generated = &files(&place)["./prod/haproxy/haproxy.cfg"];
    for line in block.lines().filter(|line| !line.contains("10.0.0.") && !line.contains("bind")) {
        assert!(generated.contains(line), "{line}");
    }
    if !has_command("promtool") {
        return skip("`promtool` is needed");
    }
    let checked = shell(&place, "promtool check config prometheus/prometheus.yml").succeeded();
    assert!(checked.stdout.contains("rules found"), "{checked:?}");
}

#[test]
fn a_refused_deploy_command_reports_the_cause_and_changes_nothing() {
    let other = deployed();
    let foreign_key = format!("cp {}/prod/authority.key .", other.path().display());
    for (damage, words, code, cause) in [
        ("", NEW, 1, "prod is not empty"),
        ("", "new two a b", 1, "at least 3 machines"),
        ("", "new twice a b A", 1, "a is a machine of the deployment already"),
        ("", "new port a b c:5153", 2, "without a port"),
        ("", "new zone a b c=", 2, "a zone's name"),
        ("", "new any a b c --one-address 0.0.0.0:6379", 1, "cannot connect to 0.0.0.0"),
        ("", "new missing/prod a b c", 1, "cannot create missing/prod"),
        ("", "add prod 10.0.0.8 10.0.0.5", 1, "10.0.0.5 is a machine of the deployment already"),
        ("", "add prod ../outside", 2, "neither an IP address nor a host name"),
        ("", "renew prod/machines", 1, "the folder that `deploy new` has made"),
        ("", "new mixed 127.0.0.1 b c", 1, "other machines cannot connect to 127.0.0.1"),
        ("", "new taken a b c --one-address a:5153", 1, "a port of that machine's services"),
        (": >secret", "add prod 10.0.0.8", 1, "a cluster has one secret"),
        (
            "sed -i '0,/fd00::7/s//other/' deployment.json",
            "renew prod",
            1,
            "not among the machines",
        ),
        ("sed -i 's/--keep 7d/--keep $x/' deployment.json", "renew prod", 1, "flags cannot have"),
        ("echo nonsense >>users", "renew prod", 1, "prod/users, line 3"),
        (": >users", "renew prod", 1, "prod/users lacks the user admin"),
        ("echo other >recorder.password", "add prod 10.0.0.8", 1, "another password for recorder"),
        ("echo >operator.env", "steps prod", 1, "run `deploy renew` first"),
        ("", "new zero a b c --one-address 10.0.0.9:0", 1, "a port above 0"),
        ("", "add prod ::ffff:10.0.0.5", 1, "10.0.0.5 is a machine of the deployment already"),
        ("rm secret", "add prod 10.0.0.8", 1, "cannot read prod/secret"),
        ("rm machines/fd00::7/server.key", "renew prod", 1, "fetch it from the machine"),
        ("echo '{' >deployment.json", "renew prod", 1, "deployment.json: EOF"),
        (&foreign_key, "renew prod", 1, "authority.key is not the key of prod/ca.pem"),
    ] {
        let place = deployed();
        shell(&place, damage).succeeded();
        let before = files(&place);
        let ended = deploy(&place, words);
        assert!(ended.code() == code && ended.stderr.contains(cause), "{words}: {ended:?}");
        assert!(files(&place) == before, "{words}");
    }
}

/// Returns a deployment with a remote, and a standby site of the machines `x`, `y` and `z`.
fn with_standby() -> TempDir {
    let place = folder();
    fs::write(place.path().join("remotes"), "[s3]\ntype = s3\n").unwrap();
    deploy(&place, &format!("{NEW} --remote s3:bucket/history --rclone-config remotes"))
        .succeeded();
    deploy(&place, "standby prod x y z --one-address other.example:6379 --delay 1h").succeeded();
    place
}

#[test]
fn only_the_standby_has_the_historys_key_and_each_promotion_gets_a_new_remote_folder_r216() {
    let place = with_standby();
    let says = |line: &str| shell(&place, line).succeeded().stdout;
    // Returns which machine has the key, which history it follows, and where the two recorders
    // would send their files.
    let roles = || {
        says(
            r"grep -rl AGE-SECRET-KEY machines && grep -ho '^HISTORY=.*\|--delay.*h' machines/*/standby.conf | sort -u
            grep -ho 's3:[^ ]*' machines/fd00::7/recorder.conf machines/z/recorder.conf operator.env",
        )
        .replace("s3:bucket/", "")
        .replace('\n', " ")
    };
    assert_eq!(
        roles(),
        "machines/z/backup.key --delay '1h HISTORY=history history history-site2 history "
    );
    says("cmp machines/x/users machines/10.0.0.5/users && cmp machines/x/ca.pem ca.pem");
    assert_eq!(says("grep -l await-data machines/*/ecs.conf | wc -l"), "3\n");
    if has_command("promtool") {
        says("promtool check config prometheus/prometheus.yml && grep z:9154 prometheus/*.yml");
    }

    // Repeating the command must not swap the sites back.
    for _ in 0..2 {
        let steps = deploy(&place, "promoted prod y").succeeded().stdout;
        let check = "ssh -t z sudo test -e /var/lib/ringcask/main/data/promoted";
        let retire = "ssh -t 10.0.0.5 sudo sh ringcask-new/install.sh --retire";
        assert!(steps.contains(&format!("{check} && {retire}")), "{steps}");
        assert!(steps.contains("ssh -t x sudo sh ringcask-new/install.sh\n"), "{steps}");
        let after = "machines/fd00::7/backup.key --delay '1h HISTORY=history-site2 history-site3 history-site2 history-site2 ";
        assert_eq!(roles(), after);
    }
    assert!(deploy(&place, "steps prod fd00::7").succeeded().stdout.contains("ringcask-standby"));
}

#[test]
fn a_growing_standby_site_keeps_its_follower_which_gets_the_servers_memory_limit_r212() {
    let place = with_standby();
    let flags = "--max-memory 2GiB";
    let edit = format!(r#"sed -i 's/"server": ""/"server": "{flags}"/' deployment.json"#);
    shell(&place, &edit).succeeded();
    deploy(&place, "standby prod x y z w").succeeded();
    let says = |line: &str| shell(&place, line).succeeded().stdout;
    assert_eq!(says("ls machines/*/promote.sh"), "machines/z/promote.sh\n");
    assert!(says("cat machines/z/standby.conf").contains(flags));
}

#[test]
fn a_remote_or_a_standby_that_would_not_work_is_refused_and_changes_nothing() {
    let other = with_standby();
    let other_key = format!("cp {}/prod/backup.key .", other.path().display());
    for (is_plain, damage, words, cause) in [
        (true, "", "standby prod x y z", "`deploy renew --remote` names one"),
        (true, "", "promoted prod 10.0.0.5", "has no standby site"),
        (true, "", "renew prod --remote s3:bucket/h", "--rclone-config names the file"),
        (true, "echo '[b2]' >rclone.conf", "renew prod --remote s3:b/h", "has no section [s3]"),
        (false, "", "standby prod x y z 10.0.0.5", "10.0.0.5 cannot be a machine of both sites"),
        (false, "", "add prod x", "x cannot be a machine of both sites"),
        (false, "", "standby prod x y", "at least 3 machines"),
        (false, "", "standby prod x y z --delay soon", "the delay: "),
        (false, "", "standby prod x y z --delay 3600", "the delay: "),
        (false, "", "standby prod x y w", "z is a machine of the standby site"),
        (false, "", "renew prod --remote s3:bucket", "a folder inside the bucket"),
        (false, "", "promoted prod w", "w is no machine"),
        (false, "", "steps prod w", "w is no machine"),
        (false, "rm backup.key", "standby prod x y z w", "needs the history's key"),
        (false, &other_key, "renew prod", "is not the key of the recipient"),
        (
            false,
            "sed -i 's/--keep 7d/& --remote a:b/' deployment.json",
            "renew prod",
            "out of flags.recorder",
        ),
    ] {
        let place = if is_plain { deployed() } else { with_standby() };
        shell(&place, damage).succeeded();
        let before = files(&place);
        let ended = deploy(&place, words);
        assert!(ended.code() == 1 && ended.stderr.contains(cause), "{words}: {ended:?}");
        assert!(files(&place) == before, "{words}");
    }
}

/// Changes one field of `deployment.json`.
fn set_in_plan(place: &TempDir, pointer: &str, value: serde_json::Value) {
    let path = place.path().join("prod/deployment.json");
    let mut plan: serde_json::Value =
        serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    *plan.pointer_mut(pointer).unwrap() = value;
    fs::write(path, plan.to_string()).unwrap();
}

#[test]
fn flags_that_a_service_would_refuse_are_refused_and_change_nothing() {
    let place = deployed();
    for (service, flags, cause) in [
        ("server", "--max-memroy 1g", "unexpected argument '--max-memroy'"),
        ("server", "--max-memory lots", "invalid value 'lots'"),
        ("server", "--sentinel-login", "--sentinel-port"),
        ("server", "--grace-ms 10", "kvserver refuses them"),
        ("server", "--version", "would print that and exit"),
        ("ecs", "--replica 3", "unexpected argument '--replica'"),
        ("ecs", "--spawn-command 'kvserver -b {ecs}'", "needs --elastic on"),
        ("ecs", "--zone 'a", "not closed"),
        ("recorder", "--kep 7d", "unexpected argument '--kep'"),
        ("recorder", "--remote s3:bucket", "--recipient"),
        ("recorder", "--remote s3:bucket --no-encryption", "cannot be used with"),
        ("recorder", "--app shop", "takes no --app"),
    ] {
        let field = format!("/flags/{service}");
        set_in_plan(&place, &field, flags.into());
        let before = files(&place);
        for words in ["renew prod", "add prod 10.0.0.8"] {
            let ended = deploy(&place, words);
            let says = |text: &str| ended.stderr.contains(text);
            assert!(says(&format!("flags.{service}: ")) && says(cause), "{flags}: {ended:?}");
            assert!(ended.code() == 1 && files(&place) == before, "{flags}");
        }
        set_in_plan(&place, &field, "".into());
    }
}

#[test]
fn valid_service_flags_are_accepted_regardless_of_environment_variables() {
    let place = deployed();
    set_in_plan(&place, "/flags/server", "--max-memory=1g  -ll debug".into());
    let spawning = "--elastic on --scale-up-bytes 1g --spawn-command 'kvserver -b {ecs}'";
    set_in_plan(&place, "/flags/ecs", spawning.into());
    let mut command = Command::new(binary("kvclient"));
    command.args(["deploy", "renew", "prod"]).env("RINGCASK_SERVER_PORT", "none");
    run(command.current_dir(&place)).succeeded();
}

#[test]
fn a_plan_lists_each_ecs_node_once_and_at_most_seven_nodes() {
    let place = deployed();
    deploy(&place, "add prod a b c d e f g h").succeeded();
    for (nodes, cause) in [
        ("a a b", "a is twice among the nodes"),
        ("a b c A", "a is twice among the nodes"),
        ("a b c d e f g h", "at most 7 nodes"),
        ("a b c d e f g", ""),
    ] {
        set_in_plan(&place, "/nodes", nodes.split(' ').collect());
        let ended = deploy(&place, "renew prod");
        assert_eq!(ended.code(), i32::from(!cause.is_empty()), "{nodes}: {ended:?}");
        assert!(ended.stderr.contains(cause), "{nodes}: {ended:?}");
    }
}

#[test]
fn the_operators_variables_work_from_a_folder_with_any_name() {
    let place = folder();
    let name = Path::new("it's $ours");
    let mut command = Command::new(binary("kvclient"));
    command.args(["deploy", "new"]).arg(name).args(["a", "b", "c"]).current_dir(&place);
    let steps = run(&mut command).succeeded().stdout;
    let sourcing = steps.lines().find(|line| line.starts_with("    . ")).unwrap();
    let line =
        format!("{sourcing} && cd / && test -e \"$RINGCASK_TLS_CA\" && echo $RINGCASK_PASSWORD");
    let said = run(Command::new("sh").args(["-c", &line]).current_dir(&place)).succeeded().stdout;
    assert_eq!(said, fs::read_to_string(place.path().join(name).join("admin.password")).unwrap());
}
