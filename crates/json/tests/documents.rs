//! Tests parsing, paths and edits, through the crate's public functions.

use std::borrow::Cow;

use json::{
    Cost, DEPTH_MAX, Error, FILTER_DEPTH_MAX, Layout, Meter, Number, Operator, PATH_LEN_MAX, Path,
    STEP_COUNT_MAX, TextWriter, Tilde, Value,
};

const DOCUMENT: &str =
    r#"{"a":1,"s":"xé","r":[1,2,3],"o":{"a":2.5,"t":true,"p":"^x"},"n":null,"a-b:c":7,"it's":8}"#;

#[cfg(test)]
mod helpers {
    use super::*;

    pub(super) fn value(text: &str) -> Value<'_> {
        Value::parse(text.as_bytes(), &mut Cost::default()).unwrap()
    }

    pub(super) fn text_of(value: &Value<'_>) -> String {
        String::from_utf8(value.to_text(&mut Cost::default()).unwrap()).unwrap()
    }

    pub(super) fn path(text: &str) -> Result<Path, Error> {
        Path::parse(text.as_bytes(), &mut Cost::default())
    }

    pub(super) fn selected(document: &str, text: &str) -> String {
        let root = value(document);
        let values = path(text).unwrap().select(&root, &mut Cost::default()).unwrap();
        text_of(&Value::Array(values.into_iter().cloned().collect()))
    }
}
use helpers::{path, selected, text_of, value};

