//! Lists, stores, reads and deletes the files of a remote. A partial file never gets its final name
//! (R166).
//!
//! | what is stored | in object storage | on a remote that can rename |
//! |---|---|---|
//! | whole local files | under their names, because an object appears at once | in `.parts-TOKEN/`, and then moved |
//! | a stream | as `NAME.TOKEN.part`, and then copied by the remote | as `NAME.TOKEN.part`, and then renamed |
//!
//! In object storage, whole files are uploaded without a `.part` name, because that detour would
//! cost nine requests for each increment. No upload depends on a delete, or on the permission to
//! create a bucket. Otherwise a locked bucket would store nothing.

use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::panic::resume_unwind;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::{env, fmt, thread};

use client::Interrupt;
use serde::Deserialize;

use crate::call::Call;

/// The options with which one call transfers 32 files at a time. Most files are small, so round
/// trips dominate.
const PARALLEL: [&str; 2] = ["--transfers=32", "--checkers=32"];

/// The options with which one call transfers its files one by one, in the order of their names.
const ORDERED: [&str; 3] = ["--transfers=1", "--check-first", "--order-by=name"];

/// How many calls rename files at a time. Each call is a process and a login, and OpenSSH starts to
/// refuse logins when ten are unfinished.
const MOVER_COUNT: usize = 4;

/// The option that makes a call read the names of its files from its input.
const NAMED_FILES: &str = "--files-from-raw=-";

/// With at least this many files, one listing takes fewer requests than a lookup for each file.
const LISTING_FILE_COUNT_MIN: usize = 1000;

/// S3 accepts a file in at most `CHUNK_COUNT_MAX` chunks, each of at least `CHUNK_MIB_MIN` MiB.
const CHUNK_COUNT_MAX: u64 = 10_000;
const CHUNK_MIB_MIN: u64 = 5;

/// The name prefix of a folder of unfinished files.
const PARTS_PREFIX: &str = ".parts-";

/// Default settings for `rclone`. The user's environment overrides them.
const DEFAULTS: [(&str, &str); 4] = [
    // Otherwise each call probes the server's shell, and tries for seconds to save the result in a
    // configuration file that may be read-only for a service.
    ("RCLONE_SFTP_SHELL_TYPE", "none"),
    // Otherwise each upload tries to create the bucket, which few access keys permit.
    ("RCLONE_S3_NO_CHECK_BUCKET", "true"),
    // The callers retry by themselves, and report each failure.
    ("RCLONE_RETRIES", "1"),
    ("RCLONE_LOW_LEVEL_RETRIES", "3"),
];

/// Settings of Go's runtime for a call that transfers few bytes. Such calls run each second, and
/// these settings save a third of their CPU time.
const BRIEF_CALL: [(&str, &str); 2] = [("GOGC", "off"), ("GOMAXPROCS", "1")];

/// The order in which files get their final names at a remote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// One by one, in the order of their names.
    ByName,
    /// Many at a time.
    Any,
}

/// A remote folder, accessed through `rclone`.
#[derive(Clone, Debug)]
pub struct Remote {
    /// The folder's name in `rclone`'s syntax. It ends in `/` or `:`, which saves each call a
    /// request to check whether it is a file.
    folder: String,
    interrupt: Interrupt,
    can_rename: Arc<OnceLock<bool>>,
    /// A random number that distinguishes this process's unfinished files from those of others.
    token: u32,
}

/// A file at a remote, or a folder, whose name ends in `/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The name within the remote's folder.
    pub name: String,
    /// The size in bytes.
    pub len: u64,
}

impl Listed {
    /// Returns whether this is the temporary file of an unfinished upload.
    pub(crate) fn is_part(&self) -> bool {
        self.name.ends_with(".part") || self.name.ends_with(".partial")
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.folder.strip_suffix('/').unwrap_or(&self.folder))
    }
}

impl Remote {
    /// Returns the remote with this name. Its calls end when `interrupt` is raised.
    #[must_use]
    pub fn new(folder: &str, interrupt: Interrupt) -> Self {
        let slash = if folder.ends_with(['/', ':']) { "" } else { "/" };
        let folder = format!("{folder}{slash}");
        Self { folder, interrupt, can_rename: Arc::default(), token: fastrand::u32(..) }
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupt.is_raised()
    }

