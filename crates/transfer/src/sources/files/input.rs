//! Reads a file or a pipe as UTF-8 text. It converts other encodings, and unpacks gzip.
//!
//! A byte-order mark determines the encoding. Without one, a zero byte next to the first letter
//! indicates UTF-16. The user must name any other encoding. Bytes that are invalid in the encoding
//! are never replaced: reading stops there, and the error names the line. UTF-8 is passed through
//! unchecked.
//!
//! The buffer holds what has been read and not consumed, so a reader can look ahead.

use std::fs::File;
use std::io::{self, BufRead, Read, Seek as _};

use client::Interrupt;
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;
use protocol::Limits;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use terminal::lines::LINE_LEN_MAX;

/// The magic bytes of a gzip file.
const GZIP: &[u8] = b"\x1f\x8b";

/// How many bytes are read at once.
const READ_LEN: usize = 1024 * 1024;

/// How long the input must be idle before the importer stops to read the answers to all its
/// outstanding requests. This is longer than the pauses of a program that writes continuously, so
/// the requests for its lines stay pipelined.
const PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// How long to wait for input before checking for Ctrl-C again.
const WATCH: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };

/// A file or a pipe.
pub(crate) struct Input {
    file: File,
    /// The decompressor, if the file is compressed.
    unpacker: Option<Box<dyn Read>>,
    /// The maximum length of a line or row.
    pub(crate) line_len_max: usize,
    interrupt: Interrupt,
    /// The decoded text. The bytes before `at` have been consumed.
    buffer: Vec<u8>,
    at: usize,
    decoder: Option<Decoder>,
    /// How many lines the decoder has written.
    decoded_line_count: u64,
    /// Where and why decoding failed. The error is returned only when more text is needed.
    failure: Option<String>,
    has_ended: bool,
    taken_len: u64,
}

impl Input {
    /// Begins to read an open file. Also returns its length, if that is known.
    pub(crate) fn of(
        file: File,
        interrupt: Interrupt,
        limits: Limits,
    ) -> io::Result<(Self, Option<u64>)> {
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let input = Self::begin(file, interrupt, limits.line_len_max().max(LINE_LEN_MAX))?;
        Ok((input, metadata.is_file().then_some(metadata.len())))
    }

    /// Restarts reading at the beginning. It reads the same file, even if another file has taken
    /// its name since.
    pub(crate) fn rewound(mut self) -> io::Result<Self> {
        self.file.rewind()?;
        Self::begin(self.file, self.interrupt, self.line_len_max)
    }

    fn begin(file: File, interrupt: Interrupt, line_len_max: usize) -> io::Result<Self> {
        let mut input = Self {
            file,
            unpacker: None,
            line_len_max,
            interrupt,
            buffer: Vec::new(),
            at: 0,
            decoder: None,
            decoded_line_count: 0,
            failure: None,
            has_ended: false,
            taken_len: 0,
        };
        while input.text().len() < GZIP.len() && input.more()? {}
        if input.text().starts_with(GZIP) {
            let begin = io::Cursor::new(std::mem::take(&mut input.buffer));
            input.unpacker =
                Some(Box::new(MultiGzDecoder::new(begin.chain(input.file.try_clone()?))));
            input.more()?;
        }
        Ok(input)
    }

    /// Chooses the text's encoding. No text may have been consumed yet. A byte-order mark takes
    /// precedence over `named`, and `named` over a guess from the first letter.
    pub(crate) fn decode(&mut self, named: Option<&'static Encoding>) -> io::Result<()> {
        while self.text().len() < 3 && self.more()? {}
        let marked = Encoding::for_bom(self.text());
        let mark_len = marked.map_or(0, |(_, len)| len);
        let seen = match self.text() {
            [0, 1..=0x7f, ..] => Some(UTF_16BE),
            [1..=0x7f, 0, ..] => Some(UTF_16LE),
            _ => None,
        };
        let encoding = marked.map(|(encoding, _)| encoding).or(named).or(seen).unwrap_or(UTF_8);
        self.consume(mark_len);
        if encoding != UTF_8 {
            self.decoder = Some(encoding.new_decoder_without_bom_handling());
            let bytes = self.text().to_vec();
            self.buffer.clear();
            self.at = 0;
            if !bytes.is_empty() {
                self.add(&bytes);
            }
        }
        Ok(())
    }

