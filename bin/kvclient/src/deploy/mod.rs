//! `deploy`: generates all the files that the machines of a cluster need, in one folder. It
//! connects to no machine.
//!
//! ```text
//!   FOLDER/
//!     deployment.json                  the plan: machines, roles, the load balancer's address, and flags
//!     authority.key, ca.pem            the key never leaves this folder
//!     secret, users, *.password        the originals, which only `new` writes
//!     rclone.conf, backup.key          the description of the remote, and the history's secret key
//!     operator.env                     the variables for kvclient
//!     haproxy/, prometheus/            their settings
//!     standby/                         operator.env and haproxy/ of the standby site
//!     machines/HOST/                   the files for /etc/ringcask, and the script that puts them there
//! ```
//!
//! `deploy new` gives the folder its final name only when the folder is complete. The other
//! commands write the plan last, so after a crash the same command can be repeated to finish the
//! work.
//!
//! **Owns** the flags of these commands, and the folder.
//!
//! **May call** `local/` to quote a word for a shell, and to find the programs that check flags;
//! `standby/` to check a delay.

mod flags;
mod folder;
mod history;
mod plan;
mod settings;
mod steps;

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use cluster::Endpoint;
use rcgen::KeyPair;
use terminal::answer::Answer;
use terminal::exit_status::{Status, complain};
use transfer::formats::part::Part;

use folder::{Folder, cannot};
use history::RemoteName;
use plan::{Host, Machine, Plan};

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
        #[command(flatten)]
        remote: RemoteArgs,
    },
    /// Write the files of a standby site, which follows the history at the remote until you promote it.
    Standby {
        /// The folder of `deploy new`.
        folder: PathBuf,
        /// Three or more machines of the other site. The last one follows, so it needs space for all data.
        #[arg(value_name = "HOST[=ZONE]", required = true, value_delimiter = ',')]
        machines: Vec<Machine>,
        /// Where Redis clients will reach all servers of that site.
        #[arg(long, value_name = "HOST:PORT")]
        one_address: Option<Endpoint>,
        /// Apply changes this much later, such as 1h, so that a mistake has not reached the site yet.
        #[arg(long, value_name = "TIME")]
        delay: Option<String>,
    },
    /// Note that the standby site has been promoted, and print the steps that make the old site its standby.
    Promoted {
        /// The folder of `deploy new`.
        folder: PathBuf,
        /// A machine of the site that serves now.
        host: Host,
    },
    /// Write the files of further machines, under the same certificate authority (CA).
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
        #[command(flatten)]
        remote: RemoteArgs,
    },
    /// Print the steps that set up the site that serves again, or one machine of either site. Changes nothing.
    Steps {
        /// The folder of `deploy new`.
        folder: PathBuf,
        /// The one machine, as after the loss of its disk.
        host: Option<Host>,
    },
}

/// Where the recorder sends the history.
#[derive(Args, Debug)]
struct RemoteArgs {
    /// Send the history to this folder in object storage, such as s3:bucket/history. It is encrypted for backup.key in the folder, which is made if it is missing.
    #[arg(long, value_name = "REMOTE")]
    remote: Option<RemoteName>,
    /// The file of `rclone config` that describes the remote. The recorder's machine gets a copy [default: rclone.conf in the folder].
    #[arg(long, value_name = "FILE", requires = "remote")]
    rclone_config: Option<PathBuf>,
}

/// Runs the command, and returns the steps that the operator still has to take.
pub(crate) fn run(args: &DeployArgs) -> Answer {
    let steps = match &args.verb {
        Verb::New { folder, machines, one_address, remote } => {
            create(folder, machines, one_address.clone(), remote)
        }
        Verb::Standby { folder, machines, one_address, delay } => {
            Plan::new(machines, one_address.clone())
                .and_then(|site| set_standby(folder, site, delay.clone()))
        }
        Verb::Promoted { folder, host } => note_promotion(folder, host),
        Verb::Add { folder, machines } => add(folder, machines),
        Verb::Renew { folder, remote } => renew(folder, remote),
        Verb::Steps { folder, host } => print_steps(folder, host.as_ref()),
    };
    steps.map_or_else(|why| Answer::failed(Status::Refused, why), Answer::done)
}

