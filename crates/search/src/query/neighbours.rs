//! Parses the two searches by distance.
//!
//! ```text
//! filter=>[KNN 10 @field $vector AS name]=>{$YIELD_DISTANCE_AS: name}
//! @field:[VECTOR_RANGE 0.2 $vector]=>{$YIELD_DISTANCE_AS: name}
//! ```

use super::parser::Parser;
use super::{Distance, Node, Origin};
use crate::arguments::parse;
use crate::document::{narrow, vector_in};
use crate::error::{Error, Result};
use crate::limits::HIT_COUNT_MAX;
use crate::schema::{Kind, VectorKind};

/// The options of approximate searches. They change no exact answer.
const TUNING: [&str; 4] = ["EF_RUNTIME", "EPSILON", "HYBRID_POLICY", "BATCH_SIZE"];

impl Parser<'_> {
    /// Parses what follows the `=>` behind a filter, and returns the number of neighbours.
    pub(super) fn knn(&mut self) -> Result<usize> {
        if self.scanner.take("{") {
            self.scanner.expect("$")?;
            return Err(Error::Unsupported(format!("the attribute ${}", self.scanner.keyword())));
        }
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
        let origin = self.origin(position, kind)?;
        let mut name = [b"__", &*field.name, b"_score"].concat();
        while !self.scanner.take("]") {
            if let Some(given) = self.option("AS", "")? {
                name = given;
            }
        }
        let name = self.attributes()?.unwrap_or(name);
        self.name_distance(Distance { name, origin })?;
        Ok(count)
    }

    /// Parses what follows the opening bracket of a vector field.
    pub(super) fn vector_range(&mut self, field: usize, kind: &VectorKind) -> Result<Node> {
        self.expect_keyword("VECTOR_RANGE")?;
        let radius = narrow(self.number()?);
        if radius < 0.0 {
            return Err(self.scanner.error("the radius is negative"));
        }
        let origin = self.origin(field, kind)?;
        self.scanner.expect("]")?;
        if let Some(name) = self.attributes()? {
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
        let vector = vector_in(bytes, kind).ok_or_else(|| {
            let dimension = kind.dimension;
            let len = bytes.len();
            let needed = format!("{dimension} finite numbers of 4 bytes each");
            self.scanner.error(format!("the vector has {len} bytes, and must be {needed}"))
        })?;
        Ok(Origin { field, vector })
    }

    /// Parses an option, `joint` and a value. Returns the value if the option is `naming`.
    fn option(&mut self, naming: &str, joint: &str) -> Result<Option<Vec<u8>>> {
        let option = self.scanner.keyword();
        if option.is_empty() {
            return Err(self.unexpected());
        }
        if option != naming && !TUNING.contains(&&*option) {
            return Err(Error::Unsupported(format!("the option {option}")));
        }
        self.scanner.expect(joint)?;
        let value = self.scanner.value()?;
        Ok((option == naming).then(|| value.to_vec()))
    }

    /// Parses attributes in braces, if any follow. Returns the name that they give the distance.
    fn attributes(&mut self) -> Result<Option<Vec<u8>>> {
        let offset = self.scanner.offset;
        if !(self.scanner.take("=>") && self.scanner.take("{")) {
            self.scanner.offset = offset;
            return Ok(None);
        }
        let mut name = None;
        while !self.scanner.take("}") {
            self.scanner.expect("$")?;
            name = self.option("YIELD_DISTANCE_AS", ":")?.or(name);
            self.scanner.take(";");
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
