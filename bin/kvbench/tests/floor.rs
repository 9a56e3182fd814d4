//! Tests of `kvbench floor`, the model of a server that only replicates and syncs.

#![cfg(test)]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// A running model, which is killed when the test ends.
struct Model {
    process: Child,
    address: String,
}

impl Model {
    fn start(file: &Path, flags: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvbench"));
        command.arg("floor").arg(file).args(flags).stdout(Stdio::piped());
        let mut model = Self { process: command.spawn().unwrap(), address: String::new() };
        let mut line = String::new();
        BufReader::new(model.process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        model.address = line.trim_end().strip_prefix("listening ").unwrap().to_owned();
        model
    }
}

impl Drop for Model {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
fn the_model_answers_a_complete_command_only_when_all_three_files_hold_it() {
    const COMMAND: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
    let folder = tempfile::tempdir().unwrap();
    let files = ["a", "b", "c"].map(|name| folder.path().join(name));
    let replicas = [1, 2].map(|index| Model::start(&files[index], &["--replica"]));
    let addresses = format!("{},{}", replicas[0].address, replicas[1].address);
    let primary = Model::start(&files[0], &["--replicas", &addresses]);
    let mut client = TcpStream::connect(&primary.address).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(60))).unwrap();

    let (head, tail) = COMMAND.split_at(9);
    for (index, bytes) in [&[COMMAND, head].concat(), tail].into_iter().enumerate() {
        client.write_all(bytes).unwrap();
        let mut reply = [0; 5];
        client.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"+OK\r\n");
        for file in &files {
            let stored = std::fs::read(file).unwrap();
            assert_eq!(
                stored.windows(COMMAND.len()).filter(|it| *it == COMMAND).count(),
                index + 1
            );
        }
    }
}
