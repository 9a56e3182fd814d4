//! Tests backups of a cluster that is busy with transactions.

use harness::{Setup, folder, kvclient};

use crate::operations::backups_of_transactions::{Bank, addresses, balances};

const BACKUP_COUNT: usize = 6;

#[test]
fn every_backup_of_a_busy_bank_has_the_same_total_and_no_client_gets_an_error_r49() {
    // With two copies of a slot, no server has all accounts, and some records are pending.
    let (cluster, home) = (Setup::steady(3).with_ecs(&["--replicas", "2"]).start(), folder());
    let backups: Vec<_> = (0..BACKUP_COUNT).map(|n| home.path().join(n.to_string())).collect();
    let errors = Bank::serve_while(&addresses(&cluster), |bank| {
        for backup in &backups {
            bank.wait_for_transfers();
            let words = ["backup", "--cluster", backup.to_str().unwrap()];
            kvclient(&cluster.servers[0], &words).succeeded();
        }
    });
    assert_eq!(errors, [""; 0]);
    for backup in &backups {
        let balances = balances(backup);
        assert!(balances.iter().any(|balance| *balance != 0));
        assert_eq!(balances.iter().sum::<i64>(), 0, "{}", backup.display());
    }
}
