//! `deploy`: writes all that the machines of a cluster need into a folder, and connects to nothing.
//!
//! ```text
//!   FOLDER/
//!     deployment.json                  the plan: machines, roles, the one address, and flags
//!     authority.key, ca.pem            the key never leaves this folder
//!     secret, users, *.password        the originals, which only `new` writes
//!     rclone.conf                      the operator's description of remotes, if there is one
//!     operator.env                     the variables for kvclient
//!     haproxy/, prometheus/            their settings
//!     machines/HOST/                   the files for /etc/ringcask, and the script that puts them there
//! ```
//!
//! `new` gives the folder its name when it is complete. `add` stores the plan last, so the same
//! command finishes what a crash has left.
//!
//! **Owns** the flags of these commands, and the folder.
//!
//! **May call** `local/` to quote a word for a shell, and to find the programs that check flags.

mod flags;
mod folder;
mod plan;
mod settings;
mod steps;

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use cluster::Endpoint;
use rcgen::KeyPair;
use terminal::exit_status::{Status, complain};
use transfer::formats::part::Part;

use crate::answer::Answer;
use folder::{Folder, cannot};
use plan::{Machine, Plan};

/// The words after `deploy`.
#[derive(Args, Debug)]
pub(crate) struct DeployArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Write the files of a new cluster, and print the steps that are left.
    New {
        /// The folder to create. It has the keys of the whole cluster, so keep it safe.
        folder: PathBuf,
        /// Three or more machines: an IP address or a host name, and its zone if it shares a rack or a site, as in 10.0.0.5=east.
        #[arg(value_name = "HOST[=ZONE]", required = true, value_delimiter = ',')]
        machines: Vec<Machine>,
        /// Where Redis clients will reach all servers, such as at HAProxy. Every certificate has it, and `app add` prints it.
        #[arg(long, value_name = "HOST:PORT")]
        one_address: Option<Endpoint>,
    },
    /// Write the files of further machines, under the same authority.
    Add {
        /// The folder of `deploy new`.
        folder: PathBuf,
        /// The new machines.
        #[arg(value_name = "HOST[=ZONE]", required = true, value_delimiter = ',')]
        machines: Vec<Machine>,
    },
    /// Write each machine's certificate anew, for a year, and the files that changes of deployment.json and users concern.
    Renew {
        /// The folder of `deploy new`.
        folder: PathBuf,
    },
    /// Print the steps that set up all machines again, as after the loss of one or of all. Changes nothing.
    Steps {
        /// The folder of `deploy new`.
        folder: PathBuf,
    },
}

/// Runs the command, and returns the steps that are left.
pub(crate) fn run(args: &DeployArgs) -> Answer {
    let steps = match &args.verb {
        Verb::New { folder, machines, one_address } => {
            create(folder, machines, one_address.clone())
        }
        Verb::Add { folder, machines } => add(folder, machines),
        Verb::Renew { folder } => renew(folder),
        Verb::Steps { folder } => print_steps(folder),
    };
    steps.map_or_else(|why| Answer::failed(Status::Refused, why), Answer::done)
}

fn create(
    path: &Path,
    machines: &[Machine],
    one_address: Option<Endpoint>,
) -> Result<String, String> {
    let plan = Plan::new(machines, one_address)?;
    let target = path.canonicalize().or_else(|_| std::path::absolute(path));
    let target = target.map_err(cannot("find", path))?;
    if fs::read_dir(&target).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(format!(
            "{} is not empty; `deploy add` and `deploy renew` change a deployment that exists",
            path.display()
        ));
    }
    let (part, ()) =
        Part::create(&target, |part| fs::create_dir(part)).map_err(cannot("create", path))?;
    let folder = Folder::create(&part.path)?;
    write_machines(&folder, &plan, &plan.machines, Folder::provide_key)?;
    folder.write_plan(&plan, &target)?;
    part.finish().map_err(cannot("create", path))?;
    if plan.zone_count() == 2 {
        complain(
            &"note: with two zones, the loss of one can stop writes; three zones outlive any one",
        );
    }
    let warning = "It has the keys of the whole cluster: keep it safe, and save a copy elsewhere.";
    Ok(format!("Wrote {}. {warning}\n\n{}", path.display(), steps::for_all(path, &plan)))
}

fn add(path: &Path, machines: &[Machine]) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let mut plan = folder.read_plan()?;
    plan.machines.extend_from_slice(machines);
    let plan = plan.checked()?;
    write_machines(&folder, &plan, machines, Folder::provide_key)?;
    folder.write_plan(&plan, &path.canonicalize().map_err(cannot("find", path))?)?;
    Ok(steps::after_add(path, machines))
}

fn renew(path: &Path) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let plan = folder.read_plan()?;
    write_machines(&folder, &plan, &plan.machines, Folder::read_key)?;
    folder.write_plan(&plan, &path.canonicalize().map_err(cannot("find", path))?)?;
    Ok(steps::after_renew(path, &plan))
}

fn print_steps(path: &Path) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let plan = folder.read_plan()?;
    if !folder.has_operator_file(&plan, &path.canonicalize().map_err(cannot("find", path))?) {
        return Err("operator.env is not up to date; run `deploy renew` first".to_owned());
    }
    for machine in &plan.machines {
        if !folder.has(machine, &folder.files_for(&plan, machine)?) {
            return Err(format!(
                "the files of {} are not up to date; run `deploy renew` first",
                machine.host
            ));
        }
    }
    Ok(steps::for_all(path, &plan))
}

/// Writes the folders of `machines`, each with a new certificate for the key that `key_of` returns.
fn write_machines(
    folder: &Folder,
    plan: &Plan,
    machines: &[Machine],
    key_of: fn(&Folder, &Machine) -> Result<KeyPair, String>,
) -> Result<(), String> {
    folder.check_users()?;
    // The other machines have the cluster's secret, so they are checked too.
    for machine in &plan.machines {
        folder.files_for(plan, machine)?;
    }
    // Get all keys first, so that a missing one changes nothing.
    let keys = machines.iter().map(|machine| key_of(folder, machine));
    let keys = keys.collect::<Result<Vec<KeyPair>, String>>()?;
    for (machine, key) in machines.iter().zip(&keys) {
        let mut files = folder.files_for(plan, machine)?;
        files.push(("server.pem", folder.certify(plan, machine, key)?));
        folder.update(machine, &files)?;
    }
    Ok(())
}
