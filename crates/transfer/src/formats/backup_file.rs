//! The file format of a pulled backup. A file is written and read in a single pass, so it may be a
//! pipe.
//!
//! ```text
//! file:   "RINGCASK BACKUP\n"  head  application …  library …  index …  piece …  end      all six are frames
//! ```
//!
//! [`history::frames`] defines the layout of a frame. A *piece* holds a key, or a part of a large
//! key, and the *cut* is the backup's snapshot. A frame's body is a sequence of MessagePack values:
//!
//! | frame | body |
//! |---|---|
//! | head | the format's version; the time of the cut in Unix milliseconds. In version 3 also whether the backup is of one application, the shared databases as bytes, and the number of applications. In version 4 also the settings of the shared databases, as JSON. Last, in any version, the store's id as hexadecimal text; files before 0.1.17 lack it |
//! | application | a [`SavedApplication`] as JSON; the source of each of its libraries; an array for each of its indexes |
//! | library | `library`; the source of one of the shared databases' libraries of functions |
//! | index | `index`; an array for an index of the shared databases: its database, its name, and its [aliases and arguments](SavedIndex::to_words) |
//! | piece | see `redis::piece_body` |
//! | end | empty |
//!
//! A file is written in the lowest format version that can hold its contents: 5 with indexes, 4
//! with settings that version 3 lacks, 3 with applications, 2 with libraries, and otherwise 1.
//!
//! Version 4 stores each index [in the place of a library's source](SavedIndex::to_source). Backups
//! of a store at format level 9 are still written that way.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use applications::SharedDatabaseSettings;
use cluster::{Feature, Level};
use history::frames::{FrameError, Framer, Frames, OVERHEAD_LEN};
use record_names::STORED_DATABASE_COUNT;
use redis::indexes::SavedIndex;
use redis::piece_body::{PieceBody, PieceHead};
use rmp::{Marker, decode, encode};

use super::backup_contents::{Contents, SavedApplication};
use crate::keys::entry::{End, Found, Place};
use crate::keys::piece::{Part, Piece, Row};
use crate::sources::source::Source;

/// The first bytes of every backup file.
const MAGIC: &[u8] = b"RINGCASK BACKUP\n";

const VERSION: u64 = 1;
const VERSION_WITH_LIBRARIES: u64 = 2;
const VERSION_WITH_APPLICATIONS: u64 = 3;
const VERSION_WITH_ALL_SETTINGS: u64 = 4;
const VERSION_WITH_INDEXES: u64 = 5;

/// The tags that begin the body of a library frame and of an index frame. A piece's body begins
/// with the name of its `Part`, which is never one of these.
const LIBRARY: &[u8] = b"library";
const INDEX: &[u8] = b"index";

/// Writes a backup.
pub struct BackupWriter<W> {
    output: W,
    framer: Framer,
    len: u64,
}

impl<W: Write> BackupWriter<W> {
    /// Begins the backup of a store at this format `level`. Writes the head, the applications, and
    /// the `libraries` and indexes of the shared databases.
    pub fn new(
        mut output: W,
        cut_at: End,
        contents: &Contents,
        libraries: &[Vec<u8>],
        level: Level,
    ) -> io::Result<Self> {
        output.write_all(MAGIC)?;
        let mut writer = Self { output, framer: Framer::default(), len: MAGIC.len() as u64 };
        let version = version_for(contents, libraries, level);
        let mut body = Vec::new();
        encode::write_uint(&mut body, version)?;
        encode::write_uint(&mut body, cut_at.0)?;
        if version >= VERSION_WITH_APPLICATIONS {
            encode::write_bool(&mut body, contents.is_partial)?;
            encode::write_bin(&mut body, &contents.plain)?;
            encode::write_uint(&mut body, contents.applications.len() as u64)?;
        }
        if version >= VERSION_WITH_ALL_SETTINGS {
            encode::write_bin(&mut body, &serde_json::to_vec(&contents.shared_settings)?)?;
        }
        // Older readers ignore a string at the end of the head, so adding the id needs no new
        // version.
        if let Some(store) = contents.store {
            encode::write_str(&mut body, &format!("{store:032x}"))?;
        }
        writer.write_frame(&body)?;
        for application in &contents.applications {
            body.clear();
            encode::write_bin(&mut body, &serde_json::to_vec(application)?)?;
            let (sources, indexes) = split_off_indexes(&application.libraries, version);
            for source in sources {
                encode::write_bin(&mut body, source)?;
            }
            for index in &indexes {
                write_index(&mut body, index)?;
            }
            writer.write_frame(&body)?;
        }
        writer.write_plain(libraries, version)?;
        Ok(writer)
    }

