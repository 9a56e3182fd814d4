//! Tests that a document that is parsed only along a path behaves like one that is parsed whole.
#![cfg(test)]

use fastrand::Rng;
use json::{Cost, Detail, Layout, Location, Path, STEP_LEN, TextWriter, Tilde, Value};

const NAMES: [&str; 4] = ["a", "b", "c\"}", "é,\\"];

const SEGMENTS: [&str; 14] = [
    ".a",
    ".a",
    ".b",
    r#"["c\"}"]"#,
    r#"["é,\\"]"#,
    "[0]",
    "[0]",
    "[-1]",
    "[2]",
    ".*",
    "..a",
    "[0,1]",
    "[?(@.a>0)]",
    "[?(@==$.b||@[?($.a)])]",
];

/// Returns a random value whose strings contain all characters that the scanner must distinguish.
fn draw_value(random: &mut Rng, depth: usize) -> Value<'static> {
    let count = random.usize(..5);
    match random.u8(..if depth == 0 { 3 } else { 9 }) {
        0 => Value::Null,
        1 => Value::Number(random.i8(-2..3).into()),
        2 => {
            let signs = ['"', '\\', '[', ']', '{', '}', ',', ':', 'x', 'y', 'û', 'ݢ'];
            let signs = &signs[random.usize(..4)..];
            let text = (0..random.usize(..30)).map(|_| signs[random.usize(..signs.len())]);
            Value::String(text.collect())
        }
        3..6 => Value::Array((0..count).map(|_| draw_value(random, depth - 1)).collect()),
        _ => {
            let member = |name: &&'static str| ((*name).into(), draw_value(random, depth - 1));
            Value::Object(Box::new(NAMES[..count].iter().map(member).collect()))
        }
    }
}

fn text_of(value: &Value<'_>, layout: Layout<'_>) -> String {
    let mut text = Vec::new();
    TextWriter::new(&mut text, layout, usize::MAX, &mut Cost::default()).value(value).unwrap();
    String::from_utf8(text).unwrap()
}

/// Returns the results of everything that a caller with this detail can read or do at a path.
fn outcomes(root: &Value<'_>, path: &Path, detail: Detail) -> Vec<String> {
    let cost = &mut Cost::default();
    let mut all = Vec::new();
    for value in path.read(root, cost).unwrap() {
        all.push(text_of(&value, Layout { indent: b"\t", newline: b"\n", space: b" " }));
        all.push(format!("{:?}", value.copy(cost).unwrap()));
        if detail >= Detail::Children {
            all.push(format!("{} {} {:?}", value.type_name(), value.child_count(), value.as_str()));
        }
        if detail == Detail::Whole {
            all.push(format!("{value:?}"));
        }
    }
    let mut locations = path.locate(root, cost).unwrap();
    let [mut merged, mut removed, mut replaced] = [(); 3].map(|()| root.clone());
    let patch = Value::parse(br#"{"a":{"b":null,"new":1},"b":null}"#, cost).unwrap();
    merged.merge_each(&locations, &patch, cost).unwrap();
    removed.remove_each(locations.clone());
    Location::keep_outermost(&mut locations);
    replaced.edit_each(&locations, |value| patch.copy(cost).map(|new| *value = new)).unwrap();
    all.extend([merged, removed, replaced].map(|root| text_of(&root, Layout::default())));
    all
}

#[test]
fn reads_and_edits_give_the_same_results_as_on_the_whole_document() {
    let random = &mut Rng::with_seed(1);
    let cost = &mut Cost::default();
    let mut matched_count = 0;
    for _ in 0..3000 {
        let whole = draw_value(random, 4);
        let text = text_of(&whole, Layout::default());
        let texts = [(); 2].map(|()| {
            let count = random.usize(..4);
            let segments: String = (0..count).filter_map(|_| random.choice(SEGMENTS)).collect();
            format!("${segments}{}", if random.u8(..9) == 0 { "~" } else { "" })
        });
        let paths =
            texts.each_ref().map(|it| Path::parse_with(it.as_bytes(), Tilde::Operator, cost));
        let paths = paths.map(Result::unwrap);
        let detail = random.choice([Detail::Text, Detail::Children, Detail::Whole]).unwrap();
        let part = Value::parse_for(text.as_bytes(), &paths.each_ref(), detail, cost).unwrap();
        for path in &paths {
            let expected = outcomes(&whole, path, detail);
            assert_eq!(outcomes(&part, path, detail), expected, "{text} {texts:?} {detail:?}");
            matched_count += usize::from(!path.is_root() && expected.len() > 3);
        }
    }
    assert!(matched_count > 500, "{matched_count}");
}

#[test]
fn skipped_text_takes_no_memory_and_one_step_per_32_bytes() {
    let items = vec![r#"{"id":1,"tags":["a","b"]}"#; 4000].join(",");
    let text = format!(r#"{{"items":[{items}],"user":{{"count":7}}}}"#);
    let path = Path::parse(b"$.user.count", &mut Cost::default()).unwrap();
    let mut cost = Cost::default();
    let root = Value::parse_for(text.as_bytes(), &[&path], Detail::Whole, &mut cost).unwrap();
    assert_eq!(path.select(&root, &mut cost).unwrap(), [&Value::Number(7.into())]);
    assert!(cost.memory_len < 2000 && cost.step_count < text.len() / STEP_LEN + 50, "{cost:?}");
}

#[test]
fn a_long_path_scans_a_text_at_most_eight_times() {
    let text = format!("{}\"{}\"{}", "[".repeat(100), "v".repeat(100_000), "]".repeat(100));
    let path = format!("${}", "[0]".repeat(100));
    let path = Path::parse(path.as_bytes(), &mut Cost::default()).unwrap();
    let mut cost = Cost::default();
    let root = Value::parse_for(text.as_bytes(), &[&path], Detail::Whole, &mut cost).unwrap();
    assert_eq!(root.depth(), 100);
    assert!(cost.step_count < 10 * text.len() / STEP_LEN, "{cost:?}");
}
