//! Translates the syntax tree of an expression to `regex_syntax`'s intermediate form.
//!
//! That crate's own translator has no limit on its work. This one counts its steps, and restricts
//! character classes to the alphabet of the names before case folding, which costs a step per
//! character. `\d`, `\s`, `\w` and `\b` are ASCII-only, as in Kafka.

use regex_syntax::ast::{
    self, AssertionKind, Ast, ClassPerlKind, ClassSet, ClassSetBinaryOpKind, ClassSetItem, Flag,
    RepetitionKind, RepetitionRange,
};
use regex_syntax::hir::{
    self, Class, ClassUnicode, ClassUnicodeRange, Dot, Hir, HirKind, Look, Repetition,
};

use super::budget::{PatternError, StepBudget};

/// The steps for looking up a named class.
const LOOKUP_STEPS: usize = 200;
/// The steps for each range of a class that is built, sorted and merged.
const RANGE_STEPS: usize = 16;

/// The characters that the matched names can contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alphabet {
    /// Only ASCII, as in topic names.
    Ascii,
    Unicode,
}

/// Parses and translates an expression. Groups do not capture.
pub(super) fn translate(
    expression: &str,
    alphabet: Alphabet,
    budget: &mut StepBudget,
) -> Result<Hir, PatternError> {
    // Subscriptions have the octal escapes of RE2.
    let mut parser = ast::parse::ParserBuilder::new().octal(true).build();
    let tree = parser.parse(expression).map_err(|error| invalid(error.kind()))?;
    Translator { expression, alphabet, budget, flags: Flags::default() }.node(&tree)
}

fn invalid(reason: &impl ToString) -> PatternError {
    PatternError::Invalid(reason.to_string())
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
}

impl Flags {
    fn apply(&mut self, changes: &ast::Flags) {
        for (flag, state) in [
            (Flag::CaseInsensitive, &mut self.ignores_case),
            (Flag::MultiLine, &mut self.is_multi_line),
            (Flag::DotMatchesNewLine, &mut self.dot_matches_newline),
        ] {
            *state = changes.flag_state(flag).unwrap_or(*state);
        }
    }
}

/// Recurses no deeper than the parser's limit on nesting.
struct Translator<'a> {
    expression: &'a str,
    alphabet: Alphabet,
    budget: &'a mut StepBudget,
    flags: Flags,
}

