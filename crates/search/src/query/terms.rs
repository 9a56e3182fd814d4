//! Parses the conditions on texts: words, phrases and fuzzy words.

use std::sync::Arc;

use super::parser::{Parser, Texts};
use super::scanner::Scanner;
use super::tokens::{Form, Term, Token};
use super::{Dialect, Fit, Mark, Node, Parameters, Pattern, Word};
use crate::error::{Error, Result};
use crate::limits::{EDIT_COUNT_MAX, TERM_COUNT_MAX};
use crate::schema::{Field, Kind};
use crate::words::{self, lowercase, unescape};

/// The name in error messages for Redis's wildcard patterns, which Ringcask lacks.
pub(super) const WILDCARDS: &str = "wildcard matching with w'…'";

impl<'a> Parser<'a> {
    /// Refuses input that Redis would treat as an operator here, and that would otherwise be parsed
    /// as a word.
    fn check_supported(&self) -> Result<()> {
        if let [b'w', b'\'' | b'"', ..] = self.scanner.rest()
            && self.settings.dialect == Dialect::Two
        {
            return Err(Error::Unsupported(WILDCARDS.into()));
        }
        Ok(())
    }

    /// Parses a term or a star. In dialect 1, consecutive plain words are one operand.
    pub(super) fn terms(&mut self, texts: &Texts) -> Result<Option<Node>> {
        let is_phrase = self.scanner.peek_token().plain_form() == Some(Form::Quoted);
        let node = self.first_terms(texts)?;
        if self.settings.dialect == Dialect::One
            && !is_phrase
            && matches!(self.scanner.peek_token(), Token::Term(_))
            && self.scanner.rest().first().is_some_and(|byte| words::is_in_word(*byte))
        {
            self.row_break = Some(self.scanner.offset);
        }
        Ok(node)
    }

    fn first_terms(&mut self, texts: &Texts) -> Result<Option<Node>> {
        let next = self.scanner.peek_token();
        self.check_supported()?;
        match next {
            Token::Sign(b'*') if texts.are_named => {
                Err(self.scanner.error("* stands for all documents, and not for a field's words"))
            }
            Token::Sign(b'*') => {
                self.scanner.take_token();
                self.count_term(0)?;
                Ok(Some(Node::All))
            }
            Token::Sign(b'%') => self.fuzzy_word(texts).map(Some),
            Token::Term(_) if self.settings.dialect == Dialect::One && self.is_in_row(next) => {
                let terms = self.row()?;
                let mut nodes = Vec::new();
                for term in terms {
                    nodes.extend(self.term(term, texts)?);
                }
                Ok(self.intersection(nodes))
            }
            Token::Term(term) => {
                self.scanner.take_token();
                self.term(term, texts)
            }
            _ => Err(self.unexpected()),
        }
    }

    /// Returns whether a token can be part of a run of words: a plain number, or a plain word that
    /// is not a stop word.
    pub(super) fn is_in_row(&self, token: Token<'_>) -> bool {
        match token {
            Token::Term(term @ Term { form: Form::Word | Form::Number, fit: Fit::Whole, .. }) => {
                !self.schema.is_stop_word(&lowercase(term.text))
            }
            _ => false,
        }
    }

