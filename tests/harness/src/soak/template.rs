//! Templates: text with variables. A template either builds a request, or is matched against a
//! reply.
//!
//! | in a template | stands for |
//! |---|---|
//! | `<name>` | the variable's value |
//! | `<?name>` | in a reply: a word, which becomes the variable's value |
//! | `…` | in a reply: any bytes |
//! | a space | in a reply: a space, or CR LF |

use std::collections::HashMap;

/// The values of variables, by name.
pub type Variables = HashMap<String, Vec<u8>>;

#[derive(Debug)]
enum Part {
    Text(String),
    Variable(String),
    Capture(String),
    Any,
    Gap,
}

/// A parsed template.
#[derive(Debug)]
pub struct Template {
    /// The template's source text.
    pub text: String,
    parts: Vec<Part>,
}

impl Template {
    pub fn new(text: &str) -> Self {
        let (mut parts, mut rest) = (Vec::new(), text);
        while !rest.is_empty() {
            let (part, after) = first_part(rest);
            parts.push(part);
            rest = after;
        }
        Self { text: text.to_owned(), parts }
    }

    /// Returns the names of the variables that the template reads.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Variable(name) => Some(name.as_str()),
            _ => None,
        })
    }

    /// Returns the text with the variables' values filled in.
    pub fn fill(&self, variables: &Variables) -> Vec<u8> {
        let pieces = self.parts.iter().map(|part| match part {
            Part::Text(text) => text.as_bytes(),
            Part::Variable(name) => &variables[name],
            Part::Gap => b" ",
            Part::Capture(_) | Part::Any => panic!("`{}` is no request", self.text),
        });
        pieces.collect::<Vec<_>>().concat()
    }

    /// Returns whether the template matches the whole `reply`, and sets the variables that it
    /// captures.
    pub fn matches(&self, reply: &[u8], variables: &mut Variables) -> bool {
        matches(&self.parts, reply, variables)
    }
}

fn first_part(text: &str) -> (Part, &str) {
    if let Some((name, rest)) = text.strip_prefix('<').and_then(|rest| rest.split_once('>')) {
        let capture = name.strip_prefix('?').map(|name| Part::Capture(name.to_owned()));
        return (capture.unwrap_or_else(|| Part::Variable(name.to_owned())), rest);
    }
    match (text.strip_prefix('…'), text.strip_prefix(' ')) {
        (Some(rest), _) => (Part::Any, rest),
        (_, Some(rest)) => (Part::Gap, rest),
        _ => {
            let len = text.find(['<', '…', ' ']).unwrap_or(text.len());
            assert!(len > 0, "`{text}` lacks a `>`");
            (Part::Text(text[..len].to_owned()), &text[len..])
        }
    }
}

fn matches(parts: &[Part], bytes: &[u8], variables: &mut Variables) -> bool {
    let Some((part, parts)) = parts.split_first() else { return bytes.is_empty() };
    let rest = match part {
        Part::Text(text) => bytes.strip_prefix(text.as_bytes()),
        Part::Variable(name) => bytes.strip_prefix(variables[name].as_slice()),
        Part::Gap => bytes.strip_prefix(b" ").or_else(|| bytes.strip_prefix(b"\r\n")),
        Part::Capture(name) => {
            let len = bytes.iter().take_while(|byte| !byte.is_ascii_whitespace()).count();
            variables.insert(name.clone(), bytes[..len].to_vec());
            (len > 0).then(|| &bytes[len..])
        }
        // Try the longest match first, because a wildcard is usually followed only by the end of
        // the reply.
        Part::Any => {
            return (0..=bytes.len()).rev().any(|len| matches(parts, &bytes[len..], variables));
        }
    };
    rest.is_some_and(|rest| matches(parts, rest, variables))
}
