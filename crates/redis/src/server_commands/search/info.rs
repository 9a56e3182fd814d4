//! `FT.INFO`. Client libraries compare their own schema with this reply, so it follows Redis's
//! format.

use resp::{Protocol, Writer};
use search::schema::{Field, KeyType, Kind};
use search::{Schema, Summary};

use super::find;
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::host::IndexQuestion;
use crate::queries::Inquiry;

/// A value of the reply.
enum Value<'a> {
    Text(&'a [u8]),
    Count(u64),
    Number(f64),
    List(Vec<Value<'a>>),
    Map(Vec<(String, Value<'a>)>),
}

fn text(text: &str) -> Value<'_> {
    Value::Text(text.as_bytes())
}

fn texts(texts: &[Vec<u8>]) -> Value<'_> {
    Value::List(texts.iter().map(|text| Value::Text(text)).collect())
}

fn map<'a>(pairs: impl IntoIterator<Item = (&'static str, Value<'a>)>) -> Vec<(String, Value<'a>)> {
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

impl Value<'_> {
    fn write(&self, out: &mut Writer<'_>) {
        match self {
            Self::Text(text) => out.bulk(text),
            Self::Count(count) => out.integer((*count).try_into().unwrap_or(i64::MAX)),
            Self::Number(number) => out.double(&number.to_string()),
            Self::List(items) => {
                out.array(items.len());
                items.iter().for_each(|item| item.write(out));
            }
            Self::Map(pairs) => {
                out.map(pairs.len());
                write_pairs(pairs, out);
            }
        }
    }
}

fn write_pairs(pairs: &[(String, Value<'_>)], out: &mut Writer<'_>) {
    for (name, value) in pairs {
        out.bulk(name);
        value.write(out);
    }
}

/// `FT.INFO index`.
pub(super) fn info(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    // The error contains both wordings that client libraries look for: that of Redis 8.0, and that
    // of Valkey and later versions of Redis.
    let definition = find(call, cx)?.ok_or("ERR Unknown index name: index not found")?;
    let permissions = cx.limited_permissions();
    let question = IndexQuestion { definition: &definition, permissions, hidden_keys: &[] };
    let summary = cx.caches().indexes().summary(question)?;
    let schema = &definition.schema;
    let mut pairs = map([
        ("index_name", Value::Text(&definition.name)),
        ("index_options", Value::List(Vec::new())),
        ("index_definition", Value::Map(describe_keys(schema))),
    ]);
    pairs.extend(map(schema.own_stop_words.iter().map(|words| ("stopwords_list", texts(words)))));
    pairs.extend(describe_state(&summary));

    out.map(pairs.len() + 1);
    write_pairs(&pairs, out);
    out.bulk("attributes");
    out.array(schema.fields.len());
    schema.fields.iter().for_each(|field| write_field(field, out));
    Ok(())
}

fn describe_keys(schema: &Schema) -> Vec<(String, Value<'_>)> {
    map([
        ("key_type", text(if schema.key_type == KeyType::Hash { "HASH" } else { "JSON" })),
        ("prefixes", texts(&schema.prefixes)),
        ("default_language", text(schema.language)),
        ("default_score", Value::Number(schema.score)),
    ])
}

fn describe_state(summary: &Summary) -> Vec<(String, Value<'_>)> {
    let (failed_key, failure) = match &summary.failure {
        Some((key, failure)) => (&**key, &**failure),
        None => (&b"N/A"[..], "N/A"),
    };
    let errors = map([
        ("indexing failures", Value::Count(summary.failure_count)),
        ("last indexing error", text(failure)),
        ("last indexing error key", Value::Text(failed_key)),
        (
            "background indexing status",
            text(if summary.is_unloaded { "OOM failure" } else { "OK" }),
        ),
    ]);
    let unfinished = summary.unfinished_count as f64 / summary.slot_count.max(1) as f64;
    map([
        ("num_docs", Value::Count(summary.document_count)),
        ("total_index_memory_sz_mb", Value::Number(summary.memory_len as f64 / f64::from(1 << 20))),
        ("hash_indexing_failures", Value::Count(summary.failure_count)),
        ("indexing", Value::Count((summary.unfinished_count > 0 && !summary.is_unloaded).into())),
        ("percent_indexed", Value::Number(1.0 - unfinished)),
        ("Index Errors", Value::Map(errors)),
    ])
}

/// Writes a field. In RESP2 its flags follow its pairs, and in RESP3 they are a list.
fn write_field(field: &Field, out: &mut Writer<'_>) {
    let mut pairs = map([
        ("identifier", Value::Text(&field.identifier)),
        ("attribute", Value::Text(&field.name)),
        ("type", text(field.kind.name())),
    ]);
    let mut flags = Vec::new();
    match &field.kind {
        Kind::Tag { separator, is_case_sensitive } => {
            pairs.extend(map([("SEPARATOR", Value::Text(separator.as_slice()))]));
            flags.push(("CASESENSITIVE", *is_case_sensitive));
        }
        Kind::Numeric | Kind::Geo => {}
        Kind::Text { weight, is_stemmed } => {
            pairs.extend(map([("WEIGHT", Value::Number(*weight))]));
            flags.push(("NOSTEM", !is_stemmed));
        }
        Kind::Vector(kind) => {
            pairs.extend(map([
                ("algorithm", text(&kind.algorithm)),
                ("data_type", text(kind.number_type.name())),
                ("dim", Value::Count(kind.dimension as u64)),
                ("distance_metric", text(kind.metric.name())),
            ]));
            for (name, number) in &kind.tuning {
                let name = if name == "M" { name.clone() } else { name.to_ascii_lowercase() };
                pairs.push((name, Value::Number(*number)));
            }
        }
    }
    flags.extend([
        ("SORTABLE", field.is_sortable),
        ("UNF", field.is_sorted_by_case),
        ("NOINDEX", !field.is_searchable),
        ("WITHSUFFIXTRIE", field.has_suffix_option),
        ("INDEXEMPTY", field.indexes_empty),
        ("INDEXMISSING", field.indexes_missing),
    ]);
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| text(flag));
    let flags: Vec<_> = flags.collect();

    if out.protocol() == Protocol::Resp2 {
        out.array(2 * pairs.len() + flags.len());
        write_pairs(&pairs, out);
        flags.iter().for_each(|flag| flag.write(out));
    } else {
        pairs.extend(map([("flags", Value::List(flags))]));
        Value::Map(pairs).write(out);
    }
}
