//! Tests missing and empty values, geographic points, scorers, number types, and the order of long
//! texts. `tests/documents/answers` compares them with Redis.

use search::grid::Point;
use search::{Body, Counts, Error, Part, Request, Schema, Scope, Search, View};

use crate::model::words_of;
use crate::records::{Records, slices};

fn hash(pairs: &[(&str, &str)]) -> Body {
    Body::Hash(pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect())
}

fn request(records: &Records, query: &str, options: &str) -> Request {
    records.request(&[vec![query.into()], words_of(options)].concat()).unwrap()
}

/// Returns the answer, which must be the same if three servers have the slots.
fn answer(records: &Records, request: &Request) -> Part {
    let parts_for = |counts| {
        let part_of = |server| {
            let view = View { has_slot: &|slot| slot % 3 == server, ..records.view() };
            let search = Search { view, scope: Scope::Partial(counts), ..records.whole(request) };
            let mut bytes = Vec::new();
            records.search(&search).unwrap().put(&mut bytes);
            Part::take(&mut &*bytes).unwrap()
        };
        Vec::from([0, 1, 2].map(part_of))
    };
    let mut counts = Counts::default();
    let mut parts = parts_for(None);
    if parts.iter().any(|part| !part.counts.frequencies.is_empty()) {
        parts.iter().for_each(|part| counts.add(&part.counts));
        parts = parts_for(Some(&counts));
    }
    let whole = records.search(&records.whole(request)).unwrap();
    assert_eq!(Part::merge(parts, request), whole);
    whole
}

fn keys(records: &Records, query: &str, options: &str) -> Vec<String> {
    let hits = answer(records, &request(records, query, options)).hits;
    hits.into_iter().map(|hit| String::from_utf8(hit.key.into_owned()).unwrap()).collect()
}

#[test]
fn a_document_stops_being_missing_or_empty_when_it_is_written() {
    let records = Records::new(&words_of(
        "SCHEMA g TAG INDEXEMPTY INDEXMISSING t TEXT INDEXEMPTY n NUMERIC INDEXMISSING",
    ));
    let queries = ["ismissing(@g)", "@g:{\"\"}", "@t:\"\"", "IsMissing ( @n )", "ismissing"];
    for (pairs, expected) in [
        (&[("t", "")][..], [1, 0, 1, 1, 0]),
        (&[("g", "a, "), ("t", " "), ("n", "")], [0, 1, 0, 1, 0]),
        (&[("g", "a"), ("t", "ismissing"), ("n", "1")], [0, 0, 0, 0, 1]),
        (&[("t", ""), ("n", "no number")], [0; 5]),
    ] {
        records.put("doc", hash(pairs), None);
        assert_eq!(queries.map(|query| keys(&records, query, "DIALECT 2").len()), expected);
    }
}

#[test]
fn a_circle_matches_exactly_the_points_in_its_radius_even_at_the_edges_of_the_map() {
    let mut rng = fastrand::Rng::with_seed(124);
    let mut point = || {
        // Cluster the points near the poles and the date line.
        let mut degrees = |max: f64| max * (1.0 - rng.f64().powi(3)).copysign(rng.f64() - 0.5);
        Point { longitude: degrees(180.0), latitude: degrees(85.0) }
    };
    let records = Records::new(&words_of("ON JSON SCHEMA $[*] AS p GEO"));
    let documents: Vec<_> = (0..200).map(|_| [point(), point()]).collect();
    for (number, places) in documents.iter().enumerate() {
        let texts = places.map(|it| format!("{},{}", it.longitude, it.latitude));
        records.put(&format!("{number:03}"), Body::Json(format!("{texts:?}").into()), None);
    }
    for step in 0..600 {
        let centre @ Point { longitude, latitude } = point();
        let radius_km = 1.35_f64.powi(5 + step % 30);
        let is_near =
            |it: &Point| centre.distance_m(Point::of_score(it.score())) <= radius_km * 1e3;
        let near = documents.iter().enumerate().filter(|(_, places)| places.iter().any(is_near));
        let expected: Vec<_> = near.map(|(number, _)| format!("{number:03}")).collect();
        let query = format!("@p:[{longitude} {latitude} {radius_km} km]");
        assert_eq!(keys(&records, &query, "NOCONTENT LIMIT 0 200"), expected, "{query}");
    }
}

