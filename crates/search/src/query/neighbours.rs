//! Parses the two kinds of vector search: nearest neighbours, and all vectors within a radius.
//!
//! ```text
//! filter=>[KNN 10 @field $vector AS name]=>{$YIELD_DISTANCE_AS: name}
//! @field:[VECTOR_RANGE 0.2 $vector]=>{$YIELD_DISTANCE_AS: name}
//! ```

use super::parser::Parser;
use super::{Distance, Node, Origin};
use crate::arguments::parse;
use crate::error::{Error, Result};
use crate::limits::HIT_COUNT_MAX;
use crate::schema::{Kind, VectorKind};
use crate::vector::Floats;

/// The options of approximate searches. They do not affect an exact answer.
const TUNING: [&str; 4] = ["EF_RUNTIME", "EPSILON", "HYBRID_POLICY", "BATCH_SIZE"];

fn check_tuning(option: &str) -> Result<()> {
    if !TUNING.contains(&option) {
        return Err(Error::Unsupported(format!("the option {option}")));
    }
    Ok(())
}

impl Parser<'_> {
    /// Parses the `KNN` clause after a filter's `=>`, and returns the number of neighbours.
    pub(super) fn knn(&mut self) -> Result<usize> {
        self.scanner.expect("[")?;
        self.expect_keyword("KNN")?;
        let count = parse(self.scanner.value()?).filter(|count| *count <= HIT_COUNT_MAX);
        let wrong = || self.scanner.error(format!("KNN needs a count from 0 to {HIT_COUNT_MAX}"));
        let count = count.ok_or_else(wrong)?;
        self.scanner.expect("@")?;
        let (position, field) = self.field()?;
        let Kind::Vector(kind) = &field.kind else {
            return Err(self.scanner.error("KNN needs a VECTOR field"));
        };
        if !field.is_searchable {
            return Err(self.scanner.error("KNN needs a field without NOINDEX"));
        }
        let origin = self.origin(position, kind)?;
        let mut name = [b"__", &*field.name, b"_score"].concat();
        while !self.scanner.take("]") {
            let option = self.scanner.keyword();
            if option.is_empty() {
                return Err(self.unexpected());
            }
            if option == "AS" {
                name = self.scanner.value()?.to_vec();
            } else {
                check_tuning(&option)?;
                self.scanner.value()?;
            }
        }
        let name = self.yielded_name()?.unwrap_or(name);
        self.name_distance(Distance { name, origin })?;
        Ok(count)
    }

    /// Parses what follows the opening bracket of a vector field.
    pub(super) fn vector_range(&mut self, field: usize, kind: &VectorKind) -> Result<Node> {
        self.expect_keyword("VECTOR_RANGE")?;
        let radius = kind.number_type.round_distance(self.number()?);
        if radius < 0.0 {
            return Err(self.scanner.error("the radius is negative"));
        }
        let origin = self.origin(field, kind)?;
        self.scanner.expect("]")?;
        if let Some(name) = self.yielded_name()? {
            self.name_distance(Distance { name, origin: origin.clone() })?;
        }
        Ok(Node::Near { origin, radius })
    }

    fn expect_keyword(&mut self, keyword: &str) -> Result<()> {
        self.scanner.peek();
        let error = self.scanner.error(format!("expected {keyword}"));
        if self.scanner.keyword() == keyword { Ok(()) } else { Err(error) }
    }

    fn origin(&mut self, field: usize, kind: &VectorKind) -> Result<Origin> {
        self.scanner.expect("$")?;
        let bytes = self.scanner.parameter()?;
        self.count_term(bytes.len())?;
        let vector = Floats::from_bytes(bytes, kind).ok_or_else(|| {
            let dimension = kind.dimension;
            let len = bytes.len();
            let number_len = kind.number_type.len();
            let needed = format!("{dimension} finite numbers of {number_len} bytes each");
            self.scanner.error(format!("the vector has {len} bytes, and must be {needed}"))
        })?;
        Ok(Origin { field, vector })
    }

    /// Parses attributes in braces, if any follow. Returns the name that they give the distance.
    fn yielded_name(&mut self) -> Result<Option<Vec<u8>>> {
        let mut name = None;
        for (option, value) in self.attributes()? {
            if option == "YIELD_DISTANCE_AS" {
                name = Some(value.to_vec());
            } else {
                check_tuning(&option)?;
            }
        }
        Ok(name)
    }

    fn name_distance(&mut self, distance: Distance) -> Result<()> {
        if self.distance.replace(distance).is_some() {
            return Err(Error::Unsupported("a second named distance in one query".into()));
        }
        Ok(())
    }
}
