//! Tests the limits of aggregations, and the searches that they request. `tests/documents/answers`
//! tests their results.

use std::cell::Cell;

use super::limits::*;
use super::*;
use crate::limits::DEPTH_MAX;
use crate::part::SortValue;

fn schema() -> Schema {
    Schema::parse(&["SCHEMA", "n", "NUMERIC", "g", "TAG"].map(str::as_bytes)).unwrap()
}

fn bytes_of(words: &str) -> Vec<&[u8]> {
    words.split(' ').map(str::as_bytes).collect()
}

/// Runs an aggregation on an answer with one hit and this `total`. The hit's first column has this
/// text.
fn run(words: &str, text: &str, total: u64, resources: Resources<'_>) -> Result<Table> {
    let hit = Hit {
        key: b"k".into(),
        score: 1.0,
        distance: None,
        sort_value: SortValue::Missing,
        content: vec![(b"0".to_vec(), Some(text.into()))],
    };
    let answer = Part { total, hits: vec![hit], ..Part::default() };
    Aggregation::parse(&bytes_of(words), &schema())?.run(vec![answer], &schema(), 0, resources)
}

fn run_without_limits(words: &str, total: u64) -> Result<Table> {
    run(words, "a", total, Resources { is_late: &|| false, claim: &mut |_| true })
}

#[test]
fn a_sort_compares_each_property_once() {
    let args = bytes_of("* SORTBY 4 @g @n @g DESC");
    let plan = Aggregation::parse(&args, &schema()).unwrap().plan;
    assert!(matches!(&plan.steps[..], [steps::Step::Arrange { keys, .. }] if keys.len() == 2));
}

#[test]
fn each_limit_of_the_arguments_holds_exactly() {
    type Words = fn(usize) -> String;
    let cases: [(usize, Words); 6] = [
        (OPTION_COUNT_MAX, |count| " FILTER 1".repeat(count)),
        (PROPERTY_COUNT_MAX, |count| format!(" LOAD {count}{}", " g".repeat(count))),
        (EXPRESSIONS_LEN_MAX, |len| format!(" FILTER 1 FILTER '{}'", "a".repeat(len - 3))),
        (DEPTH_MAX - 1, |count| format!(" FILTER {}1{}", "(".repeat(count), ")".repeat(count))),
        (SAMPLE_COUNT_MAX, |count| format!(" GROUPBY 0 REDUCE RANDOM_SAMPLE 2 g {count}")),
        (TIME_FORMAT_LEN_MAX, |len| format!(" APPLY timefmt(0,'{}')", "a".repeat(len))),
    ];
    for (limit, words) in cases {
        run_without_limits(&format!("*{}", words(limit)), 1).unwrap();
        let error =
            run_without_limits(&format!("*{}", words(limit + 1)), 1).unwrap_err().to_string();
        assert!(error.contains(&limit.to_string()) || error.contains("levels"), "{error}");
    }
}

#[test]
fn a_long_chain_of_operators_needs_no_deep_stack() {
    let table = run_without_limits(&format!("* APPLY 0{} AS sum", "+1".repeat(60_000)), 1).unwrap();
    assert_eq!(table.properties(&table.rows[0]), [(&b"sum"[..], &Value::Number(60_000.0))]);
}

#[test]
fn an_aggregation_fails_if_its_search_returns_only_some_of_the_hits_r195() {
    assert!(
        run_without_limits("* GROUPBY 1 @g", 2)
            .unwrap_err()
            .to_string()
            .contains("at most 1000000")
    );
    assert_eq!(run_without_limits("* LIMIT 0 1", 2).unwrap().total, 2);
}

#[test]
fn a_search_returns_only_the_page_that_the_first_step_keeps() {
    for (words, expected) in [
        ("* LIMIT 0 0", "* LIMIT 0 0 RETURN 0"),
        ("* SORTBY 2 @n DESC LIMIT 5 2", "* LIMIT 0 7 SORTBY n DESC RETURN 3 n AS 0"),
        ("* SORTBY 1 @g", "* LIMIT 0 1000000 RETURN 3 g AS 0"),
        ("* FILTER @n LIMIT 0 1 DIALECT 2", "* DIALECT 2 LIMIT 0 1000000 RETURN 3 n AS 0"),
    ] {
        let args = bytes_of(words);
        let aggregation = Aggregation::parse(&args, &schema()).unwrap();
        assert_eq!(Vec::from_iter(aggregation.searches()), [bytes_of(expected)]);
    }
}

#[test]
fn steps_that_multiply_their_input_are_stopped_by_the_memory_limit() {
    let items: Vec<_> = (0..100).map(|number| number.to_string()).collect();
    let lists = "LOAD 1 g APPLY split(@g) AS a APPLY @a AS b APPLY @a AS c APPLY @a AS d";
    for pipeline in [
        format!("{lists} GROUPBY 4 @a @b @c @d"),
        format!("LOAD 1 g{}", " APPLY format('%s%s',@g,@g) AS g".repeat(40)),
        format!("LOAD 1 g FILTER format('{}'{})", "%s".repeat(9000), ",@g".repeat(9000)),
    ] {
        let resources = Resources { is_late: &|| false, claim: &mut |len| len < 1 << 20 };
        let outcome = run(&format!("* {pipeline}"), &items.join(","), 1, resources);
        assert_eq!(outcome.unwrap_err(), Error::TooLarge);
    }
}

#[test]
fn one_long_function_call_is_stopped_by_the_time_limit() {
    let check_count = Cell::new(0);
    let is_late = || check_count.replace(check_count.get() + 1) >= 20;
    let resources = Resources { is_late: &is_late, claim: &mut |_| true };
    let words = "* LOAD 1 g FILTER contains(@g,substr(@g,0,50000))";
    assert_eq!(run(words, &"a".repeat(100_000), 1, resources).unwrap_err(), Error::TimedOut);
}
