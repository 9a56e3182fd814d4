//! Tests what individual definitions and queries mean, and how invalid ones are refused.

use search::limits::{DEPTH_MAX, QUERY_LEN_MAX, TERM_COUNT_MAX};
use search::{Body, Part, Schema};

use crate::model::words_of;
use crate::records::{Records, slices};

fn shop() -> Records {
    let records = Records::new(&words_of(
        "ON JSON SCHEMA $.name AS name TEXT $.notes[*] AS notes TEXT $.tags AS tags TAG \
         $.code AS code TAG SEPARATOR ; CASESENSITIVE $.sizes AS size NUMERIC $.new AS new TAG \
         $.parts[*].v AS v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE M 8 \
         $.w AS w VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC IP",
    ));
    for (key, text) in [
        (
            "a",
            r#"{"name":"Red running shoes","tags":["x,y","a@b.c"],"sizes":[1,9],"new":true,"w":[2,0]}"#,
        ),
        ("b", r#"{"name":"The shoe of Ann","notes":["very red","shoe"],"code":"Ab; c","sizes":5}"#),
        ("c", r#"{"name":"users\\.ann","parts":[{"v":[0,3]},{"v":[4,0]}],"sizes":-0.0,"w":[3,1]}"#),
        ("d", r#"{"name":"red hat","parts":[{"v":[1,1]}],"more":{"x":[1.5,null]}}"#),
        ("misfit", r#"{"name":"red","sizes":"5"}"#),
    ] {
        records.put(key, Body::Json(text.into()), None);
    }
    records
}

/// Searches with the parameters `$east`, a vector, and `$word`.
fn search(records: &Records, query: &str, options: &str) -> Result<Part, String> {
    let east = [1_f32, 0.0].map(f32::to_le_bytes).concat();
    let parameters = [words_of("PARAMS 6 word Hat five 5 east"), vec![east]].concat();
    let args = [vec![query.into()], parameters, words_of(options)].concat();
    let request = records.request(&args).map_err(|error| error.to_string())?;
    Ok(records.search(&records.whole(&request)).unwrap())
}

fn keys(records: &Records, query: &str, options: &str) -> String {
    let hits = search(records, query, options).unwrap().hits;
    let mut keys: Vec<_> = hits.iter().map(|hit| String::from_utf8_lossy(&hit.key)).collect();
    keys.sort();
    keys.concat()
}

#[test]
fn each_kind_of_condition_finds_its_documents() {
    let records = shop();
    for (query, expected) in [
        ("*", "abcd"),
        ("", ""),
        ("the", ""),
        ("the shoes", "ab"),
        ("@name:run", "a"),
        ("@name|notes:red", "abd"),
        ("@name:(red -hat)", "a"),
        ("\"shoe ann\"", "b"),
        ("'red shoe'", ""),
        ("Ann's", ""),
        (r"@name:users\.a*", "c"),
        (r#"@name:("users\.ann")"#, "c"),
        ("*nning | *a*", "abcd"),
        ("$word", "d"),
        ("%cat%", "d"),
        ("%hta%", ""),
        ("@name:%%%rnin%%%", "abd"),
        (r"@tags:{x\,y}", "a"),
        ("@tags:{x}", ""),
        (r"@tags:{ A\@b\.c }", "a"),
        ("@tags:{*.c}", "a"),
        ("@code:{ab}", ""),
        ("@code:{Ab} @code:{c}", "b"),
        ("@new:{True}", "a"),
        ("@size:[2 8]", "b"),
        ("@size:[(5 +inf]", "a"),
        ("@size:[-inf (1]", "c"),
        ("@size:[0]", "c"),
        ("@size:[9 1]", ""),
        ("@size:[-$five $five]", "abc"),
        ("@size>=5", "ab"),
        ("@size != 5", "acd"),
        ("@v:[VECTOR_RANGE 0.1 $east]", "c"),
        ("red=>[KNN 5 @v $east EF_RUNTIME 10]", "d"),
        ("*=>[KNN 1 @w $east]", "c"),
    ] {
        assert_eq!(keys(&records, query, "DIALECT 2"), expected, "{query}");
    }
    assert_eq!(keys(&records, "@name:shoes", "VERBATIM"), "a");
}

#[test]
fn the_dialects_differ_in_precedence_and_the_first_is_the_default() {
    let records = shop();
    for (query, first, second) in [
        ("@name:shoe very", "", "b"),
        ("-red shoe", "cd", ""),
        ("-@new:{true} @size:[5]", "abcd", "b"),
        ("@name:hat|very", "d", "bd"),
        ("@name:hat|@notes:very", "d", "bd"),
        ("@name:shoe ver*", "b", ""),
        ("-hat -red", "c", "c"),
        ("~hat red", "abcd", "abd"),
        ("'shoes'", "ab", "a"),
        ("@new:{true}|hat", "a", "ad"),
        ("@size:[5] @name:red | @name:hat", "", "d"),
    ] {
        let found = ["", "DIALECT 1", "DIALECT 2"].map(|option| keys(&records, query, option));
        assert_eq!(found, [first, first, second], "{query}");
    }
    // A parameter without `DIALECT` selects dialect 2, because only Valkey's clients send such
    // queries.
    let found =
        ["", "DIALECT 1"].map(|option| keys(&records, "-@new:{true} @size:[$five]", option));
    assert_eq!(found, ["b", "abcd"]);
}

#[test]
fn slop_and_inorder_constrain_the_positions_of_an_intersections_words() {
    let records = shop();
    for (query, options, expected) in [
        ("@name:(shoes red)", "SLOP 0", ""),
        ("@name:(shoes red)", "SLOP 1", "a"),
        ("@name:(shoes red)", "SLOP 1 INORDER", ""),
        ("@name:(shoes red)=>{$slop: 1}", "SLOP 0", "a"),
        ("(red (run|hat))=>{$slop: 0; $inorder: true}", "", "ad"),
        ("red @size:[1] -hat run", "SLOP 0", "a"),
        ("ann very", "SLOP 0", "b"),
        ("@notes:(red shoe)", "SLOP 98", ""),
        ("@notes:(red shoe)", "SLOP 99", "b"),
    ] {
        assert_eq!(keys(&records, query, &format!("{options} DIALECT 2")), expected, "{query}");
    }
}

#[test]
fn an_optional_word_adds_to_the_score_and_a_weight_multiplies_it() {
    let records = shop();
    let best = |query| {
        let hit = search(&records, query, "WITHSCORES DIALECT 2").unwrap().hits.remove(0);
        (hit.key.into_owned(), hit.score)
    };
    assert_eq!(best("red").0, b"d");
    assert_eq!(best("red ~running"), best("red running"));
    assert_eq!(best("(hat=>{$weight: 4})=>{$weight: 0.5}").1, 2.0 * best("hat").1);
}

#[test]
fn a_null_survives_the_wire_format_and_is_left_out_for_older_servers() {
    let mut part = search(&shop(), "*", "RETURN 3 name $.more.x[1] $.more.x[0]").unwrap();
    let bytes_of = |part: &Part| {
        let mut bytes = Vec::new();
        part.put(&mut bytes);
        bytes
    };
    assert_eq!(part.hits[3].content[1], (b"$.more.x[1]".to_vec(), None));
    assert_eq!(Part::take(&mut &*bytes_of(&part)).as_ref(), Some(&part));
    part.drop_nulls();
    let without = search(&shop(), "*", "RETURN 2 name $.more.x[0]").unwrap();
    assert_eq!(bytes_of(&part), bytes_of(&without));
}

#[test]
fn a_definition_with_a_tilde_at_the_end_of_a_name_keeps_its_meaning() {
    let records = Records::new(&words_of("ON JSON SCHEMA $.a~.b~ AS t TAG"));
    records.put("a", Body::Json(r#"{"a~":{"b~":"x"}}"#.into()), None);
    assert_eq!(keys(&records, "@t:{x}", ""), "a");
}

#[test]
fn hits_are_sorted_by_the_first_value_of_an_array() {
    let records = Records::new(&words_of("ON JSON SCHEMA $[*] AS t TAG"));
    for (key, text) in [("a", r#"["m","A"]"#), ("b", "[]"), ("c", r#"["Z","z"]"#), ("d", r#"[""]"#)]
    {
        records.put(key, Body::Json(text.into()), None);
    }
    let hits = search(&records, "*", "SORTBY t").unwrap().hits;
    assert_eq!(hits.iter().map(|hit| &*hit.key).collect::<Vec<_>>(), [b"d", b"c", b"a", b"b"]);
}

#[test]
fn a_hit_has_the_values_that_the_return_option_asks_for() {
    let records = shop();
    for (query, options, expected) in [
        ("@new:{true}", "RETURN 6 new size AS s id $.w", "new=1 s=[1,9] $.w=[2,0]"),
        (
            "hat",
            "RETURN 4 $.more $.more.x[1] name name",
            r#"$.more={"x":[1.5,null]} $.more.x[1]=null name=red hat"#,
        ),
        ("hat=>[KNN 1 @v $east]", "RETURN 1 __v_score", "__v_score=0.292893230915"),
        ("*=>[KNN 1 @w $east]=>{$yield_distance_as: d}", "RETURN 1 d", "d=-2"),
        ("@v:[VECTOR_RANGE 0 $east]=>{$YIELD_DISTANCE_AS: d; $EPSILON: 0.1}", "RETURN 1 d", "d=0"),
        ("hat", "RETURN 0", ""),
    ] {
        let content = search(&records, query, options).unwrap().hits.remove(0).content;
        let pairs = content
            .into_iter()
            .map(|(name, value)| [name, value.unwrap_or("null".into())].join(&b'='));
        assert_eq!(String::from_utf8(pairs.collect::<Vec<_>>().join(&b' ')).unwrap(), expected);
    }
}

#[test]
fn the_error_for_an_invalid_search_gives_the_offset_or_names_the_feature() {
    let records = shop();
    for (query, options, expected) in [
        ("red (hat", "", "Syntax error at offset 8: the query ends too early"),
        ("red) x", "", "Syntax error at offset 3: unexpected `) x`"),
        ("red @nope:x", "", "Syntax error at offset 5: Unknown field `nope`"),
        ("@tags:x", "", "Syntax error at offset 6: expected { for a TAG field"),
        ("@tags:{x|}", "", "Syntax error at offset 9: a tag is empty"),
        ("@size:[1 x]", "", "Syntax error at offset 9: expected a number"),
        ("\"red", "", "Syntax error at offset 0: a quote is not closed"),
        ("$nope", "", "Syntax error at offset 5: No such parameter `nope`"),
        ("*=>[KNN 1 @name $east]", "", "Syntax error at offset 15: KNN needs a VECTOR field"),
        ("*=>[KNN 1 @v $word]", "", "the vector has 3 bytes, and must be 2 finite numbers"),
        ("%%red%", "", "Syntax error at offset 6: expected %"),
        ("%%%%red%%%%", "", "Syntax error at offset 3: unexpected `%red"),
        ("@name:*", "", "Syntax error at offset 6: * stands for all documents"),
        ("@tags:{w'x?'}", "", "wildcard matching with w'…' is not supported"),
        ("ismissing(@tags)", "", "offset 0: ismissing needs INDEXMISSING for `tags`"),
        ("@tags:{''}", "", "a search for an empty value needs INDEXEMPTY"),
        ("@name:\"\"", "", "a search for an empty value needs INDEXEMPTY"),
        ("*", "GEOFILTER name 1 2 3 km", "GEOFILTER: `name` is no GEO field"),
        ("*", "GEOFILTER name 1 86 3 km", "a latitude within ±85.05112878"),
        ("*", "GEOFILTER name 1 2 0 km", "needs a radius above 0"),
        ("*", "GEOFILTER name 1 2 3 yd", "needs the unit m, km, mi or ft"),
        ("red=>{$phonetic: true}", "", "the attribute $PHONETIC is not supported"),
        ("red=>{$weight: 1000001}", "", "$weight needs a number from 0 to 1000000"),
        ("(red=>[KNN 1 @v $east])", "", "KNN inside a query is not supported"),
        ("red (hat|\"red shoe\")", "SLOP 1", "SLOP or INORDER around several words"),
        ("*", "SLOP x", "SLOP needs a whole number"),
        ("*", "INKEYS 1 a", "the option INKEYS is not supported"),
        ("*", "DIALECT 3", "DIALECT 3 is not supported"),
        ("*", "SCORER HAMMING", "SCORER HAMMING is not supported"),
        ("*", "SORTBY v", "SORTBY: `v` is a VECTOR field"),
        ("*", "LIMIT 1 1000000", "LIMIT needs a whole number from 0 to 999999"),
        ("*", "RETURN 2 name", "RETURN announces 2 arguments, but has fewer"),
        ("*", "RETURN 1 $.[", "$.[: invalid path at position"),
    ] {
        let error = search(&records, query, options).unwrap_err();
        assert!(error.contains(expected), "{query} {options}: {error}");
    }
}

#[test]
fn a_query_may_reach_each_limit_but_not_pass_it() {
    let records = shop();
    let nested = |depth| format!("{}red{}", "(".repeat(depth), ")".repeat(depth));
    let listed = |count| format!("@tags:{{{}}}", vec!["x"; count].join("|"));
    let padded = |len| format!("*{}", " ".repeat(len - 1));
    let queries: [(&dyn Fn(usize) -> String, _); 3] =
        [(&nested, DEPTH_MAX), (&listed, TERM_COUNT_MAX), (&padded, QUERY_LEN_MAX)];
    for (query_of, limit) in queries {
        assert!(search(&records, &query_of(limit), "").is_ok());
        assert!(search(&records, &query_of(limit + 1), "").unwrap_err().contains("at most"));
    }
}

#[test]
fn the_error_for_an_invalid_definition_names_the_problem() {
    for (definition, expected) in [
        ("ON HASH", "SCHEMA is missing"),
        ("SCHEMA", "SCHEMA needs a value"),
        ("SCHEMA a", "the field a has no type"),
        ("SCHEMA a TAG a TEXT", "Duplicate field in schema - a"),
        ("SCHEMA a GEOSHAPE", "the type GEOSHAPE of a is not supported"),
        ("SCHEMA a NUMERIC INDEXEMPTY", "INDEXEMPTY needs a TAG or TEXT field"),
        ("SCHEMA a TAG INDEXMISSING NOINDEX", "the field a has both NOINDEX and INDEXMISSING"),
        ("FILTER x SCHEMA a TAG", "the option FILTER is not supported"),
        ("SCHEMA a TAG SEPARATOR ab", "SEPARATOR needs a single character"),
        ("SCHEMA a VECTOR FLAT 2 TYPE INT8", "TYPE INT8 is not supported"),
        ("SCHEMA a VECTOR FLAT 2 DIM 2", "VECTOR needs TYPE, DIM and DISTANCE_METRIC"),
        ("SCORE 2 SCHEMA a TAG", "SCORE needs a number from 0 to 1"),
    ] {
        let error = Schema::parse(&slices(&words_of(definition))).unwrap_err();
        assert_eq!(error.to_string(), expected);
    }
}

#[test]
fn the_fuzzers_corpus_and_random_changes_of_it_pass_its_check() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fuzz/corpus/query");
    let read = |entry: std::io::Result<std::fs::DirEntry>| std::fs::read(entry?.path());
    let mut inputs: Vec<_> =
        std::fs::read_dir(folder).unwrap().map(|it| read(it).unwrap()).collect();
    inputs.sort();
    assert!(!inputs.is_empty());
    let mut rng = fastrand::Rng::with_seed(1);
    for input in &inputs {
        crate::fuzz::check(input);
        for _ in 0..300 {
            let other = &inputs[rng.usize(..inputs.len())];
            let spliced =
                [&input[..rng.usize(..=input.len())], &other[rng.usize(..=other.len())..]];
            crate::fuzz::check(&spliced.concat());
        }
    }
}

#[test]
fn vectors_keep_their_numbers_across_blocks_and_reused_rows() {
    let dimension = search::limits::DIMENSION_MAX;
    let schema = format!("SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM {dimension} DISTANCE_METRIC L2");
    let records = Records::new(&words_of(&schema));
    let vector = |number: u8| f32::from(number).to_le_bytes().repeat(dimension);
    for shift in [100, 0] {
        for number in 0..20 {
            let body = Body::Hash(vec![(b"v".to_vec(), vector(number + shift))]);
            records.put(&number.to_string(), body, None);
        }
        for number in [0, 7, 8, 19] {
            let query = vec![b"@v:[VECTOR_RANGE 0 $v]".to_vec()];
            let args = [query, words_of("NOCONTENT PARAMS 2 v"), vec![vector(number + shift)]];
            let request = records.request(&args.concat()).unwrap();
            let hits = records.search(&records.whole(&request)).unwrap().hits;
            let keys: Vec<_> = hits.iter().map(|hit| &*hit.key).collect();
            assert_eq!(keys, [number.to_string().as_bytes()]);
        }
    }
}