    /// Returns the text that has been read and not consumed.
    pub(crate) fn text(&self) -> &[u8] {
        self.buffer.get(self.at..).unwrap_or_default()
    }

    /// Reads more text. Returns `false` at the end.
    pub(crate) fn more(&mut self) -> io::Result<bool> {
        self.buffer.drain(..self.at);
        self.at = 0;
        let len_before = self.buffer.len();
        while self.buffer.len() == len_before {
            if let Some(failure) = &self.failure {
                return Err(io::Error::new(io::ErrorKind::InvalidData, failure.clone()));
            }
            if self.has_ended {
                return Ok(false);
            }
            self.wait()?;
            let mut bytes = vec![0; READ_LEN];
            let read = match &mut self.unpacker {
                Some(unpacker) => unpacker.read(&mut bytes).map_err(|error| {
                    io::Error::new(
                        error.kind(),
                        format!("the gzip data is cut off or damaged: {error}"),
                    )
                }),
                None => self.file.read(&mut bytes),
            };
            let len = match read {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                len => len?,
            };
            bytes.truncate(len);
            self.taken_len = self.file.stream_position().unwrap_or(self.taken_len + len as u64);
            self.add(&bytes);
            self.has_ended = len == 0;
        }
        Ok(true)
    }

    /// Decodes bytes of the file, and appends them to the text. An empty slice means the end of the
    /// file.
    fn add(&mut self, mut bytes: &[u8]) {
        let Some(decoder) = &mut self.decoder else {
            self.buffer.extend_from_slice(bytes);
            return;
        };
        let is_last = bytes.is_empty();
        let start = self.buffer.len();
        loop {
            let at = self.buffer.len();
            let needed_len =
                decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(READ_LEN);
            self.buffer.resize(at.saturating_add(needed_len), 0);
            let free = self.buffer.get_mut(at..).unwrap_or_default();
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, free, is_last);
            self.buffer.truncate(at.saturating_add(written));
            bytes = bytes.get(read..).unwrap_or_default();
            match result {
                DecoderResult::InputEmpty => break,
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => {
                    let name = decoder.encoding().name();
                    let text = self.buffer.get(start..).unwrap_or_default();
                    let line =
                        self.decoded_line_count.saturating_add(count_lines(text)).saturating_add(1);
                    self.failure = Some(format!("line {line} has bytes that are not {name}"));
                    return;
                }
            }
        }
        let text = self.buffer.get(start..).unwrap_or_default();
        self.decoded_line_count = self.decoded_line_count.saturating_add(count_lines(text));
    }

    /// Waits until the file can be read. Fails if Ctrl-C was pressed.
    fn wait(&self) -> io::Result<()> {
        loop {
            if self.interrupt.is_raised() {
                return Err(io::Error::other("interrupted"));
            }
            let mut ready = [PollFd::new(&self.file, PollFlags::IN)];
            // If polling fails, just read. Do not wait with gzip either: the decompressor may have
            // bytes even if the file has none.
            if self.unpacker.is_some()
                || !poll(&mut ready, Some(&WATCH)).is_ok_and(|count| count == 0)
            {
                return Ok(());
            }
        }
    }

    /// Returns whether the input is idle, and no complete line is buffered.
    pub(crate) fn is_quiet(&self) -> bool {
        let has_line = self.text().iter().any(|byte| matches!(byte, b'\n' | b'\r'));
        let mut ready = [PollFd::new(&self.file, PollFlags::IN)];
        !has_line && poll(&mut ready, Some(&PAUSE)).is_ok_and(|count| count == 0)
    }

    /// Returns how many bytes of the file have been read.
    pub(crate) fn taken_len(&self) -> u64 {
        self.taken_len
    }
}

impl Read for Input {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let len = self.fill_buf()?.read(target)?;
        self.consume(len);
        Ok(len)
    }
}

impl BufRead for Input {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.text().is_empty() {
            self.more()?;
        }
        Ok(self.text())
    }

    fn consume(&mut self, len: usize) {
        self.at = self.at.saturating_add(len).min(self.buffer.len());
    }
}

fn count_lines(text: &[u8]) -> u64 {
    u64::try_from(text.iter().filter(|&&byte| byte == b'\n').count()).unwrap_or(u64::MAX)
}
