//! The model of a search: random documents and queries, and the answers that a scan of every
//! document gives. It shares no code with the index. The tests of real processes use it too.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

/// Words with their stems. `the` is a stop word.
const WORDS: [(&str, &str); 9] = [
    ("run", "run"),
    ("running", "run"),
    ("runs", "run"),
    ("cat", "cat"),
    ("cats", "cat"),
    ("catalog", "catalog"),
    ("dog", "dog"),
    ("über", "über"),
    ("the", "the"),
];
const TAGS: [&str; 6] = ["red", "redis", "dark red", "a-b.c", "blue", "7"];
const TITLE_WEIGHT: f64 = 2.0;

pub(crate) type Words = Vec<Vec<u8>>;

pub(crate) fn words_of(text: &str) -> Words {
    text.split_whitespace().map(Vec::from).collect()
}

/// Returns the arguments of `FT.CREATE` after the index's name, for the keys that begin with
/// `doc:`.
pub(crate) fn schema(is_json: bool) -> Words {
    let (on, root, each) = if is_json { ("JSON", "$.", "[*]") } else { ("HASH", "", "") };
    words_of(&format!(
        "ON {on} PREFIX 1 doc: SCHEMA {root}tags{each} AS tag TAG {root}number AS number NUMERIC \
         {root}title AS title TEXT WEIGHT {TITLE_WEIGHT} SORTABLE {root}body AS body TEXT NOSTEM \
         {root}label AS label TAG \
         {root}point AS point VECTOR FLAT 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2"
    ))
}

/// A document.
#[derive(Clone, Debug, Default)]
pub(crate) struct Item {
    tags: Vec<&'static str>,
    pub(crate) number: Option<i8>,
    title: Vec<&'static str>,
    body: Vec<&'static str>,
    point: Option<[i8; 3]>,
    /// Whether the document has a word in its numeric field, so that no index includes it.
    pub(crate) is_misfit: bool,
}

fn pick<T: Copy>(items: &[T], rng: &mut Rng) -> T {
    items[rng.usize(..items.len())]
}

fn some_words(count_max: usize, rng: &mut Rng) -> Vec<&'static str> {
    (0..rng.usize(..=count_max)).map(|_| pick(&WORDS, rng).0).collect()
}

fn point(rng: &mut Rng) -> [i8; 3] {
    [(); 3].map(|()| rng.i8(-3..4))
}

fn bytes_of(point: [i8; 3]) -> Vec<u8> {
    point.into_iter().flat_map(|number| f32::from(number).to_le_bytes()).collect()
}

impl Item {
    pub(crate) fn random(rng: &mut Rng) -> Self {
        Self {
            tags: (0..rng.usize(..3)).map(|_| pick(&TAGS, rng)).collect(),
            number: (rng.u8(..5) > 0).then(|| rng.i8(-20..20)),
            title: some_words(3, rng),
            body: some_words(6, rng),
            point: (rng.u8(..5) > 0).then(|| point(rng)),
            is_misfit: rng.u8(..20) == 0,
        }
    }

