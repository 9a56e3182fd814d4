//! An index's definition: which keys it covers, and its fields. It is parsed from the arguments of
//! `FT.CREATE` that follow the index's name.
//!
//! `FT.ALTER` appends its own arguments, starting with `SCHEMA ADD`. These two words are kept,
//! because a new field such as `weight` would otherwise be taken for an option of the previous
//! field.

use foldhash::HashSet;
use rust_stemmers::{Algorithm, Stemmer};

use crate::arguments::Arguments;
use crate::budget::Budget;
use crate::document::Path;
use crate::error::{Error, Result, shown};
use crate::limits::{DIMENSION_MAX, FIELD_COUNT_MAX, PREFIX_COUNT_MAX, WEIGHT_MAX};
pub use crate::vector::NumberType;
use crate::words::{self, lowercase};

/// Redis's default stop words, which apply unless `STOPWORDS` names others.
const STOP_WORDS: &str = "a an and are as at be but by for if in into is it no not of on or such \
                          that the their then there these they this to was will with";

/// The most words that `STOPWORDS` may name, as in Redis.
const STOP_WORD_COUNT_MAX: usize = 1024;

/// The most arguments of a vector field: a name and a value for each parameter, with some to spare.
const VECTOR_ARG_COUNT_MAX: usize = 32;

const LANGUAGES: [(&str, Algorithm); 17] = [
    ("arabic", Algorithm::Arabic),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::Dutch),
    ("english", Algorithm::English),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hungarian", Algorithm::Hungarian),
    ("italian", Algorithm::Italian),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("turkish", Algorithm::Turkish),
];

/// The parameters of approximate searches. An exact search needs none of them.
const TUNING: [&str; 6] =
    ["M", "EF_CONSTRUCTION", "EF_RUNTIME", "EPSILON", "INITIAL_CAP", "BLOCK_SIZE"];

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// Hashes.
    Hash,
    /// JSON documents.
    Json,
}

/// What an index covers, and its fields.
#[derive(Debug)]
pub struct Schema {
    /// The type of the covered keys.
    pub key_type: KeyType,
    /// Each covered key begins with one of these prefixes. There is at least one, which may be
    /// empty.
    pub prefixes: Vec<Vec<u8>>,
    /// The factor by which all scores are multiplied.
    pub score: f64,
    /// The language for stemming, in lower case.
    pub language: &'static str,
    /// The words of `STOPWORDS`, if that was given.
    pub own_stop_words: Option<Vec<Vec<u8>>>,
    /// The index's fields. A query refers to them by their positions here.
    pub fields: Vec<Field>,
    /// How often `FT.ALTER` has added fields.
    pub revision: u64,
    algorithm: Algorithm,
    stop_words: HashSet<Vec<u8>>,
}

/// A field of an index.
#[derive(Debug)]
pub struct Field {
    /// The field of a hash or the path into a JSON document, as it was given.
    pub identifier: Vec<u8>,
    /// The field's name in queries.
    pub name: Vec<u8>,
    /// The field's type.
    pub kind: Kind,
    /// `SORTABLE`: the index keeps a whole text, so that `SORTBY` reads no documents.
    pub is_sortable: bool,
    /// `UNF`: a hash's text or tag is sorted case-sensitively.
    pub is_sorted_by_case: bool,
    /// Whether queries find the field's values. It is `false` with `NOINDEX`.
    pub is_searchable: bool,
    /// `WITHSUFFIXTRIE`, which only `FT.INFO` shows. Suffixes are found without it.
    pub has_suffix_option: bool,
    /// `INDEXEMPTY`: queries find an empty text or tag.
    pub indexes_empty: bool,
    /// `INDEXMISSING`: `ismissing()` finds the documents without the field.
    pub indexes_missing: bool,
    pub(crate) path: Path,
}