#[test]
fn texts_without_sortable_are_sorted_by_all_their_bytes() {
    let mut rng = fastrand::Rng::with_seed(124);
    let records = Records::new(&words_of("ON JSON SCHEMA $.t AS t TEXT"));
    let mut sorted = Vec::new();
    for number in 0..150 {
        let start = rng.choice(["a", "B", "c"]).unwrap().repeat(rng.usize(21..27));
        let text = format!("{start}{}", rng.u8(..));
        records.put(&number.to_string(), Body::Json(format!(r#"{{"t":[{text:?}]}}"#).into()), None);
        sorted.push((text, number.to_string()));
    }
    sorted.sort();
    for direction in ["ASC", "DESC NOCONTENT"] {
        for offset in (0..150).step_by(7) {
            let expected: Vec<_> = sorted.iter().skip(offset).take(3).map(|it| &*it.1).collect();
            assert_eq!(
                keys(&records, "*", &format!("SORTBY t {direction} LIMIT {offset} 3")),
                expected
            );
        }
        sorted.sort_by(|one, other| other.0.cmp(&one.0).then(one.1.cmp(&other.1)));
    }
}

#[test]
fn a_page_of_texts_that_differ_early_reads_no_other_documents() {
    let records = Records::new(&words_of("SCHEMA t TEXT"));
    for number in 0..100 {
        records.put(&number.to_string(), hash(&[("t", &format!("{number:x<99}"))]), None);
    }
    records.catch_up(&records.view()).unwrap();
    records.read_count.set(0);
    let request = request(&records, "*", "SORTBY t LIMIT 0 3");
    assert_eq!(records.search(&records.whole(&request)).unwrap().hits.len(), 3);
    assert_eq!(records.read_count.get(), 1);
}

fn texts() -> Records {
    let records = Records::new(&words_of("SCHEMA t TEXT WEIGHT 2 u TEXT g TAG n NUMERIC"));
    let mut rng = fastrand::Rng::with_seed(124);
    let mut text = || {
        let words = std::iter::repeat_with(|| rng.choice(["red", "cup", "cups", "tea"]).unwrap());
        words.take(3).collect::<Vec<_>>().join(" ")
    };
    for number in 0..30 {
        let number = number.to_string();
        let tag = text().replace(' ', ",");
        records.put(
            &number,
            hash(&[("t", &text()), ("u", &text()), ("g", &tag), ("n", &number)]),
            None,
        );
    }
    records
}

#[test]
fn no_score_depends_on_how_the_slots_are_divided_r176() {
    let records = texts();
    for scorer in ["BM25STD", "BM25", "TFIDF", "TFIDF.DOCNORM", "DISMAX", "DOCSCORE"] {
        for query in
            ["*", "@n:[3 20]", "cups red tea", "@g:{red|cu*} ~\"red tea\"", "(red tea)|%cap%"]
        {
            let request =
                request(&records, query, &format!("SCORER {scorer} WITHSCORES DIALECT 2"));
            assert!(answer(&records, &request).hits[0].score > 0.0, "{scorer} {query}");
        }
    }
}

#[test]
fn the_memory_of_a_scorer_counts_for_its_search() {
    let records = texts();
    for (scorer, query, len_max) in
        [("DISMAX", &*["red"; 200].join("|"), 9000), ("TFIDF", "red", 1000)]
    {
        let search = |scorer| {
            let request = request(&records, query, &format!("SCORER {scorer} NOCONTENT LIMIT 0 1"));
            records.search(&Search { len_max, ..records.whole(&request) }).map(drop)
        };
        assert_eq!(["BM25STD", scorer].map(search), [Ok(()), Err(Error::TooLarge)]);
    }
}

#[test]
fn each_type_of_number_has_its_precision_and_its_range() {
    for (number_type, tenth, has_large) in [
        ("FLOAT16", 0.099_975_585_937_5, false),
        ("BFLOAT16", 0.100_097_656_25, true),
        ("FLOAT32", f64::from(0.1_f32), true),
        ("FLOAT64", 0.1, true),
    ] {
        let field = format!("VECTOR FLAT 6 TYPE {number_type} DIM 1 DISTANCE_METRIC IP");
        let records = Records::new(&words_of(&format!("ON JSON SCHEMA $ AS v {field}")));
        records.put("tenth", Body::Json("[0.1]".into()), None);
        records.put("large", Body::Json("[-1e5]".into()), None);
        let eight = match number_type {
            "FLOAT16" => vec![0, 0x48],
            "BFLOAT16" => vec![0, 0x41],
            "FLOAT32" => 8_f32.to_le_bytes().into(),
            _ => 8_f64.to_le_bytes().into(),
        };
        let args = [vec!["*=>[KNN 2 @v $v]".into()], words_of("PARAMS 2 v"), vec![eight]].concat();
        let hits = answer(&records, &records.request(&args).unwrap()).hits;
        assert_eq!(hits[0].distance, Some(1.0 - 8.0 * tenth), "{number_type}");
        assert_eq!(hits.len(), 1 + usize::from(has_large));
    }
}

#[test]
fn features_that_the_last_release_cannot_parse_are_reported_r48() {
    for (field, expected) in [
        ("TAG SORTABLE", None),
        ("VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2", None),
        ("VECTOR FLAT 6 TYPE FLOAT64 DIM 1 DISTANCE_METRIC L2", Some("FLOAT64")),
        ("TAG INDEXEMPTY", Some("INDEXEMPTY")),
        ("NUMERIC INDEXMISSING", Some("INDEXMISSING")),
        ("GEO", Some("GEO")),
    ] {
        let schema = Schema::parse(&slices(&words_of(&format!("SCHEMA a TAG b {field}"))));
        assert_eq!(schema.unwrap().novelty(), expected);
    }
    let records = texts();
    for query in [
        "(-red) cu* @n>1",
        "-(red cu*)",
        "@t:(red|cup) @n>1",
        "@t:red cup",
        "cup -red",
        "@t:(red of cu*)",
        "red of cu*",
        "ann's cup",
        "red cup|tea",
    ] {
        assert_eq!(request(&records, query, "SCORER BM25STD SORTBY g").novelty(), None, "{query}");
    }
    for (query, options) in [
        ("-red cu* @n>1", ""),
        ("@t:red|cup", ""),
        ("@t:red cu*", "DIALECT 2"),
        ("@t:red of cup", ""),
        ("@t:red cu*", ""),
        ("red the cup|tea", ""),
        ("tea|red cu*", ""),
        ("@g:{$p}", "PARAMS 2 p a\\@b"),
        ("covid-19", ""),
        ("'red cup'", ""),
        ("~red", ""),
        ("%red%", ""),
        ("\"\"", ""),
        ("red=>{$weight: 2}", ""),
        ("red", "SLOP 1"),
        ("red", "SLOP -1"),
        ("red", "INORDER"),
        ("red", "SCORER DOCSCORE"),
        ("red", "SORTBY t"),
    ] {
        assert!(request(&records, query, options).novelty().is_some(), "{query} {options}");
    }
}