    /// Writes a frame for each library and each index of the shared databases.
    fn write_plain(&mut self, libraries: &[Vec<u8>], version: u64) -> io::Result<()> {
        let (sources, indexes) = split_off_indexes(libraries, version);
        for source in sources {
            let mut body = Vec::new();
            encode::write_bin(&mut body, LIBRARY)?;
            encode::write_bin(&mut body, source)?;
            self.write_frame(&body)?;
        }
        for index in &indexes {
            let mut body = Vec::new();
            encode::write_bin(&mut body, INDEX)?;
            write_index(&mut body, index)?;
            self.write_frame(&body)?;
        }
        Ok(())
    }

    /// Ends the backup, and returns its length.
    pub fn finish(mut self) -> io::Result<u64> {
        self.write_frame(&[])?;
        self.output.flush()?;
        Ok(self.len)
    }

    /// Writes a frame around an already encoded body.
    pub(crate) fn write_frame(&mut self, body: &[u8]) -> io::Result<()> {
        self.framer.frame(body, &mut self.output)?;
        self.len += body.len() as u64 + OVERHEAD_LEN;
        Ok(())
    }

    /// Writes a piece. The pieces of one key must be written consecutively.
    pub(crate) fn write(&mut self, piece: Piece) -> io::Result<()> {
        self.write_frame(piece_body(piece).bytes())
    }
}

/// Returns the lowest format version that can hold this backup.
fn version_for(contents: &Contents, libraries: &[Vec<u8>], level: Level) -> u64 {
    let mut sources = contents.applications.iter().flat_map(|it| &it.libraries).chain(libraries);
    let has_indexes = sources.any(|source| SavedIndex::in_source(source).is_some());
    // Write version 5 only at a format level at which the store refuses the programs that cannot
    // read that version (R191).
    if has_indexes && level.allows(Feature::StatedVersions) {
        VERSION_WITH_INDEXES
    } else if has_indexes || contents.has_later_settings() {
        VERSION_WITH_ALL_SETTINGS
    } else if !contents.applications.is_empty() {
        VERSION_WITH_APPLICATIONS
    } else if !libraries.is_empty() {
        VERSION_WITH_LIBRARIES
    } else {
        VERSION
    }
}

/// Splits `libraries` into the entries that a file of this version stores as library sources, and
/// those that it stores as indexes.
fn split_off_indexes(libraries: &[Vec<u8>], version: u64) -> (Vec<&[u8]>, Vec<SavedIndex>) {
    let mut sources = Vec::new();
    let mut indexes = Vec::new();
    for source in libraries {
        match SavedIndex::in_source(source) {
            Some(index) if version >= VERSION_WITH_INDEXES => indexes.push(index),
            _ => sources.push(source.as_slice()),
        }
    }
    (sources, indexes)
}

fn write_index(body: &mut Vec<u8>, index: &SavedIndex) -> io::Result<()> {
    let words = index.to_words();
    let item_count = u32::try_from(2 + words.len()).map_err(io::Error::other)?;
    encode::write_array_len(body, item_count)?;
    encode::write_uint(body, index.database.into())?;
    for word in [&index.name].into_iter().chain(&words) {
        encode::write_bin(body, word)?;
    }
    Ok(())
}

fn take_index(body: &mut &[u8]) -> Option<SavedIndex> {
    let word_count = decode::read_array_len(body).ok()?.checked_sub(2)?;
    let database = decode::read_int(body).ok()?;
    let name = take_bytes(body)?;
    let words: Vec<_> = (0..word_count).map(|_| take_bytes(body)).collect::<Option<_>>()?;
    Some(SavedIndex::from_words(database, name, &words))
}

/// Returns the body of a piece's frame.
pub(crate) fn piece_body(piece: Piece) -> PieceBody {
    let Piece { database, key, end, number, is_last, part, rows } = piece;
    let end_ms = end.map(|end| end.0);
    let mut body = PieceBody::default();
    body.begin(PieceHead { database, key: &key, end_ms, number, is_last }, part);
    for row in rows {
        body.add_row(&row);
    }
    body
}