fn create(
    path: &Path,
    machines: &[Machine],
    one_address: Option<Endpoint>,
    remote: &RemoteArgs,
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
    let plan = with_remote(&folder, plan, remote)?;
    write_machines(&folder, &plan, |_| true, Folder::provide_key)?;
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

/// Adds the remote that the operator has named to the plan, and stores the files that the remote
/// needs.
fn with_remote(folder: &Folder, plan: Plan, args: &RemoteArgs) -> Result<Plan, String> {
    let Some(remote) = &args.remote else { return Ok(plan) };
    let (history, originals) =
        folder.provide_history(&plan, remote, args.rclone_config.as_deref())?;
    let plan = Plan { history: Some(history), ..plan }.checked()?;
    folder.write_originals(&originals)?;
    Ok(plan)
}

fn set_standby(path: &Path, site: Plan, delay: Option<String>) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let plan = folder.read_plan()?.with_standby(site, delay)?;
    write_machines(&folder, &plan, |host| !plan.has(host), Folder::provide_key)?;
    folder.write_plan(&plan, &full_path(path)?)?;
    Ok(plan.standby_site()?.map(|site| steps::for_standby(path, &site)).unwrap_or_default())
}

fn note_promotion(path: &Path, host: &Host) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let plan = folder.read_plan()?.promoted_at(host)?;
    write_machines(&folder, &plan, |_| true, Folder::read_key)?;
    folder.write_plan(&plan, &full_path(path)?)?;
    Ok(plan
        .standby_site()?
        .map(|old| steps::after_promotion(path, &plan, &old))
        .unwrap_or_default())
}

fn add(path: &Path, machines: &[Machine]) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let mut plan = folder.read_plan()?;
    plan.machines.extend_from_slice(machines);
    let plan = plan.checked()?;
    let is_new = |host: &Host| machines.iter().any(|machine| machine.host == *host);
    write_machines(&folder, &plan, is_new, Folder::provide_key)?;
    folder.write_plan(&plan, &full_path(path)?)?;
    Ok(steps::after_add(path, machines))
}

fn renew(path: &Path, remote: &RemoteArgs) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let plan = with_remote(&folder, folder.read_plan()?, remote)?;
    write_machines(&folder, &plan, |_| true, Folder::read_key)?;
    folder.write_plan(&plan, &full_path(path)?)?;
    Ok(steps::after_renew(path, &plan, plan.standby_site()?.as_ref()))
}

fn print_steps(path: &Path, host: Option<&Host>) -> Result<String, String> {
    let folder = Folder::open(path)?;
    let plan = folder.read_plan()?;
    if !folder.has_operator_file(&plan, &full_path(path)?) {
        return Err("operator.env is not up to date; run `deploy renew` first".to_owned());
    }
    let sites = plan.sites()?;
    for (site, machine) in machines_of(&sites) {
        if !folder.has(machine, &folder.files_for(site, machine)?) {
            return Err(format!(
                "the files of {} are not up to date; run `deploy renew` first",
                machine.host
            ));
        }
    }
    let Some(host) = host else { return Ok(steps::for_all(path, &plan)) };
    let site = sites.iter().find(|site| site.has(host));
    let site = site.ok_or_else(|| format!("{host} is no machine of the deployment"))?;
    Ok(steps::for_one(path, site, host))
}

fn full_path(path: &Path) -> Result<PathBuf, String> {
    path.canonicalize().map_err(cannot("find", path))
}

/// Returns each machine with the plan of its site.
fn machines_of(sites: &[Plan]) -> impl Iterator<Item = (&Plan, &Machine)> {
    sites.iter().flat_map(|site| site.machines.iter().map(move |machine| (site, machine)))
}

/// Writes the folders of the chosen machines of both sites, each with a new certificate for the key
/// that `key_of` returns.
fn write_machines(
    folder: &Folder,
    plan: &Plan,
    is_chosen: impl Fn(&Host) -> bool,
    key_of: fn(&Folder, &Machine) -> Result<KeyPair, String>,
) -> Result<(), String> {
    folder.check_users()?;
    let sites = plan.sites()?;
    // Also check the machines that are not chosen: `files_for` fails if a machine's copy of the
    // cluster's secret differs from the original.
    for (site, machine) in machines_of(&sites) {
        folder.files_for(site, machine)?;
    }
    // Get all keys first, so that nothing is changed if one is missing.
    let chosen: Vec<_> = machines_of(&sites).filter(|(_, it)| is_chosen(&it.host)).collect();
    let keys = chosen.iter().map(|(_, machine)| key_of(folder, machine));
    let keys = keys.collect::<Result<Vec<KeyPair>, String>>()?;
    for ((site, machine), key) in chosen.into_iter().zip(&keys) {
        let mut files = folder.files_for(site, machine)?;
        files.push(("server.pem", folder.certify(site, machine, key)?));
        folder.update(machine, &files)?;
    }
    Ok(())
}