/// The type of a field.
#[derive(Debug)]
pub enum Kind {
    /// Whole values.
    Tag {
        /// The byte at which a value is split into tags.
        separator: Option<u8>,
        /// Whether the case of letters matters.
        is_case_sensitive: bool,
    },
    /// Numbers.
    Numeric,
    /// Words.
    Text {
        /// How much a word counts for the score.
        weight: f64,
        /// Whether a word also finds others with its stem.
        is_stemmed: bool,
    },
    /// Points on the earth.
    Geo,
    /// Vectors.
    Vector(VectorKind),
}

/// The parameters of a vector field.
#[derive(Debug)]
pub struct VectorKind {
    /// The type of the vectors' numbers.
    pub number_type: NumberType,
    /// The count of numbers in each vector.
    pub dimension: usize,
    /// How distances are measured.
    pub metric: Metric,
    /// `FLAT` or `HNSW`. Both are searched exactly.
    pub algorithm: String,
    /// The other parameters, which only `FT.INFO` shows.
    pub tuning: Vec<(String, f64)>,
}

/// How the distance between two vectors is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// One minus the inner product.
    InnerProduct,
    /// One minus the cosine of the angle.
    Cosine,
}

impl Metric {
    /// Returns the metric's name in `FT.CREATE`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::L2 => "L2",
            Self::InnerProduct => "IP",
            Self::Cosine => "COSINE",
        }
    }
}

impl Kind {
    /// Returns the type's name in `FT.CREATE`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Text { .. } => "TEXT",
            Self::Geo => "GEO",
            Self::Vector(_) => "VECTOR",
        }
    }
}