/// Reads a backup. Each frame is checked before any of its data is returned. For error messages,
/// each key counts as one `Place::Part`.
pub struct BackupReader<R> {
    frames: Frames<R>,
    libraries: Vec<Vec<u8>>,
    /// The time of the backup's snapshot.
    pub cut_at: End,
    /// The owners of the backup's databases.
    pub contents: Contents,
    /// A bit mask of the databases that may have keys.
    mask: u64,
    /// The number of keys read so far in each database.
    pub key_counts: [u64; STORED_DATABASE_COUNT as usize],
    key_count: u64,
}

impl<R: Read> BackupReader<R> {
    /// Reads the head of the backup, and its applications.
    pub fn open(input: R) -> io::Result<Self> {
        let mut reader = Self {
            frames: Frames::open(input, MAGIC).map_err(unreadable)?,
            libraries: Vec::new(),
            cut_at: End(0),
            contents: Contents::default(),
            mask: 0,
            key_counts: [0; _],
            key_count: 0,
        };
        let head = reader.read_frame()?.to_vec();
        let mut head = head.as_slice();
        let numbers = (decode::read_int(&mut head), decode::read_int(&mut head));
        let (Ok(version @ VERSION..=VERSION_WITH_INDEXES), Ok(cut_at_ms)) = numbers else {
            return Err(invalid("it was written by a later version".into()));
        };
        reader.cut_at = End(cut_at_ms);
        if version >= VERSION_WITH_APPLICATIONS {
            reader.contents = reader.read_contents(&mut head, version)?;
        }
        let store = decode::read_str_from_slice(head).ok();
        reader.contents.store = store.and_then(|(text, _)| u128::from_str_radix(text, 16).ok());
        reader.mask = reader.contents.mask();
        Ok(reader)
    }

    /// Reads the applications that the rest of the `head` announces.
    fn read_contents(&mut self, head: &mut &[u8], version: u64) -> io::Result<Contents> {
        let malformed = || invalid("its list of applications is malformed".into());
        let is_partial = decode::read_bool(head).ok().ok_or_else(malformed)?;
        let plain = take_bytes(head).ok_or_else(malformed)?.to_vec();
        let count: u8 = decode::read_int(head).ok().ok_or_else(malformed)?;
        let mut shared_settings = SharedDatabaseSettings::default();
        if version >= VERSION_WITH_ALL_SETTINGS {
            let json = take_bytes(head).ok_or_else(malformed)?;
            shared_settings = serde_json::from_slice(json).ok().ok_or_else(malformed)?;
        }
        let mut applications = Vec::new();
        for _ in 0..count {
            applications.push(parse_application(self.read_frame()?).ok_or_else(malformed)?);
        }
        let contents = Contents { plain, shared_settings, applications, is_partial, store: None };
        if contents.is_valid() { Ok(contents) } else { Err(malformed()) }
    }

    /// Reads and checks a frame, and returns its body.
    fn read_frame(&mut self) -> io::Result<&[u8]> {
        self.frames.next_body().map_err(unreadable)
    }

    /// Checks the next frame as [`Source::next`] does. Returns `false` after the last frame.
    pub fn check_next(&mut self) -> io::Result<bool> {
        Ok(self.read_next(Rows::Checked)? != Found::End)
    }

    fn read_next(&mut self, rows: Rows) -> io::Result<Found> {
        let offset = self.frames.offset();
        let malformed = || invalid(format!("it is malformed after byte {offset}"));
        let body = self.read_frame()?;
        if body.is_empty() {
            return if self.frames.has_trailing_bytes()? {
                Err(malformed())
            } else {
                Ok(Found::End)
            };
        }
        let mut rest = body;
        if let Some(kind @ (LIBRARY | INDEX)) = take_bytes(&mut rest) {
            let source = match kind {
                LIBRARY => take_bytes(&mut rest).map(<[u8]>::to_vec),
                _ => take_index(&mut rest).map(|index| index.to_source()),
            };
            self.libraries.push(source.ok_or_else(malformed)?);
            return Ok(Found::Nothing);
        }
        let piece = parse_piece(body, rows).ok_or_else(malformed)?;
        let count = self.key_counts.get_mut(usize::from(piece.database)).ok_or_else(malformed)?;
        if self.mask >> piece.database & 1 == 0 {
            return Err(malformed());
        }
        *count += u64::from(piece.number == 1);
        self.key_count += u64::from(piece.number == 1);
        Ok(piece.into())
    }
}

