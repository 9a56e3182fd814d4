//! Ships a fake history as a recorder would. A real recorder would refuse a folder with meaningless
//! contents.

use std::path::Path;
use std::time::Duration;

use harness::eventually;
use remote::{Destination, Shipping, Source};
use transfer::histories::disk_folder::DiskFolder;

/// Ships the history in `folder` until `has_arrived` holds, and then stops cleanly.
pub(in crate::operations) fn ship(
    folder: &Path,
    remote: &str,
    public_key: &str,
    keep: Duration,
    has_arrived: impl Fn() -> bool,
) {
    let source = Source { path: folder.to_owned(), folder: Box::new(DiskFolder::at(folder)) };
    let recipient = public_key.trim().parse().unwrap();
    let destination = Destination { remote: remote.to_owned(), recipient, keep, store: None };
    let shipping = Shipping::start(source, destination, |report| println!("{report:?}")).unwrap();
    eventually("the remote has the files", has_arrived);
    assert_eq!(shipping.stop(), 0);
}