impl Schema {
    /// Parses the arguments of `FT.CREATE` that follow the index's name.
    ///
    /// # Errors
    /// An argument is wrong, or not supported.
    pub fn parse(args: &[&[u8]]) -> Result<Self> {
        let mut args = Arguments(args);
        let mut schema = Self {
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            score: 1.0,
            language: "english",
            own_stop_words: None,
            fields: Vec::new(),
            revision: 0,
            algorithm: Algorithm::English,
            stop_words: STOP_WORDS.split_whitespace().map(Vec::from).collect(),
        };
        while !args.take("SCHEMA") {
            let option = args.keyword().ok_or(Error::Argument("SCHEMA is missing".into()))?;
            schema.set_option(&option, &mut args)?;
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Vec::new());
        }
        let cost = &mut json::Cost::default();
        let budget = &mut Budget::for_parsing(cost);
        while schema.fields.is_empty() || !args.is_empty() {
            let mut rest = Arguments(args.0);
            if rest.take("SCHEMA") && rest.take("ADD") {
                args = rest;
                schema.revision += 1;
            }
            let field = Field::parse(&mut args, schema.key_type, budget)?;
            if schema.find(&field.name).is_some() {
                let name = shown(&field.name);
                return Err(Error::Argument(format!("Duplicate field in schema - {name}")));
            }
            if schema.fields.len() == FIELD_COUNT_MAX {
                return Err(Error::Argument(format!(
                    "SCHEMA has at most {FIELD_COUNT_MAX} fields"
                )));
            }
            schema.fields.push(field);
        }
        Ok(schema)
    }

    fn set_option(&mut self, option: &str, args: &mut Arguments<'_>) -> Result<()> {
        match option {
            "ON" => {
                self.key_type = match &*args.choice(option)? {
                    "HASH" => KeyType::Hash,
                    "JSON" => KeyType::Json,
                    other => return Err(Error::Unsupported(format!("ON {other}"))),
                };
            }
            "PREFIX" => {
                let prefixes = args.list(option, PREFIX_COUNT_MAX)?;
                self.prefixes = prefixes.iter().map(|prefix| prefix.to_vec()).collect();
            }
            "SCORE" => self.score = args.number(option, 0.0..=1.0)?,
            "LANGUAGE" => {
                let given = args.choice(option)?;
                let known = LANGUAGES.iter().find(|(name, _)| name.eq_ignore_ascii_case(&given));
                (self.language, self.algorithm) =
                    *known.ok_or_else(|| Error::Unsupported(format!("LANGUAGE {given}")))?;
            }
            "STOPWORDS" => {
                let words = args.list(option, STOP_WORD_COUNT_MAX)?;
                let words: Vec<_> = words.iter().map(|word| lowercase(word)).collect();
                self.stop_words = words.iter().cloned().collect();
                self.own_stop_words = Some(words);
            }
            _ => return Err(Error::Unsupported(format!("the option {option}"))),
        }
        Ok(())
    }

    /// Names an option of the schema that needs format level 10, because servers of 0.1.16 cannot
    /// read the stored definition (R48).
    #[must_use]
    pub fn novelty(&self) -> Option<&'static str> {
        if self.revision > 0 {
            return Some("FT.ALTER");
        }
        self.fields.iter().find_map(|field| match &field.kind {
            _ if field.indexes_empty => Some("INDEXEMPTY"),
            _ if field.indexes_missing => Some("INDEXMISSING"),
            Kind::Geo => Some("GEO"),
            Kind::Vector(it) if it.number_type != NumberType::Float32 => {
                Some(it.number_type.name())
            }
            _ => None,
        })
    }

    /// Returns the positions of the text fields without `NOINDEX`.
    pub(crate) fn searchable_texts(&self) -> impl Iterator<Item = usize> {
        let is_text = |it: &Field| it.is_searchable && matches!(it.kind, Kind::Text { .. });
        self.fields.iter().enumerate().filter(move |(_, field)| is_text(field)).map(|it| it.0)
    }

    /// Returns whether a key has one of the prefixes.
    #[must_use]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns the field that queries call `name`, with its position.
    #[must_use]
    pub fn find(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name == name)
    }

    /// Returns the fields of a hash that the index needs.
    #[must_use]
    pub fn identifiers(&self) -> Vec<&[u8]> {
        let mut identifiers: Vec<_> = self.fields.iter().map(|it| &*it.identifier).collect();
        identifiers.sort_unstable();
        identifiers.dedup();
        identifiers
    }

    pub(crate) fn is_stop_word(&self, word: &[u8]) -> bool {
        self.stop_words.contains(word)
    }

    pub(crate) fn stemmer(&self) -> Stemmer {
        Stemmer::create(self.algorithm)
    }

    pub(crate) fn stem_of(&self, word: &[u8]) -> Vec<u8> {
        words::stem_of(word, &self.stemmer()).into_owned()
    }

    /// Returns whether `SORTBY` compares a field's values in lower case. Redis does so only for the
    /// `SORTABLE` fields of hashes.
    pub(crate) fn sorts_without_case(&self, field: &Field) -> bool {
        let has_case = matches!(field.kind, Kind::Tag { is_case_sensitive: true, .. });
        self.key_type == KeyType::Hash && field.is_sortable && !field.is_sorted_by_case && !has_case
    }
}

impl Field {
    fn parse(args: &mut Arguments<'_>, key_type: KeyType, budget: &mut Budget<'_>) -> Result<Self> {
        let identifier = args.value("SCHEMA")?;
        let name = if args.take("AS") { args.value("AS")? } else { identifier };
        let no_type = || Error::Argument(format!("the field {} has no type", shown(name)));
        let kind = match &*args.keyword().ok_or_else(no_type)? {
            "TAG" => {
                let separator = (key_type == KeyType::Hash).then_some(b',');
                Kind::Tag { separator, is_case_sensitive: false }
            }
            "NUMERIC" => Kind::Numeric,
            "TEXT" => Kind::Text { weight: 1.0, is_stemmed: true },
            "GEO" => Kind::Geo,
            "VECTOR" => Kind::Vector(VectorKind::parse(args)?),
            other => {
                return Err(Error::Unsupported(format!("the type {other} of {}", shown(name))));
            }
        };
        let mut field = Self {
            identifier: identifier.to_vec(),
            name: name.to_vec(),
            kind,
            is_sortable: false,
            is_sorted_by_case: false,
            is_searchable: true,
            has_suffix_option: false,
            indexes_empty: false,
            indexes_missing: false,
            path: Path::parse(identifier, key_type, budget)?,
        };
        while field.take_option(args)? {}
        if field.indexes_missing && !field.is_searchable {
            let problem = format!("the field {} has both NOINDEX and INDEXMISSING", shown(name));
            return Err(Error::Argument(problem));
        }
        Ok(field)
    }