impl<R: Read> Source for BackupReader<R> {
    fn next(&mut self) -> io::Result<Found> {
        self.read_next(Rows::Copied)
    }

    fn place(&self) -> Place {
        Place::Part(self.key_count)
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.libraries.clone()
    }

    fn position(&self) -> u64 {
        self.frames.offset()
    }
}

fn parse_application(mut body: &[u8]) -> Option<SavedApplication> {
    let mut application: SavedApplication = serde_json::from_slice(take_bytes(&mut body)?).ok()?;
    while let Some(&first) = body.first() {
        application.libraries.push(match Marker::from_u8(first) {
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => take_bytes(&mut body)?.to_vec(),
            _ => take_index(&mut body)?.to_source(),
        });
    }
    Some(application)
}

/// What the parser does with the rows of a piece.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rows {
    Copied,
    /// The rows are only validated, which allocates no memory.
    Checked,
}

/// Parses the piece in a frame's body. Returns `None` if the body is malformed.
pub(crate) fn parse_piece(mut body: &[u8], rows: Rows) -> Option<Piece> {
    let body = &mut body;
    let name = take_bytes(body)?;
    let mut piece = Piece {
        part: Part::ALL.into_iter().find(|part| part.name().as_bytes() == name)?,
        database: decode::read_int(body).ok()?,
        key: take_bytes(body)?.to_vec(),
        end: Some(End(decode::read_int(body).ok()?)).filter(|end| end.0 > 0),
        number: decode::read_int(body).ok()?,
        is_last: decode::read_bool(body).ok()?,
        rows: Vec::new(),
    };
    while !body.is_empty() {
        let word_count = decode::read_array_len(body).ok()?;
        if rows == Rows::Checked {
            (0..word_count).try_for_each(|_| take_bytes(body).map(drop))?;
            continue;
        }
        // Each word takes at least one byte, so this cap keeps a wrong count from allocating much
        // memory.
        let mut row = Row::with_capacity(body.len().min(word_count as usize));
        for _ in 0..word_count {
            row.push(take_bytes(body)?.to_vec());
        }
        piece.rows.push(row);
    }
    Some(piece)
}

fn take_bytes<'b>(body: &mut &'b [u8]) -> Option<&'b [u8]> {
    let len = decode::read_bin_len(body).ok()?;
    body.split_off(..len as usize)
}

