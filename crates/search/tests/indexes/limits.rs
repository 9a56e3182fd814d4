//! Tests short definitions and queries that demand much memory or time.

use std::cell::Cell;

use search::limits::{VALUES_BASE_LEN, VALUES_FACTOR};
use search::{Body, Error, Schema, Search};

use crate::model::words_of;
use crate::records::{Records, slices};

/// Returns whether an index with this definition accepts the document.
fn is_indexed(definition: &str, body: Body) -> bool {
    let records = Records::new(&words_of(definition));
    records.put("doc", body, None);
    records.catch_up(&records.view()).unwrap();
    records.index.summary(&records.view()).failure_count == 0
}

/// Returns a path's segment that selects the same child `count` times.
fn repeated(selector: &str, count: usize) -> String {
    format!("[{}]", vec![selector; count].join(","))
}

fn hash_with(text: &str) -> Body {
    Body::Hash(vec![(b"t".to_vec(), text.into())])
}

#[test]
fn a_document_is_left_out_if_a_path_repeats_its_values_too_often() {
    let text = format!(r#"{{"t":"{}"}}"#, "x ".repeat(50_000));
    let numbers = format!(r#"{{"t":[{}1]}}"#, "1,".repeat(50_000));
    let vector = "VECTOR FLAT 6 TYPE FLOAT32 DIM 25001 DISTANCE_METRIC L2";
    let vectors = format!(r#"{{"t":[{}1]}}"#, "1,".repeat(25_000));
    for (kind, json) in [("TEXT", &text), ("TAG", &text), ("NUMERIC", &numbers), (vector, &vectors)]
    {
        for (count, is_expected) in [(VALUES_FACTOR, true), (2 * VALUES_FACTOR, false)] {
            let definition = format!("ON JSON SCHEMA ${} AS t {kind}", repeated("'t'", count));
            let body = Body::Json(json.clone().into());
            assert_eq!(is_indexed(&definition, body), is_expected, "{count} times {kind}");
        }
    }
}

#[test]
fn the_fields_of_a_hash_may_repeat_a_value_up_to_the_limit() {
    let fields: Vec<_> = (0..=VALUES_FACTOR).map(|it| format!("t AS t{it} TAG")).collect();
    let definition = format!("SCHEMA {}", fields.join(" "));
    assert!(is_indexed(&definition, hash_with(&"x".repeat(VALUES_BASE_LEN))));
    assert!(!is_indexed(&definition, hash_with(&"x".repeat(VALUES_BASE_LEN + 1))));
}

#[test]
fn a_path_may_visit_each_value_but_not_a_few_values_a_million_times() {
    let long = Body::Json(format!("[{}1]", "1,".repeat(200_000)).into());
    assert!(is_indexed("ON JSON SCHEMA $[*] AS n NUMERIC", long));

    let path = format!("${}.none", repeated("0", 100).repeat(3));
    let body = Body::Json("[[[1]]]".into());
    assert!(!is_indexed(&format!("ON JSON SCHEMA {path} AS n NUMERIC"), body.clone()));
    let records = Records::new(&words_of("ON JSON SCHEMA $.n AS n NUMERIC"));
    records.put("doc", body, None);
    let request = records.request(&words_of(&format!("* RETURN 1 {path}"))).unwrap();
    assert_eq!(records.search(&records.whole(&request)), Err(Error::TooLarge));
}

#[test]
fn the_work_of_paths_is_bounded_by_the_length_of_the_document() {
    let array = |count: usize| Body::Json(format!("[{}1]", "1,".repeat(count)).into());
    // The whole array is compared for each element, which allocates next to nothing.
    let slow = "$[?($==$)]";
    assert!(is_indexed(&format!("ON JSON SCHEMA {slow} AS n NUMERIC"), array(100)));
    assert!(!is_indexed(&format!("ON JSON SCHEMA {slow} AS n NUMERIC"), array(3000)));

    let records = Records::new(&words_of("ON JSON SCHEMA $.n AS n NUMERIC"));
    records.put("doc", array(3000), None);
    let request = records.request(&words_of(&format!("* RETURN 1 {slow}"))).unwrap();
    let error = records.search(&records.whole(&request)).unwrap_err();
    assert!(error.to_string().contains("too much work"), "{error}");
}

#[test]
fn the_paths_of_a_definition_or_a_request_share_one_limit_of_memory() {
    let paths = || (0..8).map(|it| format!("$.a{it}{}", repeated("0", 30_000)));
    let fields: Vec<_> = paths().map(|path| format!("{path} TAG")).collect();
    let definition = words_of(&format!("ON JSON SCHEMA {}", fields.join(" ")));
    let records = Records::new(&words_of("ON JSON SCHEMA $.n AS n NUMERIC"));
    let request = words_of(&format!("* RETURN 8 {}", paths().collect::<Vec<_>>().join(" ")));
    for error in [Schema::parse(&slices(&definition)).err(), records.request(&request).err()] {
        assert!(error.unwrap().to_string().contains("the paths need more than"));
    }
}

#[test]
fn the_time_is_checked_within_one_long_document() {
    let words = "x ".repeat(200);
    for (query, options) in [(words.clone(), "NOCONTENT"), (format!("\"{words}y\""), "LIMIT 0 0")] {
        // The clock advances each time it is read.
        let search_in = |word_count: usize, check_count_max: usize| {
            let records = Records::new(&words_of("SCHEMA t TEXT"));
            records.put("doc", hash_with(&format!("{}y", "x ".repeat(word_count))), None);
            let args = [vec![query.clone().into()], words_of(options)].concat();
            let request = records.request(&args).unwrap();
            let check_count = Cell::new(0);
            let is_late = &|| check_count.replace(check_count.get() + 1) >= check_count_max;
            let part = records.search(&Search { is_late, ..records.whole(&request) });
            (part.map(|part| part.total), check_count.get())
        };
        let (total, check_count) = search_in(200, usize::MAX);
        assert_eq!(total, Ok(1));
        assert_eq!(search_in(20_000, usize::MAX).0, Ok(1));
        assert_eq!(search_in(20_000, check_count + 10).0, Err(Error::TimedOut), "{options}");
    }
}

#[test]
fn a_search_counts_its_documents_and_their_parsed_form_r78() {
    let text = format!(r#"{{"v":1,"s":"\",[","a":[{}{{}}]}}"#, r#"[0],{"b":"c"},"#.repeat(5000));
    let cost = &mut json::Cost::default();
    json::Value::parse(text.as_bytes(), cost).unwrap();
    let records = Records::new(&words_of("ON JSON SCHEMA $.v AS v NUMERIC"));
    records.put("doc", Body::Json(text.clone().into()), None);
    let parsed_len = text.len() + cost.memory_len;
    for (query, needed_len) in [("* RETURN 1 v", parsed_len), ("*", 2 * text.len())] {
        let request = records.request(&words_of(query)).unwrap();
        let within = |len_max| records.search(&Search { len_max, ..records.whole(&request) });
        assert_eq!(within(needed_len), Err(Error::TooLarge), "{query}");
        assert!(within(needed_len + 1000).is_ok(), "{query}");
    }
}