    /// Takes the next argument if it is an option. Any other word begins the next field.
    fn take_option(&mut self, args: &mut Arguments<'_>) -> Result<bool> {
        let mut rest = Arguments(args.0);
        let Some(option) = rest.keyword() else { return Ok(false) };
        match (&*option, &mut self.kind) {
            ("SEPARATOR", Kind::Tag { separator, .. }) => {
                let [byte] = rest.value(&option)? else {
                    return Err(Error::Argument("SEPARATOR needs a single character".into()));
                };
                *separator = Some(*byte);
            }
            ("CASESENSITIVE", Kind::Tag { is_case_sensitive, .. }) => *is_case_sensitive = true,
            ("WEIGHT", Kind::Text { weight, .. }) => {
                *weight = rest.number(&option, 0.0..=WEIGHT_MAX)?;
            }
            ("NOSTEM", Kind::Text { is_stemmed, .. }) => *is_stemmed = false,
            ("WITHSUFFIXTRIE", _) => self.has_suffix_option = true,
            ("SORTABLE", _) => self.is_sortable = true,
            ("UNF", _) if self.is_sortable => self.is_sorted_by_case = true,
            ("NOINDEX", _) => self.is_searchable = false,
            ("INDEXMISSING", _) => self.indexes_missing = true,
            ("INDEXEMPTY", Kind::Tag { .. } | Kind::Text { .. }) => self.indexes_empty = true,
            ("INDEXEMPTY", _) => {
                return Err(Error::Argument("INDEXEMPTY needs a TAG or TEXT field".into()));
            }
            ("PHONETIC", _) => {
                return Err(Error::Unsupported(format!("the option {option}")));
            }
            _ => return Ok(false),
        }
        *args = rest;
        Ok(true)
    }
}

impl VectorKind {
    fn parse(args: &mut Arguments<'_>) -> Result<Self> {
        let algorithm = args.choice("VECTOR")?;
        if !matches!(&*algorithm, "FLAT" | "HNSW") {
            return Err(Error::Unsupported(format!("the algorithm {algorithm}")));
        }
        let mut args = Arguments(args.list(&algorithm, VECTOR_ARG_COUNT_MAX)?);
        let mut number_type = None;
        let mut dimension = None;
        let mut metric = None;
        let mut tuning = Vec::new();
        while let Some(option) = args.keyword() {
            match &*option {
                "TYPE" => {
                    let given = args.choice(&option)?;
                    let known = NumberType::ALL.into_iter().find(|it| it.name() == given);
                    number_type = Some(known.ok_or(Error::Unsupported(format!("TYPE {given}")))?);
                }
                "DIM" => dimension = Some(args.count(&option, 1..=DIMENSION_MAX)?),
                "DISTANCE_METRIC" => {
                    let given = args.choice(&option)?;
                    let all = [Metric::L2, Metric::InnerProduct, Metric::Cosine];
                    let known = all.into_iter().find(|metric| metric.name() == given);
                    metric = Some(known.ok_or(Error::Unsupported(format!("{option} {given}")))?);
                }
                name if TUNING.contains(&name) => {
                    tuning.push((name.to_owned(), args.number(name, 0.0..=f64::INFINITY)?));
                }
                _ => return Err(Error::Unsupported(format!("the option {option}"))),
            }
        }
        let (Some(number_type), Some(dimension), Some(metric)) = (number_type, dimension, metric)
        else {
            return Err(Error::Argument("VECTOR needs TYPE, DIM and DISTANCE_METRIC".into()));
        };
        Ok(Self { number_type, dimension, metric, algorithm, tuning })
    }
}
