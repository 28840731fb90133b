//! The grammar: reads tokens into definitions, within the limits.

use super::fault::{Fault, Origin};
use super::include::{Files, Form, Include};
use super::lexer::{BARE_CR, Kind, Lexer, Token};
use super::limits::{DEPTH_MAX, OBJECT_BYTES, OBJECTS_MAX, VALUE_BYTES, VALUES_MAX, allocate};
use super::tree::{Assignment, Definition, Fields, Key, Node, Substitution, assign, merge};
use hocon::{ScalarType, ScalarValue};
use std::collections::BTreeSet;

/// The state that the texts of one configuration share.
#[derive(Default)]
pub(super) struct Loader {
    /// Without it, includes are refused.
    pub(super) files: Option<Files>,
    /// The names that substitutions may look up in the environment.
    pub(super) variables: BTreeSet<String>,
    /// Bytes of all texts.
    pub(super) bytes: usize,
    /// The path of the field that is being read.
    pub(super) path: Vec<Key>,
    /// How much of `path` is the place where the current file was included.
    pub(super) mount: usize,
    /// Chooses the assignments that are listed, by the last part of their key.
    pub(super) filter: Option<fn(&str) -> bool>,
    pub(super) assignments: Vec<Assignment>,
    lists: usize,
    values: usize,
    objects: usize,
    substitutions: usize,
}

impl Loader {
    /// Adds the definitions of a text to an object.
    pub(super) fn add(&mut self, text: &str, source: usize, to: &mut Fields) -> Result<(), Fault> {
        self.bytes += text.len();
        let mut lexer = Lexer::new(text, source);
        let next = lexer.next()?;
        let loader = self;
        Parser {
            lexer,
            next,
            loader,
        }
        .document(to)
    }

    /// Counts values and objects before they are made.
    pub(super) fn count(&mut self, values: usize, objects: usize, at: Origin) -> Result<(), Fault> {
        self.values += values;
        self.objects += objects;
        let excess = if self.values > VALUES_MAX {
            format!("{VALUES_MAX} values")
        } else if self.objects > OBJECTS_MAX {
            format!("{OBJECTS_MAX} objects (each dot in a key makes one)")
        } else {
            return allocate(values * VALUE_BYTES + objects * OBJECT_BYTES);
        };
        Err(Fault::at(at, format!("the text has more than {excess}")))
    }

    /// Refuses `levels` more levels below the current field if they are too deep.
    pub(super) fn check_depth(&self, levels: usize, at: Origin) -> Result<(), Fault> {
        if self.path.len() + self.lists + levels <= DEPTH_MAX {
            return Ok(());
        }
        Err(Fault::at(at, super::too_deep()))
    }
}

struct Parser<'t, 'l> {
    lexer: Lexer<'t>,
    next: Token<'t>,
    loader: &'l mut Loader,
}