fn nested(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

#[test]
fn a_text_keeps_its_order_its_integers_and_its_doubles() {
    for (given, kept) in [
        (r#" { "z" : 1, "a" : [ ], "z" : 2 } "#, r#"{"z":2,"a":[]}"#),
        ("[18446744073709551615,-9223372036854775808,1.0]", ""),
        (r#""\u00e9\/\n\ud83d\ude00""#, "\"é/\\n😀\""),
    ] {
        assert_eq!(text_of(&value(given)), if kept.is_empty() { given } else { kept });
    }
    let mut random = fastrand::Rng::with_seed(1);
    for number in (0..10_000).filter_map(|_| Number::from_f64(f64::from_bits(random.u64(..)))) {
        let number = Value::Number(number);
        assert_eq!(value(&text_of(&number)), number);
    }
}

#[test]
fn bad_json_is_refused_with_its_line_and_column() {
    for (text, place) in [
        (&b"{\"a\":1,}"[..], "line 1 column 8"),
        (b"[1]\n x", "line 2 column 2"),
        (b"\"\xff\"", "line 1 column"),
        (b"1e999", "line 1 column 5"),
        (b"", "line 1 column 0"),
    ] {
        let error = Value::parse(text, &mut Cost::default()).unwrap_err().to_string();
        assert!(error.contains(place), "{error}");
    }
}

#[test]
fn nesting_is_limited_when_a_text_is_read_and_when_it_is_written() {
    let deepest = nested(DEPTH_MAX);
    assert_eq!(text_of(&value(&deepest)), deepest);
    let deeper = nested(DEPTH_MAX + 1);
    let error = Value::parse(deeper.as_bytes(), &mut Cost::default()).unwrap_err().to_string();
    assert!(error.ends_with("128 levels of nesting at line 1 column 130"), "{error}");
    let wrapped = Value::Array(vec![value(&deepest)]).to_text(&mut Cost::default());
    assert!(matches!(wrapped, Err(Error::TooDeep)));

    // The array around a path's matches does not count towards the depth limit.
    let mut out = Vec::new();
    let mut cost = Cost::default();
    let mut writer = TextWriter::new(&mut out, Layout::default(), deeper.len(), &mut cost);
    writer.array(&[&value(&deepest)]).unwrap();
    assert!(matches!(writer.value(&Value::Null), Err(Error::TooLong { .. })));
    assert!(out.starts_with(deeper.as_bytes()));
}

#[test]
fn paths_select_what_the_rfc_and_redis_say() {
    for (path, expected) in [
        ("$.a", "[1]"),
        ("o.a", "[2.5]"),
        (".o[\"t\"]", "[true]"),
        ("['it\\'s']", "[8]"),
        ("$.a-b:c", "[7]"),
        ("$.r.[0]", "[1]"),
        ("$a", "[]"),
        ("$..a", "[1,2.5]"),
        ("$.o.*", r#"[2.5,true,"^x"]"#),
        ("$.r[-1, 0,0, 3, -4]", "[3,1,1]"),
        ("$.r[1:]", "[2,3]"),
        ("$.r[-9:9:2]", "[1,3]"),
        ("$.r[::-1]", "[3,2,1]"),
        ("$.r[1:-9:-1]", "[2,1]"),
        ("$.r[::0]", "[]"),
        ("$.r[::9223372036854775807]", "[1]"),
        ("$.o[0]", "[]"),
        ("$.r[?@>1&&@<3||@==1.0]", "[1,2]"),
        ("$.r[?(!(@ >= 2))]", "[1]"),
        ("$.r[?(@ > $.o.a)]", "[3]"),
        ("$[?(@.t)].a", "[2.5]"),
        ("$[?(@ == null)]", "[null]"),
        ("$[?(@ == [1,2.0,3])][0]", "[1]"),
        ("$.r[?(@.x == @.y)]", "[]"),
        ("$.r[?(@.x != 1)]", "[1,2,3]"),
        ("$[?(@ =~ '(?i)XÉ$')]", r#"["xé"]"#),
        ("$[?(@ =~ \"^\\\\w+$\")]", r#"["xé"]"#),
        ("$[?(@ =~ $.o.p)]", r#"["xé"]"#),
    ] {
        assert_eq!(selected(DOCUMENT, path), expected, "{path}");
    }
    assert_eq!(selected("[[[1],2],[3]]", "$..[0]"), "[[[1],2],[1],1,3]");
}

#[test]
fn a_comparison_needs_any_match_but_not_equal_needs_all_matches_to_differ() {
    let document = r#"[{"i":0,"t":["keep","gift"],"p":["^x","^g"]},{"i":1,"t":["x"]},{"i":2}]"#;
    for (filter, expected) in [
        ("@.t[*] != 'keep'", "[1,2]"),
        ("@.t[*] == 'gift'", "[0]"),
        ("'gift' == @.t[*]", "[0]"),
        ("@.t[*] < 'h'", "[0]"),
        ("@.t[*] =~ 'ft$'", "[0]"),
        ("@.t[*] =~ $[0].p[*]", "[0,1]"),
        ("@.t[*] == $[0].t[*]", "[0]"),
        ("@.t[*] != $[*].t[*]", "[2]"),
    ] {
        assert_eq!(selected(document, &format!("$[?({filter})].i")), expected, "{filter}");
    }
}

#[test]
fn a_comparison_counts_each_pair_of_values() {
    let document = format!("[[{}]]", vec!["1"; 1000].join(","));
    let mut cost = Cost::default();
    path("$[?(@[*] < @[*])]").unwrap().locate(&value(&document), &mut cost).unwrap();
    assert!(cost.step_count > 1_000_000, "{cost:?}");
}

#[test]
fn a_tilde_is_the_names_operator_or_an_error_or_part_of_a_name() {
    let root = value(r#"{"o":{"a":1,"b":{"c":2}},"r":[1],"o~":3,"a~b":4}"#);
    for (text, tilde, expected) in [
        ("$.o~", Tilde::Operator, Some(r#"["a","b"]"#)),
        ("$~", Tilde::Operator, Some(r#"["o","r","o~","a~b"]"#)),
        ("$..*~", Tilde::Operator, Some(r#"["a","b","c"]"#)),
        ("$.r~", Tilde::Operator, Some("[]")),
        ("$['o~']", Tilde::Operator, Some("[3]")),
        ("$.a~b", Tilde::Refused, Some("[4]")),
        ("$.o~", Tilde::Letter, Some("[3]")),
        ("$.o~", Tilde::Refused, None),
        ("$['o']~", Tilde::Refused, None),
        ("$.o~.a", Tilde::Operator, None),
        ("$.o~~", Tilde::Operator, None),
        (".o~", Tilde::Operator, None),
        ("$[?(@~ == 'a')]", Tilde::Operator, None),
    ] {
        let cost = &mut Cost::default();
        let read = match Path::parse_with(text.as_bytes(), tilde, cost) {
            Err(Error::Tilde) => None,
            path => Some(path.unwrap().read(&root, cost).unwrap()),
        };
        let read = read.map(|all| Value::Array(all.into_iter().map(Cow::into_owned).collect()));
        assert_eq!(read.as_ref().map(text_of).as_deref(), expected, "{text}");
    }
}

#[test]
fn a_bad_path_is_refused_with_the_offset_of_the_mistake() {
    for (text, expected_offset) in [
        ("", 0),
        ("$.", 2),
        ("$..", 3),
        ("$.a b", 4),
        ("$[a]", 2),
        ("$[1", 3),
        ("$['a]", 2),
        ("$['\\q']", 2),
        ("$[99999999999999999999]", 2),
        ("$[?(@.a == )]", 11),
        ("$[?(@.a = 1)]", 8),
        ("$[?(1)]", 5),
        ("$[?(@ =~ '(')]", 9),
        ("$[?(@ =~ '\\\\w{9999}')]", 9),
        ("$.r.length()", 10),
    ] {
        let Err(Error::Path { offset, .. }) = path(text) else { panic!("{text}") };
        assert_eq!(offset, expected_offset, "{text}");
    }
}

#[test]
fn a_path_may_reach_its_limits_but_not_exceed_them() {
    let filters = |depth: usize| format!("${}{}", "[?@".repeat(depth), "]".repeat(depth));
    assert_eq!(selected(&nested(DEPTH_MAX), &filters(FILTER_DEPTH_MAX)), nested(DEPTH_MAX));
    let error = path(&filters(FILTER_DEPTH_MAX + 1)).unwrap_err().to_string();
    assert!(error.contains(&format!("at most {FILTER_DEPTH_MAX} filters")), "{error}");
    assert!(path(&"a".repeat(PATH_LEN_MAX)).is_ok());
    assert!(matches!(path(&"a".repeat(PATH_LEN_MAX + 1)), Err(Error::PathTooLong)));
}

#[test]
fn a_path_that_multiplies_its_matches_is_stopped() {
    let document = nested(100);
    let mut cost = Cost::steps(STEP_COUNT_MAX - 10_000);
    let found =
        path(&format!("${}", "..*".repeat(20))).unwrap().locate(&value(&document), &mut cost);
    assert!(matches!(found, Err(Error::TooMuchWork)));
    assert!(cost.step_count < STEP_COUNT_MAX + 10 && cost.memory_len > 100_000, "{cost:?}");
    assert!(Cost::default().spend(Cost::steps(STEP_COUNT_MAX)).is_ok());
}

#[test]
fn random_paths_never_panic_and_locate_what_they_select() {
    let parts: Vec<_> = r#". .. [ ] [? ( ) * a r o é ' " \ 0 -1 : , @ $ == < =~ && || ! null {"#
        .split(' ')
        .collect();
    let mut random = fastrand::Rng::with_seed(2);
    let mut root = value(DOCUMENT);
    let mut match_count = 0;
    for _ in 0..200_000 {
        let text: String =
            (0..random.usize(1..9)).filter_map(|_| random.choice(&parts).copied()).collect();
        let Ok(path) = path(&text) else { continue };
        let cost = &mut Cost::default();
        let texts: Vec<_> = path.select(&root, cost).unwrap().into_iter().map(text_of).collect();
        let locations = path.locate(&root, cost).unwrap();
        let located = root.edit_each(&locations, |value| Ok::<_, Error>(text_of(value)));
        assert_eq!(located.unwrap(), texts, "{text}");
        match_count += texts.len();
    }
    assert!(match_count > 1000, "{match_count}");
}

#[test]
fn a_removal_counts_each_value_once_and_keeps_the_order_of_the_rest() {
    for (document, text, count, rest) in [
        ("[0,1,2,3]", "$[2,0,0]", 2, "[1,3]"),
        (r#"{"a":{"a":1},"b":[{"a":2,"c":3}],"d":4}"#, "$..a", 2, r#"{"b":[{"c":3}],"d":4}"#),
        ("[0,[0,1],0,[[0],0]]", "$..[?(@==0)]", 5, "[[1],[[]]]"),
    ] {
        let mut root = value(document);
        let locations = path(text).unwrap().locate(&root, &mut Cost::default()).unwrap();
        assert_eq!((root.remove_each(locations), &*text_of(&root)), (count, rest));
    }
}

#[test]
fn a_merge_patch_replaces_adds_and_removes() {
    for (document, patch, expected) in [
        (
            r#"{"a":1,"b":{"c":2},"d":3}"#,
            r#"{"a":null,"b":{"e":4}}"#,
            r#"{"b":{"c":2,"e":4},"d":3}"#,
        ),
        ("[1]", r#"{"a":{"b":null}}"#, r#"{"a":{}}"#),
        (r#"{"a":1}"#, "[null]", "[null]"),
    ] {
        let mut root = value(document);
        root.merge(&value(patch), &mut Cost::default()).unwrap();
        assert_eq!(text_of(&root), expected);
    }
}

#[test]
fn a_merge_is_applied_to_each_match_that_earlier_merges_have_not_removed() {
    for (patch, expected) in [
        (r#"{"f":3}"#, r#"{"b":{"a":0,"b":{"f":3},"f":3}}"#),
        (r#"{"a":null}"#, r#"{"b":{"b":{}}}"#),
        (r#"{"b":null}"#, r#"{"b":{"a":0}}"#),
        ("5", r#"{"b":5}"#),
    ] {
        let mut root = value(r#"{"b":{"a":0,"b":1}}"#);
        let cost = &mut Cost::default();
        let locations = path("$..b").unwrap().locate(&root, cost).unwrap();
        root.merge_each(&locations, &value(patch), cost).unwrap();
        assert_eq!(text_of(&root), expected);
    }
}

#[test]
fn integers_stay_exact_or_are_refused() {
    for (left, operator, right, expected) in [
        ("9007199254740993", Operator::Add, "2", Some("9007199254740995")),
        ("9223372036854775807", Operator::Add, "1", Some("9223372036854775808")),
        ("18446744073709551615", Operator::Add, "1", None),
        ("1", Operator::Add, "1.0", Some("2.0")),
        ("1e308", Operator::Multiply, "10", None),
        ("2", Operator::Power, "10", Some("1024")),
        ("2", Operator::Power, "-1", Some("0.5")),
    ] {
        let result = operator.apply(&left.parse().unwrap(), &right.parse().unwrap());
        assert_eq!(result.ok().map(|it| it.to_string()).as_deref(), expected);
    }
}