    /// Takes consecutive plain words. As in Redis, only the first two may be numbers.
    fn row(&mut self) -> Result<Vec<Term<'a>>> {
        let mut terms = Vec::new();
        while let next @ Token::Term(term) = self.scanner.peek_token()
            && self.is_in_row(next)
            && (terms.len() < 2 || term.form == Form::Word)
            && terms.len() <= TERM_COUNT_MAX
        {
            self.check_supported()?;
            self.scanner.take_token();
            terms.push(term);
        }
        Ok(terms)
    }

    /// Returns the unescaped bytes of a term. Backslashes are escapes in a parameter's value too.
    pub(super) fn text_of(&mut self, term: Term<'_>) -> Result<Vec<u8>> {
        if term.form != Form::Parameter {
            return Ok(unescape(term.text));
        }
        let value = self.scanner.value_of(term.text)?;
        let text = unescape(value);
        if text != value {
            self.novelty = Some("a parameter with a backslash");
        }
        Ok(text)
    }

    fn term(&mut self, term: Term<'_>, texts: &Texts) -> Result<Option<Node>> {
        if term.form == Form::Quoted && term.fit == Fit::Whole {
            return self.phrase(term.text, texts);
        }
        if term.form == Form::Number && !term.text.iter().all(u8::is_ascii_alphanumeric) {
            self.novelty = Some("a number with a sign or a point among words");
        }
        let text = lowercase(&self.text_of(term)?);
        if term.fit != Fit::Whole {
            return self.word(Pattern { text, fit: term.fit, stem: None }, texts).map(Some);
        }
        if text.is_empty() {
            return self.empty_text(texts).map(Some);
        }
        if term.form != Form::Parameter && self.schema.is_stop_word(&text) {
            self.count_term(text.len())?;
            return Ok(None);
        }
        let stem = self.has_stems(texts).then(|| self.schema.stem_of(&text));
        self.word(Pattern { text, fit: Fit::Whole, stem }, texts).map(Some)
    }

    /// Returns whether words are stemmed. As in Redis, they are stemmed in all of `texts`, unless
    /// every field is named and has `NOSTEM`.
    fn has_stems(&self, texts: &Texts) -> bool {
        let is_stemmed = |field: &Field| matches!(field.kind, Kind::Text { is_stemmed: true, .. });
        let mut fields = texts.fields.iter().filter_map(|it| self.schema.fields.get(*it));
        !self.settings.is_verbatim && (!texts.are_named || fields.any(is_stemmed))
    }

    fn word(&mut self, pattern: Pattern, texts: &Texts) -> Result<Node> {
        self.count_term(pattern.text.len() + size_of_val(&*texts.fields))?;
        if pattern.text.is_empty() {
            return Err(self.scanner.error("* and % need a word that is not empty"));
        }
        Ok(Node::Word(Word { fields: Arc::clone(&texts.fields), pattern, weight: 1.0 }))
    }

    /// Returns the condition for `""`. As in Redis, `INDEXEMPTY` is required only if the fields are
    /// named.
    fn empty_text(&mut self, texts: &Texts) -> Result<Node> {
        if texts.are_named {
            self.check_indexes_empty(&texts.fields)?;
        }
        self.count_term(size_of_val(&*texts.fields))?;
        self.novelty = Some("a search for an empty text");
        Ok(Node::Marked { fields: texts.fields.to_vec(), mark: Mark::Empty })
    }

    /// Refuses a search for an empty value in some fields, unless one of them has `INDEXEMPTY`.
    pub(super) fn check_indexes_empty(&self, fields: &[usize]) -> Result<()> {
        if !fields.iter().filter_map(|it| self.schema.fields.get(*it)).any(|it| it.indexes_empty) {
            return Err(self.scanner.error("a search for an empty value needs INDEXEMPTY"));
        }
        Ok(())
    }

    /// Parses a word with one to three `%` on each side.
    fn fuzzy_word(&mut self, texts: &Texts) -> Result<Node> {
        self.novelty = Some("fuzzy matching with %");
        let mut edit_count = 0;
        while edit_count < EDIT_COUNT_MAX && self.scanner.take_sign(b'%') {
            edit_count += 1;
        }
        let Token::Term(term @ Term { fit: Fit::Whole, .. }) = self.scanner.peek_token() else {
            return Err(self.unexpected());
        };
        self.scanner.take_token();
        if !(0..edit_count).all(|_| self.scanner.take_sign(b'%')) {
            return Err(self.scanner.error("expected %"));
        }
        let text = lowercase(&self.text_of(term)?);
        self.word(Pattern { text, fit: Fit::Fuzzy(edit_count), stem: None }, texts)
    }

    /// Parses the text of a quoted phrase.
    fn phrase(&mut self, text: &[u8], texts: &Texts) -> Result<Option<Node>> {
        if text.is_empty() {
            return self.empty_text(texts).map(Some);
        }
        let mut words = Vec::new();
        match self.settings.dialect {
            // A number keeps its sign and its point, as it does outside of quotes.
            Dialect::One => {
                let parameters = &Parameters::new();
                let mut scanner = Scanner::new(text, parameters, Dialect::One);
                while scanner.peek_token() != Token::End {
                    if let Token::Term(term) = scanner.take_token() {
                        words.push(lowercase(&unescape(term.text)));
                    }
                }
            }
            Dialect::Two => words::split(text, |word| words.push(word.to_vec())),
        }
        for word in &words {
            self.count_term(word.len() + size_of_val(&*texts.fields))?;
        }
        words.retain(|word| !self.schema.is_stop_word(word));
        Ok((!words.is_empty()).then(|| Node::Phrase { fields: Arc::clone(&texts.fields), words }))
    }
}