impl<'t> Parser<'t, '_> {
    fn advance(&mut self) -> Result<Token<'t>, Fault> {
        let following = self.lexer.next()?;
        Ok(std::mem::replace(&mut self.next, following))
    }

    /// Consumes the next token if it is this one.
    fn eat(&mut self, kind: &Kind<'_>) -> Result<bool, Fault> {
        let found = self.next.kind == *kind;
        if found {
            self.advance()?;
        }
        Ok(found)
    }

    /// Skips line ends and says whether there was one.
    fn newlines(&mut self) -> Result<bool, Fault> {
        let found = self.next.kind == Kind::Newline;
        while self.eat(&Kind::Newline)? {}
        Ok(found)
    }

    /// Skips what separates two fields or elements and says whether there was any.
    fn separator(&mut self) -> Result<bool, Fault> {
        let found = self.newlines()? | self.eat(&Kind::Mark(','))?;
        self.newlines()?;
        Ok(found)
    }

    /// An error about the next token. It never quotes a string, which may be a password.
    fn expected(&self, what: &str) -> Fault {
        let found = match self.next.kind {
            Kind::Quoted(_) => "a quoted string".to_owned(),
            Kind::Bare(..) => "unquoted text".to_owned(),
            Kind::Substitution { .. } => "a substitution".to_owned(),
            Kind::Mark(mark) => format!("`{mark}`"),
            Kind::Append => "`+=`".to_owned(),
            Kind::Newline => "the end of the line".to_owned(),
            Kind::End => "the end of the text".to_owned(),
        };
        Fault::at(self.next.origin, format!("expected {what}, found {found}"))
    }

    /// The error for a token that neither continues nor closes an object or list.
    fn not_closed(&self, open: Option<(char, Origin)>) -> Fault {
        let at = self.next.origin;
        let message = match (&self.next.kind, open) {
            _ if self.next.space.contains('\r') && self.next.kind != Kind::End => BARE_CR.into(),
            (Kind::End, Some((mark, at))) => {
                return Fault::at(at, format!("this `{mark}` is never closed"));
            }
            (Kind::Mark(mark @ ('}' | ']')), None) => {
                format!("this `{mark}` closes nothing: remove it, or add its opening bracket")
            }
            (Kind::Mark(mark @ ('}' | ']')), Some((open, Origin { line, .. }))) => {
                format!("this `{mark}` does not match the `{open}` on line {line}")
            }
            (Kind::Mark(mark @ (':' | '=')), _) => format!(
                "`{mark}` in a value: write the value in double quotes, or a comma before the next key"
            ),
            _ => return self.expected("a comma or a new line"),
        };
        Fault::at(at, message)
    }

    fn document(&mut self, to: &mut Fields) -> Result<(), Fault> {
        self.newlines()?;
        let origin = self.next.origin;
        if self.next.kind == Kind::Mark('[') {
            return Err(Fault::at(origin, "the text must be an object, not a list"));
        }
        if !self.eat(&Kind::Mark('{'))? {
            return self.fields(to, None);
        }
        self.fields(to, Some(('{', origin)))?;
        self.newlines()?;
        match self.next.kind {
            Kind::End => Ok(()),
            Kind::Mark('}' | ']') => Err(self.not_closed(None)),
            _ => Err(self.expected("nothing after the `}` that closes the outermost object")),
        }
    }

    /// Fields up to the brace that closes `open`, or else to the end of the text.
    fn fields(&mut self, to: &mut Fields, open: Option<(char, Origin)>) -> Result<(), Fault> {
        let close = open.map_or(Kind::End, |_| Kind::Mark('}'));
        self.newlines()?;
        let mut separated = true;
        while !self.eat(&close)? {
            match self.next.kind {
                _ if !separated => return Err(self.not_closed(open)),
                Kind::End | Kind::Mark('}' | ']') => return Err(self.not_closed(open)),
                Kind::Bare("include", _) => self.include(to)?,
                _ => self.field(to)?,
            }
            separated = self.separator()?;
        }
        Ok(())
    }

    fn field(&mut self, to: &mut Fields) -> Result<(), Fault> {
        let origin = self.next.origin;
        let keys = self.path("a key")?;
        self.loader.check_depth(keys.len(), origin)?;
        self.loader.count(0, keys.len() - 1, origin)?;
        let depth = self.loader.path.len();
        self.loader.path.extend(keys.iter().cloned());
        self.newlines()?;
        let mut value = match self.next.kind {
            Kind::Mark('{') => self.piece()?,
            Kind::Mark(':' | '=') => {
                self.advance()?;
                self.value()?
            }
            Kind::Append => self.append()?,
            _ => {
                let message = "this key has no value: write `=`, `:` or `{` after it, or write the \
                               previous value in double quotes if it belongs to that";
                return Err(Fault::at(origin, message));
            }
        };
        if let Some((is_chosen, name)) = self.loader.filter.zip(keys.last())
            && is_chosen(name)
        {
            self.loader.assignments.push(Assignment {
                path: self.loader.path.clone(),
                value: value.assigned(),
                origin,
            });
        }
        self.loader.path.truncate(depth);
        if matches!(value.node, Node::List(_) | Node::Object(_)) {
            value.origin = origin;
        }
        assign(to, keys[0].clone(), value.below(&keys[1..], origin));
        Ok(())
    }

    /// A key or the path of a substitution: at least one part. Dots outside quotes separate parts.
    fn path(&mut self, what: &str) -> Result<Vec<Key>, Fault> {
        let origin = self.next.origin;
        let is_text = |token: &Token<'_>| matches!(token.kind, Kind::Quoted(_) | Kind::Bare(..));
        if !is_text(&self.next) {
            return Err(self.expected(what));
        }
        // Each part, and whether it has quotes, which allow it to be empty.
        let mut parts = Vec::new();
        let mut part = (String::new(), false);
        self.next.space = "";
        while is_text(&self.next) {
            part.0.push_str(self.inner_space()?);
            match self.advance()?.kind {
                Kind::Quoted(text) => part = (part.0 + &text, true),
                Kind::Bare(text, _) => {
                    for (index, between) in text.split('.').take(DEPTH_MAX + 1).enumerate() {
                        if index > 0 {
                            parts.push(std::mem::take(&mut part));
                        }
                        part.0.push_str(between);
                    }
                }
                _ => {}
            }
            if parts.len() >= DEPTH_MAX {
                return Err(Fault::at(origin, super::too_deep()));
            }
        }
        parts.push(part);
        if parts
            .iter()
            .any(|(text, quoted)| text.is_empty() && !quoted)
        {
            let message = "a path begins or ends with a dot, or has two in a row: remove the dot, or \
                           write the key in double quotes";
            return Err(Fault::at(origin, message));
        }
        Ok(parts.into_iter().map(|(text, _)| text.into()).collect())
    }

    /// The white space before the next token, where it becomes a part of a key or value.
    fn inner_space(&self) -> Result<&'t str, Fault> {
        if self.next.space.contains('\r') {
            return Err(Fault::at(self.next.origin, BARE_CR));
        }
        Ok(self.next.space)
    }

    /// `key += value` is `key = ${?key} [value]`.
    fn append(&mut self) -> Result<Definition, Fault> {
        let operator = self.advance()?.origin;
        if self.loader.lists > 0 {
            return Err(Fault::at(operator, "`+=` does not work inside a list"));
        }
        let before = self.loader.substitutions;
        self.loader.lists += 1;
        let value = self.value()?;
        self.loader.lists -= 1;
        let origin = value.origin;
        let own = Substitution {
            appends_constant: before == self.loader.substitutions,
            ..self.substitution(self.loader.path.clone(), true, origin)?
        };
        let pieces = [Node::Substitution(own), Node::List(vec![value])];
        let node = Node::Concatenation(pieces.map(|node| Definition { node, origin }).into());
        Ok(Definition { node, origin })
    }

    /// One value: all pieces up to the end of the line. Pieces that fit together are joined.
    fn value(&mut self) -> Result<Definition, Fault> {
        self.newlines()?;
        let origin = self.next.origin;
        let is_simple = |token: &Token<'_>| {
            matches!(
                token.kind,
                Kind::Quoted(_) | Kind::Bare(..) | Kind::Substitution { .. }
            )
        };
        let mut pieces = Vec::new();
        let mut last = self.piece()?;
        while is_simple(&self.next) || matches!(self.next.kind, Kind::Mark('{' | '[')) {
            let spaced =
                is_simple(&self.next) && !matches!(last.node, Node::List(_) | Node::Object(_));
            let space = if spaced { self.inner_space()? } else { "" };
            let mut piece = self.piece()?;
            match (&mut last.node, &mut piece.node) {
                (Node::Object(left), Node::Object(right)) => merge(left, std::mem::take(right)),
                (Node::List(left), Node::List(right)) => left.append(right),
                (Node::Scalar(left), Node::Scalar(right)) => {
                    left.raw.extend([space, &right.raw]);
                    left.value_type = ScalarType::String;
                }
                _ => {
                    let origin = piece.origin;
                    pieces.push(std::mem::replace(&mut last, piece));
                    if !space.is_empty() {
                        let node = Node::Space(space.to_owned());
                        pieces.push(Definition { node, origin });
                    }
                }
            }
        }
        if pieces.is_empty() {
            return Ok(last);
        }
        pieces.push(last);
        let node = Node::Concatenation(pieces);
        Ok(Definition { node, origin })
    }

    fn piece(&mut self) -> Result<Definition, Fault> {
        let origin = self.next.origin;
        self.loader.count(1, 0, origin)?;
        if let Kind::Mark('}' | ']' | ',' | ':' | '=') | Kind::Append | Kind::End = self.next.kind {
            return Err(self.expected("a value"));
        }
        let node = match self.advance()?.kind {
            Kind::Quoted(text) => Node::Scalar(ScalarValue::string(text.into_owned())),
            Kind::Bare(text, kind) => Node::Scalar(ScalarValue::new(text.to_owned(), kind)),
            Kind::Substitution { optional } => {
                let mut path = self.loader.path[..self.loader.mount].to_vec();
                path.extend(self.path("the path of a substitution")?);
                if !self.eat(&Kind::Mark('}'))? {
                    return Err(self.expected("the `}` that closes the substitution"));
                }
                Node::Substitution(self.substitution(path, optional, origin)?)
            }
            Kind::Mark('[') => Node::List(self.list(origin)?),
            _ => {
                self.loader.check_depth(1, origin)?;
                self.loader.count(0, 1, origin)?;
                let mut fields = Fields::new();
                self.fields(&mut fields, Some(('{', origin)))?;
                Node::Object(fields)
            }
        };
        Ok(Definition { node, origin })
    }

    fn list(&mut self, origin: Origin) -> Result<Vec<Definition>, Fault> {
        self.loader.check_depth(1, origin)?;
        self.loader.lists += 1;
        self.newlines()?;
        let mut items = Vec::new();
        let mut separated = true;
        while !self.eat(&Kind::Mark(']'))? {
            if !separated || matches!(self.next.kind, Kind::End | Kind::Mark('}')) {
                return Err(self.not_closed(Some(('[', origin))));
            }
            items.push(self.value()?);
            separated = self.separator()?;
        }
        self.loader.lists -= 1;
        items.shrink_to_fit();
        Ok(items)
    }

    fn substitution(
        &mut self,
        path: Vec<Key>,
        optional: bool,
        origin: Origin,
    ) -> Result<Substitution, Fault> {
        let loader = &mut *self.loader;
        // The path of a `+=` may be far longer than the text that is written for it.
        let bytes: usize = path.iter().map(|key| key.len()).sum();
        loader.count(path.len() + bytes / 128, 0, origin)?;
        loader.substitutions += 1;
        loader.variables.insert(path[loader.mount..].join("."));
        Ok(Substitution {
            path,
            mount: loader.mount,
            optional,
            appends_constant: false,
        })
    }

    /// `include "name"`, with `file(…)`, `url(…)` or `classpath(…)` and `required(…)` around the name.
    fn include(&mut self, to: &mut Fields) -> Result<(), Fault> {
        let origin = self.advance()?.origin;
        let opening = self.unquoted_words()?;
        let required = opening.starts_with("required(");
        let form = match opening.strip_prefix("required(").unwrap_or(&opening) {
            "" => Some(Form::Name),
            "file(" => Some(Form::File),
            "url(" => Some(Form::Url),
            "classpath(" => Some(Form::ClassPath),
            _ => None,
        };
        let (Some(form), Kind::Quoted(name)) = (form, self.advance()?.kind) else {
            let message = "expected a file name in double quotes after `include`; write a key of \
                           that name as \"include\"";
            return Err(Fault::at(origin, message));
        };
        let mut open = opening.matches('(').count();
        while open > 0 {
            self.newlines()?;
            match self.next.kind {
                Kind::Bare(text @ (")" | "))"), _) if text.len() <= open => open -= text.len(),
                _ => return Err(self.expected("`)`")),
            }
            self.advance()?;
        }
        let include = Include {
            name: &name,
            form,
            required,
            origin,
        };
        self.loader.include(&include, to)
    }

    /// The unquoted text that follows, without white space.
    fn unquoted_words(&mut self) -> Result<String, Fault> {
        let mut words = String::new();
        self.newlines()?;
        while let Kind::Bare(word, _) = self.next.kind {
            words.push_str(word);
            self.advance()?;
            if !word.ends_with('(') {
                // No form ends like this, so the caller refuses it.
                break;
            }
            self.newlines()?;
        }
        Ok(words)
    }
}