    pub(crate) fn to_hash(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let number =
            if self.is_misfit { Some("x".into()) } else { self.number.map(|it| it.to_string()) };
        let fields = [
            ("tags", Some(self.tags.join(" , ").to_uppercase().into_bytes())),
            ("label", Some(self.label().into_bytes())),
            ("number", number.map(String::into_bytes)),
            ("title", Some(self.title.join(" ").to_uppercase().into_bytes())),
            ("body", Some(self.body.join(", ").into_bytes())),
            ("point", self.point.map(bytes_of)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name.into(), value?))).collect()
    }

    pub(crate) fn to_json(&self) -> Vec<u8> {
        let number = self.number.map_or("null".into(), |number| number.to_string());
        let number = if self.is_misfit { "\"x\"" } else { &number };
        let point = self.point.map_or(String::new(), |point| format!(r#","point":{point:?}"#));
        let tags = &self.tags;
        let title = self.title.join(" ");
        let body = self.body.join(", ");
        let texts = format!(r#""title":"{title}","body":"{body}","label":"{}""#, self.label());
        format!(r#"{{"tags":{tags:?},"number":{number},{texts}{point}}}"#).into_bytes()
    }

    /// Returns the value of a tag field that is used only for sorting.
    fn label(&self) -> String {
        self.tags.join(",").replace("red", "Red")
    }

    /// Returns the words of the title or the body, without stop words.
    fn text(&self, is_title: bool) -> Vec<&'static str> {
        let words = if is_title { &self.title } else { &self.body };
        words.iter().copied().filter(|word| *word != "the").collect()
    }

    fn word_count(&self) -> f64 {
        (self.text(true).len() + self.text(false).len()) as f64
    }

    fn distance(&self, origin: [i8; 3]) -> Option<f64> {
        let squares = self.point?.into_iter().zip(origin).map(|(a, b)| f64::from(a - b).powi(2));
        Some(squares.sum())
    }
}

/// A word of a query. `is_title` says which text is searched, and `None` means both.
#[derive(Clone, Copy, Debug)]
struct Word {
    text: &'static str,
    is_title: Option<bool>,
    is_prefix: bool,
    is_exact: bool,
}

impl Word {
    /// Returns how often a document has the word, weighted by field.
    fn frequency(self, item: &Item) -> f64 {
        let stem_of = |word: &str| WORDS.iter().find(|(known, _)| *known == word).map(|it| it.1);
        let count_in = |is_title: bool| {
            let fits = |word: &&str| match self {
                Self { is_prefix: true, .. } => word.starts_with(self.text),
                Self { is_exact: false, .. } if is_title => stem_of(word) == stem_of(self.text),
                // A word without a field also matches its stem in the body, although the body has
                // `NOSTEM`.
                Self { is_exact: false, is_title: None, .. } => {
                    *word == self.text || Some(*word) == stem_of(self.text)
                }
                _ => *word == self.text,
            };
            let is_searched = self.is_title.is_none_or(|it| it == is_title);
            if is_searched { item.text(is_title).into_iter().filter(fits).count() } else { 0 }
        };
        TITLE_WEIGHT * count_in(true) as f64 + count_in(false) as f64
    }
}

#[derive(Clone, Debug)]
enum Condition {
    All,
    Tags([&'static str; 2]),
    TagPrefix,
    /// The low end is excluded.
    Range(i8, i8),
    Word(Word),
    Phrase([&'static str; 2]),
    Near(u8),
    Not(Box<Condition>),
    And(Box<[Condition; 2]>),
    Or(Box<[Condition; 2]>),
}

impl Condition {
    fn random(depth: u8, rng: &mut Rng) -> Self {
        let word = |rng: &mut Rng| pick(&WORDS[..WORDS.len() - 1], rng).0;
        let pair = |rng: &mut Rng| Box::new([(); 2].map(|()| Self::random(depth - 1, rng)));
        match rng.u8(..if depth == 0 { 9 } else { 18 }) {
            0 => Self::All,
            1 => Self::Tags([pick(&TAGS, rng), pick(&TAGS, rng)]),
            2 => Self::TagPrefix,
            3 => Self::Range(rng.i8(-22..10), rng.i8(-10..22)),
            4 => {
                let low = rng.i8(-20..20);
                Self::Range(low, low + 1)
            }
            5 | 6 => {
                let is_title = pick(&[None, Some(true), Some(false)], rng);
                Self::Word(Word {
                    text: word(rng),
                    is_title,
                    is_prefix: rng.bool(),
                    is_exact: false,
                })
            }
            7 => Self::Phrase([word(rng), word(rng)]),
            8 => Self::Near(rng.u8(..30)),
            9 | 10 => Self::Not(Box::new(Self::random(depth - 1, rng))),
            11..15 => Self::And(pair(rng)),
            _ => Self::Or(pair(rng)),
        }
    }

    fn text(&self) -> String {
        let escaped = |tag: &str| tag.replace(' ', "\\ ").replace('-', "\\-").replace('.', "\\.");
        match self {
            Self::All => "*".into(),
            Self::Tags([one, other]) => format!("@tag:{{{} | \"{other}\"}}", escaped(one)),
            Self::TagPrefix => "@tag:{RED*}".into(),
            Self::Range(low, high) => format!("@number:[({low} {high}]"),
            Self::Word(Word { text, is_title, is_prefix, .. }) => {
                let field =
                    is_title.map_or("", |is_title| if is_title { "@title:" } else { "@body:" });
                format!("{field}{text}{}", if *is_prefix { "*" } else { "" })
            }
            Self::Phrase([one, other]) => format!("\"{one} {other}\""),
            Self::Near(radius) => format!("@point:[VECTOR_RANGE {radius} $origin]"),
            Self::Not(inner) => format!("-({})", inner.text()),
            Self::And(pair) => format!("(({}) ({}))", pair[0].text(), pair[1].text()),
            Self::Or(pair) => format!("({} | {})", pair[0].text(), pair[1].text()),
        }
    }

    fn holds(&self, item: &Item, origin: [i8; 3]) -> bool {
        match self {
            Self::All => true,
            Self::Tags(tags) => item.tags.iter().any(|tag| tags.contains(tag)),
            Self::TagPrefix => item.tags.iter().any(|tag| tag.starts_with("red")),
            Self::Range(low, high) => item.number.is_some_and(|it| *low < it && it <= *high),
            Self::Word(word) => word.frequency(item) > 0.0,
            Self::Phrase(words) => [true, false]
                .into_iter()
                .any(|is_title| item.text(is_title).windows(2).any(|two| two == words)),
            Self::Near(radius) => item.distance(origin).is_some_and(|it| it <= f64::from(*radius)),
            Self::Not(inner) => !inner.holds(item, origin),
            Self::And(pair) => pair.iter().all(|it| it.holds(item, origin)),
            Self::Or(pair) => pair.iter().any(|it| it.holds(item, origin)),
        }
    }

    fn scored_words(&self) -> Vec<Word> {
        match self {
            Self::Word(word) => vec![*word],
            Self::Phrase(words) => words
                .map(|text| Word { text, is_title: None, is_prefix: false, is_exact: true })
                .into(),
            Self::And(pair) | Self::Or(pair) => pair.iter().flat_map(Self::scored_words).collect(),
            _ => Vec::new(),
        }
    }
}

/// A hit as a reply has it: its key, its score, and its number.
pub(crate) type Row = (String, f64, Option<i8>);

/// A search.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    condition: Condition,
    origin: [i8; 3],
    neighbour_count: Option<usize>,
    /// The field to sort by, and whether that is descending.
    order: Option<(&'static str, bool)>,
    offset: usize,
    count: usize,
}

impl Question {
    pub(crate) fn random(rng: &mut Rng) -> Self {
        Self {
            condition: Condition::random(rng.u8(..4), rng),
            origin: point(rng),
            neighbour_count: (rng.u8(..4) == 0).then(|| rng.usize(..12)),
            order: rng.bool().then(|| (pick(&["number", "title", "label"], rng), rng.bool())),
            offset: pick(&[0, 0, 1, 5], rng),
            count: pick(&[0, 1, 4, 10, 1000], rng),
        }
    }

    /// Returns the arguments of `FT.SEARCH` after the index's name.
    pub(crate) fn args(&self) -> Words {
        let mut text = self.condition.text();
        if let Some(count) = self.neighbour_count {
            text = format!("({text})=>[KNN {count} @point $origin]");
        }
        let order = self.order.map_or(String::new(), |(field, is_descending)| {
            format!("SORTBY {field} {}", if is_descending { "DESC" } else { "ASC" })
        });
        let Self { offset, count, .. } = self;
        let options =
            format!("{order} LIMIT {offset} {count} WITHSCORES RETURN 1 number DIALECT 2");
        let parameters = [words_of("PARAMS 2 origin"), vec![bytes_of(self.origin)]].concat();
        [vec![text.into_bytes()], words_of(&options), parameters].concat()
    }

    fn score(&self, item: &Item, all: &[(&String, &Item)]) -> f64 {
        let words = self.condition.scored_words();
        let count = all.len() as f64;
        let mean = all.iter().map(|(_, item)| item.word_count()).sum::<f64>().max(1.0) / count;
        let part_of = |word: &Word| {
            let having = all.iter().filter(|(_, item)| word.frequency(item) > 0.0).count() as f64;
            let frequency = word.frequency(item);
            (1.0 + (count - having + 0.5) / (having + 0.5)).ln() * frequency * 2.2
                / (frequency + 1.2 * (0.25 + 0.75 * item.word_count() / mean))
        };
        if words.is_empty() { 1.0 } else { words.iter().map(part_of).sum() }
    }

    /// Returns all hits in their order.
    fn hits(&self, items: &BTreeMap<String, Item>) -> Vec<Row> {
        let all: Vec<_> = items.iter().filter(|(_, item)| !item.is_misfit).collect();
        let matches = all.iter().filter(|(_, item)| self.condition.holds(item, self.origin));
        let mut hits: Vec<_> = matches.map(|(key, it)| (*key, *it, self.score(it, &all))).collect();
        if let Some(count) = self.neighbour_count {
            hits.retain(|(_, item, _)| item.point.is_some());
            hits.sort_by(|a, b| {
                a.1.distance(self.origin).partial_cmp(&b.1.distance(self.origin)).unwrap()
            });
            hits.truncate(count);
        } else {
            hits.sort_by(|a, b| b.2.total_cmp(&a.2));
        }
        if let Some((field, is_descending)) = self.order {
            let value = |item: &Item| match field {
                "number" => item.number.map(|number| (number, String::new())),
                "label" => Some((0, item.label())),
                _ => Some((0, item.title.join(" "))),
            };
            hits.sort_by(|a, b| {
                let order = match (value(a.1), value(b.1)) {
                    (Some(a), Some(b)) if is_descending => b.cmp(&a),
                    (Some(a), Some(b)) => a.cmp(&b),
                    (a, b) => a.is_none().cmp(&b.is_none()),
                };
                order.then(a.0.cmp(b.0))
            });
        }
        hits.into_iter().map(|(key, item, score)| (key.clone(), score, item.number)).collect()
    }

    /// Checks a reply against the documents that the search must see.
    pub(crate) fn check(&self, items: &BTreeMap<String, Item>, total: u64, page: &[Row]) {
        let hits = self.hits(items);
        let expected: Vec<_> = hits.iter().skip(self.offset).take(self.count).collect();
        let context = || format!("{self:?}\nfound {total}: {page:?}\nexpected {expected:?}");
        assert_eq!((total, page.len()), (hits.len() as u64, expected.len()), "{}", context());
        assert_eq!(BTreeSet::from_iter(page.iter().map(|row| &row.0)).len(), page.len());
        // Sums of the same terms in another order differ in their last bits, so ties may be ordered
        // differently.
        let has_exact_ties = self.order.is_some()
            || self.neighbour_count.is_some()
            || self.condition.scored_words().len() < 2;
        let is_close = |a: f64, b: f64| (a - b).abs() < 1e-9;
        for (found, expected) in page.iter().zip(&expected) {
            let is_same_row =
                |row: &Row| row.0 == found.0 && is_close(row.1, found.1) && row.2 == found.2;
            let is_tie =
                !has_exact_ties && is_close(expected.1, found.1) && hits.iter().any(is_same_row);
            assert!(is_same_row(expected) || is_tie, "{}", context());
        }
    }
}