    fn path_of(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    fn command(words: &[&str], paths: &[&dyn AsRef<OsStr>]) -> Command {
        let mut command = Command::new("rclone");
        command.args(words).arg("--").args(paths);
        command.envs(DEFAULTS.into_iter().filter(|(name, _)| env::var_os(name).is_none()));
        // Do not pass the servers' credentials or systemd's socket on to `rclone`.
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"RINGCASK_") || name == "NOTIFY_SOCKET" {
                command.env_remove(name);
            }
        }
        command
    }

    /// Runs a command with these lines as its input, and returns its output.
    fn run(&self, mut command: Command, lines: &[String]) -> io::Result<String> {
        let mut call = Call::start(&mut command, &self.interrupt)?;
        let mut input = call.input.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut output = Vec::new();
        thread::scope(|scope| {
            // Ignore a broken pipe: the exit code explains it.
            scope.spawn(move || drop(input.write_all(lines.join("\n").as_bytes())));
            call.output.read_to_end(&mut output)
        })?;
        call.finish()?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    fn call(&self, words: &[&str], paths: &[&dyn AsRef<OsStr>]) -> io::Result<String> {
        self.run(Self::command(words, paths), &[])
    }

    /// Checks that `rclone` can be run, without contacting any remote.
    pub fn check_program(&self) -> io::Result<()> {
        self.call(&["version"], &[]).map(drop)
    }

    /// Returns whether the remote can rename files. Such a remote may also expose a partly written
    /// file.
    fn can_rename(&self) -> io::Result<bool> {
        #[derive(Deserialize)]
        struct Backend {
            #[serde(rename = "Features")]
            features: Features,
        }
        #[derive(Deserialize)]
        struct Features {
            #[serde(rename = "Move")]
            can_move: bool,
        }
        if let Some(known) = self.can_rename.get() {
            return Ok(*known);
        }
        let text = self.call(&["backend", "features"], &[&self.folder])?;
        let backend: Backend = serde_json::from_str(&text)?;
        Ok(*self.can_rename.get_or_init(|| backend.features.can_move))
    }

    /// Returns the folder's entries in the order of their names.
    pub fn list(&self) -> io::Result<Vec<Listed>> {
        let text = self.call(&["lsf", "--format=sp", "--separator= "], &[&self.folder])?;
        let entry = |(len, name): (&str, &str)| Listed {
            name: name.to_owned(),
            len: len.parse().unwrap_or_default(),
        };
        let mut listed: Vec<_> =
            text.lines().filter_map(|line| line.split_once(' ')).map(entry).collect();
        listed.sort_by(|one, next| one.name.cmp(&next.name));
        Ok(listed)
    }

    /// Lists the folder, and creates it or its bucket if that is missing.
    pub fn list_or_create(&self) -> io::Result<Vec<Listed>> {
        match self.list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.call(&["mkdir", "--s3-no-check-bucket=false"], &[&self.folder])?;
                Ok(Vec::new())
            }
            listed => listed,
        }
    }

    /// Stores all files of a local folder. `names` must be sorted. After an error, any of the files
    /// may have been stored.
    pub(crate) fn store_all(&self, local: &Path, names: &[String], order: Order) -> io::Result<()> {
        let (transfers, mover_count) = match order {
            Order::ByName => (&ORDERED[..], 1),
            Order::Any => (&PARALLEL[..], MOVER_COUNT),
        };
        let copy_to = |folder: &String| {
            let words = [&["copy", "--no-check-dest", "--no-traverse"][..], transfers].concat();
            self.call(&words, &[&local, folder]).map(drop)
        };
        if !self.can_rename()? {
            return copy_to(&self.folder);
        }
        if let [name] = names {
            let part = self.part_of(name);
            self.call(&["copyto", "--no-check-dest"], &[&local.join(name), &part])?;
            return self.call(&["moveto"], &[&part, &self.path_of(name)]).map(drop);
        }
        let parts = self.path_of(&format!("{}{:x}/", self.own_parts_prefix(), fastrand::u32(..)));
        let stored = copy_to(&parts).and_then(|()| self.move_all(&parts, names, mover_count));
        // Anything that cannot be deleted now is deleted later, with the leftovers of killed runs.
        drop(self.call(&["purge"], &[&parts]));
        stored
    }

    /// Moves files out of a folder of unfinished files. Each file takes its own call, because
    /// `rclone move` refuses a source that lies inside its target.
    fn move_all(&self, parts: &str, names: &[String], mover_count: usize) -> io::Result<()> {
        let move_one = |name: &String| {
            self.call(&["moveto"], &[&format!("{parts}{name}"), &self.path_of(name)]).map(drop)
        };
        let share_len = names.len().div_ceil(mover_count).max(1);
        thread::scope(|scope| {
            let movers: Vec<_> = names
                .chunks(share_len)
                .map(|share| scope.spawn(move || share.iter().try_for_each(move_one)))
                .collect();
            movers.into_iter().try_for_each(|it| it.join().unwrap_or_else(|why| resume_unwind(why)))
        })
    }

    fn part_of(&self, name: &str) -> String {
        self.path_of(&format!("{name}.{:08x}.part", self.token))
    }

    fn own_parts_prefix(&self) -> String {
        format!("{PARTS_PREFIX}{:08x}-", self.token)
    }

    /// Returns whether `name` is a folder of unfinished files that another process has created.
    pub(crate) fn is_abandoned_folder(&self, name: &str) -> bool {
        name.starts_with(PARTS_PREFIX) && !name.starts_with(&self.own_parts_prefix())
    }

    /// Starts to upload a stream of at most `len_max` bytes. This needs no local disk space.
    pub fn upload(&self, name: &str, len_max: u64) -> io::Result<Upload<'_>> {
        let can_rename = self.can_rename()?;
        let part = self.part_of(name);
        // Use the standard storage class, because an archived part could not be copied. The copy
        // gets the class that the user has chosen.
        let mut command = Self::command(&["rcat", "--s3-storage-class=STANDARD"], &[&part]);
        // A stream cannot be sent again, so give each chunk all the retries that `rclone` would by
        // default.
        let chunk_mib = len_max.div_ceil(CHUNK_COUNT_MAX << 20).max(CHUNK_MIB_MIN);
        let settings = [
            ("RCLONE_S3_CHUNK_SIZE", format!("{chunk_mib}M")),
            ("RCLONE_LOW_LEVEL_RETRIES", "10".to_owned()),
        ];
        command.envs(settings.into_iter().filter(|(name, _)| env::var_os(name).is_none()));
        let call = Some(Call::start(&mut command, &self.interrupt)?);
        Ok(Upload { remote: self, call, part, target: self.path_of(name), can_rename, len: 0 })
    }

    /// Stores an empty file. WebDAV refuses that if the file exists.
    pub fn touch(&self, name: &str) -> io::Result<()> {
        self.call(&["touch"], &[&self.path_of(name)]).map(drop)
    }

    /// Replaces a small file, not atomically. Its readers must be able to detect a partial file.
    pub(crate) fn store_hint(&self, name: &str, text: String) -> io::Result<()> {
        let words = ["rcat", "--no-check-dest", "--s3-no-head", "--s3-storage-class=STANDARD"];
        let mut command = Self::command(&words, &[&self.path_of(name)]);
        command.envs(BRIEF_CALL);
        self.run(command, &[text]).map(drop)
    }

    /// Returns the text of a small file, or an empty string if the file is missing. This needs no
    /// listing.
    pub(crate) fn read_hint(&self, name: &str) -> io::Result<String> {
        let mut command = Self::command(&["cat", NAMED_FILES, "--no-traverse"], &[&self.folder]);
        command.envs(BRIEF_CALL);
        self.run(command, &[name.to_owned()])
    }

    /// Returns the size of a file, or 0 if it is missing. This needs no listing.
    pub(crate) fn len_of(&self, name: &str) -> io::Result<u64> {
        let words = ["lsf", "--format=s", NAMED_FILES, "--no-traverse"];
        let text = self.run(Self::command(&words, &[&self.folder]), &[name.to_owned()])?;
        Ok(text.trim().parse().unwrap_or_default())
    }

    /// Begins to read a file.
    pub fn download(&self, name: &str) -> io::Result<Download> {
        // Without `--no-traverse`, `rclone` lists the whole folder for each file.
        let mut command = Self::command(&["cat", "--no-traverse"], &[&self.path_of(name)]);
        Call::start(&mut command, &self.interrupt).map(Download)
    }

    /// Copies files into a local folder, several at a time. If one file fails, the others are still
    /// copied.
    pub(crate) fn download_all(&self, names: &[String], local: &Path) -> io::Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        let mut words = [&["copy", "--no-check-dest", NAMED_FILES][..], &PARALLEL].concat();
        if names.len() < LISTING_FILE_COUNT_MIN {
            words.push("--no-traverse");
        }
        self.run(Self::command(&words, &[&self.folder, &local]), names).map(drop)
    }

    /// Deletes files, and folders of unfinished files. The first file is deleted alone, so a remote
    /// that refuses deletes gets one request instead of thousands.
    pub fn delete(&self, names: &[String]) -> io::Result<()> {
        let (folders, files): (Vec<_>, Vec<_>) =
            names.iter().cloned().partition(|name| name.ends_with('/'));
        let (first, others) = files.split_at(files.len().min(1));
        for files in [first, others].into_iter().filter(|files| !files.is_empty()) {
            let mut words = [&["delete", NAMED_FILES][..], &PARALLEL].concat();
            if files.len() < LISTING_FILE_COUNT_MIN {
                words.push("--no-traverse");
            }
            self.run(Self::command(&words, &[&self.folder]), files)?;
        }
        folders.iter().try_for_each(|it| self.call(&["purge"], &[&self.path_of(it)]).map(drop))
    }
}

