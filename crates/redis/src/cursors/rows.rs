//! Writes the rows of an aggregation, in RESP2 or RESP3.

use std::time::Duration;

use resp::{Protocol, Writer};
use search::aggregate::{Row, Table, Value};

use crate::base::digits::count;

/// Writes the reply for some rows of a table.
pub(crate) fn write_rows(table: &Table, rows: &[Row], out: &mut Writer<'_>) {
    let total = total_of(table);
    if out.protocol() == Protocol::Resp2 {
        out.array(1 + rows.len());
        out.integer(total);
        rows.iter().for_each(|row| write_row(table, row, out));
        return;
    }
    out.map(5);
    out.simple("attributes");
    out.array(0);
    out.simple("format");
    out.simple("STRING");
    out.simple("results");
    out.array(rows.len());
    for row in rows {
        out.map(2);
        out.simple("extra_attributes");
        write_row(table, row, out);
        out.simple("values");
        out.array(0);
    }
    out.simple("total_results");
    out.integer(total);
    out.simple("warning");
    out.array(0);
}

/// Writes the reply of `FT.HYBRID`. `took` is the execution time to report.
pub(crate) fn write_hybrid(table: &Table, took: Duration, out: &mut Writer<'_>) {
    out.map(4);
    out.simple("total_results");
    out.integer(total_of(table));
    out.simple("results");
    out.array(table.rows.len());
    table.rows.iter().for_each(|row| write_row(table, row, out));
    out.simple("warnings");
    out.array(0);
    out.simple("execution_time");
    out.double(&format!("{:.3}", took.as_secs_f64() * 1000.0));
}

fn total_of(table: &Table) -> i64 {
    count(table.total.try_into().unwrap_or(usize::MAX))
}

fn write_row(table: &Table, row: &Row, out: &mut Writer<'_>) {
    let properties = table.properties(row);
    out.map(properties.len());
    for (name, value) in properties {
        out.bulk(name);
        write_value(value, out);
    }
}

fn write_value(value: &Value, out: &mut Writer<'_>) {
    match value {
        Value::Null => out.null(),
        Value::Number(_) | Value::Text(_) => out.bulk(value.to_text()),
        Value::List(items) => {
            out.array(items.len());
            items.iter().for_each(|item| write_value(item, out));
        }
    }
}
