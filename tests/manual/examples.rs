//! Runs the programs of `docs/examples` against three servers, with and without TLS and users.

use super::read;
use crate::redis::clients::install_clients;
use harness::addresses::Address;
use harness::binaries::{binary, folder, top};
use harness::secrets::Secrets;
use harness::tool::Group;
use harness::wait::DEADLINE;
use harness::{Cluster, Setup, eventually, has_command, run, skip};
use std::env;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

mod hello {
    include!("../../docs/examples/hello.rs");

    pub(super) fn run() {
        main().unwrap();
    }
}

/// An environment variable that makes a second process of these tests act as the Rust example.
const IS_EXAMPLE: &str = "RINGCASK_IS_EXAMPLE";

/// A cluster, and the environment variables with which the examples reach it.
struct Deployment {
    variables: Vec<(&'static str, String)>,
    _cluster: Cluster,
    _secrets: Secrets,
}

impl Deployment {
    fn start(is_secure: bool) -> Self {
        // The permissions are those that the guide gives to a job queue.
        let secrets =
            Secrets::new(&["alice read write admin", "jobs read write deny=flushall,flushdb"]);
        let mut setup = Setup::steady(3);
        let mut variables = Vec::new();
        if is_secure {
            setup = setup.with_all(secrets.flags("TLS USERS SECRET"));
            setup = setup.with_clients(secrets.config());
            variables.push(("RINGCASK_TLS_CA", secrets.path("certs/ca.pem")));
            variables.push(("RINGCASK_USER", "jobs".to_owned()));
            variables.push(("RINGCASK_PASSWORD", "jobs-word".to_owned()));
        }
        let cluster = setup.start();
        variables.push(("RINGCASK_SERVERS", cluster.addresses().join(",")));
        Self { variables, _cluster: cluster, _secrets: secrets }
    }

    /// Adds an application with the guide's command, and gives the examples its address.
    fn add_application(&mut self) {
        let page = read("docs/guide/client-libraries.md");
        let line = page.lines().find(|line| line.starts_with("kvclient app add")).unwrap();
        let mut kvclient = Command::new(binary("kvclient"));
        kvclient.args(["--timeout", &DEADLINE.as_secs().to_string()]).args(line.split(' ').skip(1));
        kvclient.envs(self.variables.clone());
        if self.variables.iter().any(|(name, _)| *name == "RINGCASK_USER") {
            kvclient.env("RINGCASK_USER", "alice").env("RINGCASK_PASSWORD", "alice-word");
        }
        let address = Address::printed_in(&run(&mut kvclient).succeeded().stdout);
        self.variables.retain(|(name, _)| !["RINGCASK_USER", "RINGCASK_PASSWORD"].contains(name));
        self.variables.push(("REDIS_URL", address.url));
    }

    /// Returns a shell command that runs in the examples' folder, with the client libraries on its
    /// paths.
    fn command(&self, line: &str) -> Command {
        let usual = || top().join("target/clients");
        let clients = env::var_os("CLIENTS_DIR").map_or_else(usual, PathBuf::from);
        let python = clients.join("requirements/bin");
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(top().join("docs/examples"));
        command.env("PATH", format!("{}:{}", python.display(), env::var("PATH").unwrap()));
        command.env("NODE_PATH", clients.join("node/node_modules"));
        command.env("PYTHONDONTWRITEBYTECODE", "1").envs(self.variables.clone());
        command
    }

    fn output(&self, line: &str) -> String {
        run(&mut self.command(line)).succeeded().stdout
    }

    /// Runs the producer and the worker that the first line of a queue's example names. Asserts
    /// that the worker prints `greeting`.
    fn assert_greets(&self, example: &str, greeting: &str) {
        self.assert_greets_under("", example, greeting);
    }

    /// Like `assert_greets`, but runs both commands as arguments of `wrapper`.
    fn assert_greets_under(&self, wrapper: &str, example: &str, greeting: &str) {
        let text = read(&format!("docs/examples/{example}"));
        let (_, commands) = text.lines().next().unwrap().split_once("Worker: ").unwrap();
        let (worker, producer) = commands.split_once("Producer: ").unwrap();
        self.output(&format!("{wrapper} {producer}"));

        let logs = folder();
        let path = logs.path().join("worker");
        let log = File::create(&path).unwrap();
        let mut command = self.command(&format!("{wrapper} {worker}"));
        let mut worker = Group::spawn(command.stdout(log.try_clone().unwrap()).stderr(log));
        eventually(&format!("the worker of {example} runs its job"), || {
            let log = fs::read_to_string(&path).unwrap();
            assert!(worker.ended().is_none(), "{log}");
            log.contains(greeting)
        });
    }
}

#[test]
fn the_guide_shows_each_example_as_it_is() {
    let page = read("docs/guide/client-libraries.md");
    let files = fs::read_dir(top().join("docs/examples")).unwrap().map(|it| it.unwrap().path());
    for path in files.filter(|path| path.is_file()) {
        let block = format!("\n{}```\n", fs::read_to_string(&path).unwrap());
        assert!(page.contains(&block), "{} differs from the page", path.display());
    }
}

#[test]
fn the_example_of_the_line_protocol_stores_and_reads_two_keys() {
    if !has_command("nc") {
        return skip("there is no nc");
    }
    let output = Deployment::start(false).output("./hello.sh");
    let ends: Vec<_> = output.lines().filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(ends, ["txn_success", "Bern", "Switzerland", "2"], "{output}");
}

#[test]
fn the_rust_example_stores_and_reads_a_key() {
    if env::var_os(IS_EXAMPLE).is_some() {
        return hello::run();
    }
    for is_secure in [false, true] {
        let deployment = Deployment::start(is_secure);
        let mut example = Command::new(env::current_exe().unwrap());
        example.args(["--nocapture", "the_rust_example_stores_and_reads_a_key"]);
        example.env(IS_EXAMPLE, "1").envs(deployment.variables.clone());
        let output = run(&mut example).succeeded().stdout;
        assert!(output.contains("Bern\n"), "{output}");
    }
}

#[test]
#[ignore = "heavy: installs clients from their registries"]
fn the_examples_of_redis_clients_count_and_run_their_jobs() {
    if !["python3", "npm", "sidekiq"].into_iter().all(has_command) {
        return skip("the examples need python3, npm and ruby-sidekiq");
    }
    if !install_clients() {
        return;
    }
    for is_secure in [false, true] {
        let mut deployment = Deployment::start(is_secure);
        deployment.add_application();
        assert_eq!(deployment.output("python counter.py"), "visit 1\n");
        assert_eq!(deployment.output("python by_sentinel.py"), "visit 2\n");
        deployment.assert_greets("tasks.py", "Hello, Celery!");
        deployment.assert_greets("jobs.rb", "Hello, Sidekiq!");
        let sidekiq7 = "../../tests/clients/sidekiq7.sh";
        assert!(deployment.output(&format!("{sidekiq7} sidekiq --version")).contains("Sidekiq 7."));
        deployment.assert_greets_under(sidekiq7, "jobs.rb", "Hello, Sidekiq!");
        deployment.assert_greets("jobs.js", "Hello, BullMQ!");
    }
}