/// A stream that is being uploaded to a remote. It gets its final name only through
/// [`finish`](Self::finish).
#[derive(Debug)]
pub struct Upload<'r> {
    remote: &'r Remote,
    /// The running `rclone`, or `None` after the upload has failed.
    call: Option<Call>,
    part: String,
    target: String,
    can_rename: bool,
    len: u64,
}

impl Upload<'_> {
    /// Returns the number of bytes written.
    #[must_use]
    pub fn written_len(&self) -> u64 {
        self.len
    }

    /// Gives the file its final name. On a remote that refuses deletes, the `.part` file stays
    /// beside it.
    pub fn finish(mut self) -> io::Result<()> {
        self.call.take().ok_or(io::ErrorKind::BrokenPipe)?.finish()?;
        if !self.can_rename {
            let words = ["copyto", "--no-check-dest"];
            return self.remote.call(&words, &[&self.part, &self.target]).map(drop);
        }
        // Keep the `.part` file if the move fails, because `rclone` first deletes any old file of
        // the final name. Without `--ignore-times`, `rclone` would keep an old file of the same
        // size on WebDAV.
        let part = std::mem::take(&mut self.part);
        self.remote.call(&["moveto", "--ignore-times"], &[&part, &self.target]).map(drop)
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let call = self.call.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        match call.input.as_mut().ok_or(io::ErrorKind::BrokenPipe)?.write(bytes) {
            // `rclone` has exited, so get the real cause from it.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                let cause = call.finish().err();
                self.call = None;
                Err(cause.unwrap_or(error))
            }
            written => written.inspect(|len| self.len += *len as u64),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        self.call = None;
        if !self.part.is_empty() {
            // A `.part` file that cannot be deleted now is deleted by a later run's retention,
            // which reports a refusal.
            drop(self.remote.call(&["deletefile"], &[&self.part]));
        }
    }
}

/// A file that is being read from a remote. A transport failure is reported as an error, and never
/// as the end of the file.
#[derive(Debug)]
pub struct Download(Call);

impl Read for Download {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let len = self.0.output.read(target)?;
        if len == 0 && !target.is_empty() {
            self.0.finish()?;
        }
        Ok(len)
    }
}