impl Translator<'_> {
    fn node(&mut self, node: &Ast) -> Result<Hir, PatternError> {
        let class = match node {
            Ast::Empty(_) => return Ok(Hir::empty()),
            Ast::Flags(set) => {
                self.flags.apply(&set.flags);
                return Ok(Hir::empty());
            }
            Ast::Dot(_) if self.flags.dot_matches_newline => return Ok(Hir::dot(Dot::AnyChar)),
            Ast::Dot(_) => return Ok(Hir::dot(Dot::AnyCharExceptLF)),
            Ast::Assertion(assertion) => return Ok(Hir::look(self.look(&assertion.kind))),
            Ast::Repetition(repetition) => return self.repetition(repetition),
            Ast::Group(group) => return self.group(group),
            Ast::Alternation(branches) => return self.nodes(&branches.asts).map(Hir::alternation),
            Ast::Concat(parts) => return self.nodes(&parts.asts).map(Hir::concat),
            Ast::Literal(literal) => self.finish_class(class_of(&[(literal.c, literal.c)]), false),
            Ast::ClassPerl(perl) => self.perl_class(perl),
            Ast::ClassUnicode(named) => self.item(&ClassSetItem::Unicode((**named).clone())),
            Ast::ClassBracketed(bracketed) => self.bracketed(bracketed),
        };
        Ok(Hir::class(Class::Unicode(class?)))
    }

    fn nodes(&mut self, nodes: &[Ast]) -> Result<Vec<Hir>, PatternError> {
        nodes.iter().map(|node| self.node(node)).collect()
    }

    fn group(&mut self, group: &ast::Group) -> Result<Hir, PatternError> {
        let outside = self.flags;
        if let Some(changes) = group.flags() {
            self.flags.apply(changes);
        }
        let inner = self.node(&group.ast);
        self.flags = outside;
        inner
    }

    fn repetition(&mut self, repetition: &ast::Repetition) -> Result<Hir, PatternError> {
        let (min, max) = match repetition.op.kind {
            RepetitionKind::ZeroOrOne => (0, Some(1)),
            RepetitionKind::ZeroOrMore => (0, None),
            RepetitionKind::OneOrMore => (1, None),
            RepetitionKind::Range(RepetitionRange::Exactly(count)) => (count, Some(count)),
            RepetitionKind::Range(RepetitionRange::AtLeast(min)) => (min, None),
            RepetitionKind::Range(RepetitionRange::Bounded(min, max)) => (min, Some(max)),
        };
        let sub = Box::new(self.node(&repetition.ast)?);
        Ok(Hir::repetition(Repetition { min, max, greedy: true, sub }))
    }

    fn look(&self, kind: &AssertionKind) -> Look {
        use AssertionKind as Kind;
        match kind {
            Kind::StartLine if self.flags.is_multi_line => Look::StartLF,
            Kind::EndLine if self.flags.is_multi_line => Look::EndLF,
            Kind::StartLine | Kind::StartText => Look::Start,
            Kind::EndLine | Kind::EndText => Look::End,
            Kind::WordBoundary => Look::WordAscii,
            Kind::NotWordBoundary => Look::WordAsciiNegate,
            Kind::WordBoundaryStart | Kind::WordBoundaryStartAngle => Look::WordStartAscii,
            Kind::WordBoundaryEnd | Kind::WordBoundaryEndAngle => Look::WordEndAscii,
            Kind::WordBoundaryStartHalf => Look::WordStartHalfAscii,
            Kind::WordBoundaryEndHalf => Look::WordEndHalfAscii,
        }
    }

    fn bracketed(&mut self, bracketed: &ast::ClassBracketed) -> Result<ClassUnicode, PatternError> {
        let mut class = self.set(&bracketed.kind)?;
        if bracketed.negated {
            class.negate();
        }
        Ok(self.restrict(class))
    }

    fn set(&mut self, set: &ClassSet) -> Result<ClassUnicode, PatternError> {
        let operation = match set {
            ClassSet::Item(item) => return self.item(item),
            ClassSet::BinaryOp(operation) => operation,
        };
        let (mut left, right) = (self.set(&operation.lhs)?, self.set(&operation.rhs)?);
        self.budget.spend(RANGE_STEPS * (left.ranges().len() + right.ranges().len()))?;
        match operation.kind {
            ClassSetBinaryOpKind::Intersection => left.intersect(&right),
            ClassSetBinaryOpKind::Difference => left.difference(&right),
            ClassSetBinaryOpKind::SymmetricDifference => left.symmetric_difference(&right),
        }
        Ok(left)
    }

    /// The characters of a part of a class. Its case is folded already, so that of a union, an
    /// intersection or a negation of such parts is too.
    fn item(&mut self, item: &ClassSetItem) -> Result<ClassUnicode, PatternError> {
        match item {
            ClassSetItem::Empty(_) => Ok(ClassUnicode::empty()),
            ClassSetItem::Literal(it) => self.finish_class(class_of(&[(it.c, it.c)]), false),
            ClassSetItem::Range(it) => {
                self.finish_class(class_of(&[(it.start.c, it.end.c)]), false)
            }
            ClassSetItem::Ascii(named) => self.named_class(item, named.negated),
            ClassSetItem::Unicode(named) => self.named_class(item, named.is_negated()),
            ClassSetItem::Perl(perl) => self.perl_class(perl),
            ClassSetItem::Bracketed(bracketed) => self.bracketed(bracketed),
            ClassSetItem::Union(union) => {
                let mut ranges = Vec::new();
                for item in &union.items {
                    ranges.extend_from_slice(self.item(item)?.ranges());
                }
                self.budget.spend(RANGE_STEPS * ranges.len())?;
                Ok(ClassUnicode::new(ranges))
            }
        }
    }

    fn perl_class(&mut self, perl: &ast::ClassPerl) -> Result<ClassUnicode, PatternError> {
        let class = class_of(match perl.kind {
            ClassPerlKind::Digit => &[('0', '9')],
            ClassPerlKind::Space => &[('\t', '\r'), (' ', ' ')],
            ClassPerlKind::Word => &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')],
        });
        self.finish_class(class, perl.negated)
    }

    /// Looks up a class such as `\p{Greek}` or `[:alpha:]` in the tables of `regex_syntax`.
    fn named_class(
        &mut self,
        item: &ClassSetItem,
        is_negated: bool,
    ) -> Result<ClassUnicode, PatternError> {
        let (span, kind) = (*item.span(), ClassSet::Item(item.clone()));
        let alone = Ast::class_bracketed(ast::ClassBracketed { span, negated: false, kind });
        let found = hir::translate::Translator::new().translate(self.expression, &alone);
        let mut class = match found.map_err(|error| invalid(error.kind()))?.into_kind() {
            HirKind::Class(Class::Unicode(class)) => class,
            HirKind::Literal(hir::Literal(bytes)) => {
                let text = String::from_utf8_lossy(&bytes);
                ClassUnicode::new(text.chars().map(|only| ClassUnicodeRange::new(only, only)))
            }
            _ => ClassUnicode::empty(),
        };
        self.budget.spend(LOOKUP_STEPS + RANGE_STEPS * class.ranges().len())?;
        // The case is folded before the negation.
        if is_negated {
            class.negate();
        }
        self.finish_class(class, is_negated)
    }

    fn finish_class(
        &mut self,
        class: ClassUnicode,
        is_negated: bool,
    ) -> Result<ClassUnicode, PatternError> {
        let mut class = self.restrict(class);
        if self.flags.ignores_case {
            self.budget.spend(class.iter().map(ClassUnicodeRange::len).sum())?;
            class.try_case_fold_simple().map_err(|error| invalid(&error))?;
        }
        if is_negated {
            class.negate();
        }
        Ok(self.restrict(class))
    }

    fn restrict(&self, mut class: ClassUnicode) -> ClassUnicode {
        if self.alphabet == Alphabet::Ascii {
            class.intersect(&class_of(&[('\0', '\x7f')]));
        }
        class
    }
}

fn class_of(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(first, last)| ClassUnicodeRange::new(*first, *last)))
}