fn unreadable(error: FrameError) -> io::Error {
    invalid(match error {
        FrameError::Io(error) => return error,
        FrameError::WrongMagic => "it is no file of `backup --to`; `import` reads exports".into(),
        FrameError::CutOff { offset } => format!("it is cut off or damaged after byte {offset}"),
        FrameError::Damaged { offset } => format!("it is damaged after byte {offset}"),
    })
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Returns whether `path` is a regular file that begins like a backup of any version.
pub fn is_backup(path: &Path) -> bool {
    let mut start = [0; MAGIC.len()];
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == MAGIC
}

#[cfg(test)]
mod tests {
    use history::frames::BODY_LEN_MAX;

    use super::*;
    use crate::formats::backup_contents::LaterSettings;

    fn pieces() -> Vec<Piece> {
        let piece = |(part, database)| Piece {
            rows: vec![vec![b"\xff\0".into(), Vec::new()]],
            ..Piece::new(database, b"k".into(), Some(End(u64::MAX)), part)
        };
        Part::ALL.into_iter().zip(5..).map(piece).collect()
    }

    fn write(pieces: &[Piece]) -> Vec<u8> {
        write_with(&Contents::default(), pieces)
    }

    fn write_with(contents: &Contents, pieces: &[Piece]) -> Vec<u8> {
        let mut file = Vec::new();
        let mut writer = BackupWriter::new(&mut file, End(7), contents, &[], Level::OWN).unwrap();
        pieces.iter().for_each(|piece| writer.write(piece.clone()).unwrap());
        assert_eq!(writer.finish().unwrap(), file.len() as u64);
        file
    }

    fn read(file: &[u8]) -> io::Result<Vec<Piece>> {
        let mut reader = BackupReader::open(file)?;
        let mut pieces = Vec::new();
        while let Found::Piece(piece) = reader.next()? {
            pieces.push(piece);
        }
        Ok(pieces)
    }

    #[test]
    fn a_file_is_read_as_written_and_any_cut_or_changed_byte_is_noticed() {
        let file = write(&pieces());
        assert_eq!(read(&file).unwrap(), pieces());
        for offset in 0..file.len() {
            assert!(read(&file[..offset]).is_err(), "cut at {offset}");
            let mut changed = file.clone();
            changed[offset] ^= 1 << (offset % 8);
            assert!(read(&changed).is_err(), "changed at {offset}");
        }
        assert!(read(&file.repeat(2)).is_err());
    }

    #[test]
    fn each_key_of_a_file_with_applications_has_exactly_one_owner_r127() {
        let contents = |name: &str, databases: &[u8]| Contents {
            plain: vec![0, 1],
            shared_settings: SharedDatabaseSettings {
                pinned: [1].into(),
                ..SharedDatabaseSettings::default()
            },
            is_partial: false,
            store: Some(7),
            applications: vec![SavedApplication {
                name: name.to_owned(),
                kind: applications::Kind::Queue,
                databases: databases.to_vec(),
                len_max: 9,
                policy: eviction::Policy::Noeviction,
                has_cluster_clients: false,
                durability: applications::Durability::Relaxed,
                event_letters: "KEA".to_owned(),
                digests: vec!["ab".repeat(32)],
                later: LaterSettings { denied: vec!["keys".into()], ..LaterSettings::default() },
                libraries: vec![b"one".into(), b"two".into()],
            }],
        };
        let key_in = |database| [Piece::new(database, b"k".into(), None, Part::List)];
        let proper = contents("shop", &[63, 2]);
        let file = write_with(&proper, &key_in(63));
        assert_eq!(BackupReader::open(&file[..]).unwrap().contents, proper);
        assert_eq!(read(&file).unwrap(), key_in(63));
        for (contents, database) in [
            (proper.clone(), 3),
            (proper, 64),
            (Contents::default(), 16),
            (contents("shop", &[1]), 1),
            (contents("shop", &[64]), 0),
            (contents("shop", &[]), 0),
            (contents("a\nb", &[2]), 2),
        ] {
            let error = read(&write_with(&contents, &key_in(database))).unwrap_err();
            assert!(error.to_string().contains("malformed"), "{contents:?}: {error}");
        }
    }

    #[test]
    fn indexes_have_their_own_encoding_from_level_10_on_and_both_encodings_are_read_r174() {
        let args = vec![b"SCHEMA".into(), b"\xff".into(), b"TAG".into()];
        let index =
            SavedIndex { database: 1, name: b"books".into(), aliases: [b"b".into()].into(), args };
        let libraries = vec![b"#!lua name=lib".to_vec(), index.to_source()];
        let shop = r#"{"name":"shop","kind":"store","databases":[16,17],"len_max":0,"digests":[],
            "policy":"noeviction","has_cluster_clients":false,"event_letters":""}"#;
        let shop = serde_json::from_str(shop).unwrap();
        let applications = vec![SavedApplication { libraries: libraries.clone(), ..shop }];
        let contents = Contents { applications, ..Contents::default() };
        for (level, mark_count) in [(Level(9), 2), (Level(10), 0)] {
            let mut file = Vec::new();
            let writer = BackupWriter::new(&mut file, End(7), &contents, &libraries, level);
            writer.unwrap().finish().unwrap();
            assert_eq!(String::from_utf8_lossy(&file).matches("#!index").count(), mark_count);
            let mut reader = BackupReader::open(&file[..]).unwrap();
            while reader.check_next().unwrap() {}
            assert_eq!((&reader.contents, &reader.libraries), (&contents, &libraries));
        }
    }

    #[test]
    fn a_missing_frame_is_noticed() {
        let file = write(&pieces());
        let [start, end] = [1, 2].map(|count| write(&pieces()[..count]).len() - 8);
        assert!(read(&[&file[..start], &file[end..]].concat()).is_err());
    }

    #[test]
    fn a_length_beyond_the_limit_is_refused_before_its_body_is_read() {
        for (len, said) in [(BODY_LEN_MAX, "it is cut off"), (BODY_LEN_MAX + 1, "it is damaged")] {
            let error = read(&[MAGIC, &len.to_le_bytes()].concat()).unwrap_err();
            assert!(error.to_string().starts_with(said), "{error}");
        }
    }
}
