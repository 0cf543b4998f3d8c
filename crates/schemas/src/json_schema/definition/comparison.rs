//! Proves that a reader accepts the values of a writer, one pair of subschemas at a time.
//!
//! A pair holds if its own rules hold and so do the pairs that it *expects*, which wait in a queue.
//! A pair that has been seen is assumed to hold, which ends recursion. Only alternatives use the
//! stack: a *probe* has a queue of its own, stops at the first mismatch, reports nothing, and
//! withdraws its assumptions if it fails.

use std::collections::{HashMap, HashSet, VecDeque};
use std::rc::Rc;

use super::mismatch::Mismatch;
use super::writer::{Choice, Writer, has_own_rules, skip_references};
use crate::json_schema::{JsonSchema, Matcher, NodeId, ROOT, Types};
use crate::language::{
    CompatibilityPolicy, Direction, Incompatibility, MAX_INCOMPATIBILITIES, TooComplex, WorkBudget,
};

/// The maximum number of probes within each other.
const MAX_PROBE_DEPTH: usize = 200;
/// The steps for remembering a pair, which bound the memory for that.
const PAIR_STEPS: usize = 20;
/// The bytes of compiled patterns that count as one step.
const PATTERN_BYTES_PER_STEP: usize = 64;

/// Why a pair is not examined any further.
pub enum Stop {
    /// Only in a probe.
    Mismatch,
    TooManyIncompatibilities,
    TooComplex,
}

pub type Progress<T = ()> = Result<T, Stop>;

/// The keywords of a reader's node that a pair is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    Whole,
    /// All but references, `allOf` and choices.
    OwnRules,
    Choice(Choice),
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Pair {
    node: NodeId,
    part: Part,
    writer: Writer,
    is_reversed: bool,
}

pub struct Comparison<'a> {
    pub reader: &'a JsonSchema,
    pub writer: &'a JsonSchema,
    /// Whether the schemas have changed roles, as they do inside `not`.
    pub is_reversed: bool,
    pub matcher: Matcher,
    /// By the nodes of the reader and the writer, and `is_reversed`.
    pub unchanged: HashMap<(NodeId, NodeId, bool), bool>,
    direction: Direction,
    policy: CompatibilityPolicy,
    budget: &'a mut WorkBudget,
    has_paid_for_patterns: bool,
    probe_depth: usize,
    queue: VecDeque<Rc<Pair>>,
    assumed: HashSet<Rc<Pair>>,
    /// The assumed pairs, in order.
    trail: Vec<Rc<Pair>>,
    refuted: HashSet<Rc<Pair>>,
    reported: HashSet<(NodeId, String)>,
    found: Vec<Incompatibility>,
}

impl<'a> Comparison<'a> {
    pub fn new(
        reader: &'a JsonSchema,
        writer: &'a JsonSchema,
        direction: Direction,
        policy: CompatibilityPolicy,
        budget: &'a mut WorkBudget,
    ) -> Self {
        Self {
            reader,
            writer,
            is_reversed: false,
            matcher: Matcher::default(),
            unchanged: HashMap::new(),
            direction,
            policy,
            budget,
            has_paid_for_patterns: false,
            probe_depth: 0,
            queue: VecDeque::new(),
            assumed: HashSet::new(),
            trail: Vec::new(),
            refuted: HashSet::new(),
            reported: HashSet::new(),
            found: Vec::new(),
        }
    }

    pub fn run(mut self) -> Result<Vec<Incompatibility>, TooComplex> {
        match self.start().and_then(|()| self.drain()) {
            Err(_) if self.found.is_empty() => Err(TooComplex),
            _ => Ok(self.found),
        }
    }

    fn start(&mut self) -> Progress {
        let (reader, writer) = (self.reader, self.writer);
        let is_dynamic = reader.has_overridden_anchors() || writer.has_overridden_anchors();
        if is_dynamic && !self.is_lenient() {
            let [read, written] = [reader, writer]
                .map(|schema| schema.files.iter().map(|it| (&it.name, it.document.text())));
            return if read.eq(written) { Ok(()) } else { self.reject(ROOT, Mismatch::Dynamic) };
        }
        self.written(&[ROOT]).and_then(|writer| self.expect(ROOT, writer))
    }

    /// Requires that a node of the reader accepts what `writer` describes.
    pub fn expect(&mut self, node: NodeId, writer: Writer) -> Progress {
        self.expect_part(skip_references(self.reader, node), Part::Whole, writer)
    }

    pub fn expect_part(&mut self, node: NodeId, part: Part, writer: Writer) -> Progress {
        self.spend(PAIR_STEPS + writer.nodes.len() + writer.choices.len())?;
        let pair = Rc::new(Pair { node, part, writer, is_reversed: self.is_reversed });
        if self.probe_depth > 0 && self.refuted.contains(&pair) {
            return Err(Stop::Mismatch);
        }
        if self.assumed.insert(Rc::clone(&pair)) {
            self.trail.push(Rc::clone(&pair));
            self.queue.push_back(pair);
        }
        Ok(())
    }

    /// Is like [`Self::expect`], but reports one mismatch at the node `at` instead of the details.
    pub fn expect_or(
        &mut self,
        node: NodeId,
        writer: Writer,
        (at, mismatch): (NodeId, Mismatch<'_>),
    ) -> Progress {
        if self.probe_depth > 0 {
            return self.expect(node, writer);
        }
        if self.accepts(node, writer)? { Ok(()) } else { self.reject(at, mismatch) }
    }

    pub fn accepts(&mut self, node: NodeId, writer: Writer) -> Progress<bool> {
        self.probe(|this| this.expect(node, writer))
    }

    /// Returns whether a node of the writer accepts all that a node of the reader does.
    pub fn accepts_reversed(&mut self, writer_node: NodeId, reader_node: NodeId) -> Progress<bool> {
        self.reverse();
        let accepts = self.written(&[reader_node]).and_then(|it| self.accepts(writer_node, it));
        self.reverse();
        accepts
    }

    /// Returns whether what `start` expects holds.
    pub fn probe(&mut self, start: impl FnOnce(&mut Self) -> Progress) -> Progress<bool> {
        if self.probe_depth == MAX_PROBE_DEPTH {
            return Err(Stop::TooComplex);
        }
        let (outer_queue, mark) = (std::mem::take(&mut self.queue), self.trail.len());
        self.probe_depth += 1;
        let outcome = start(self).and_then(|()| self.drain());
        self.probe_depth -= 1;
        self.queue = outer_queue;
        let Err(Stop::Mismatch) = outcome else { return outcome.map(|()| true) };
        for pair in self.trail.drain(mark..) {
            self.assumed.remove(&pair);
        }
        Ok(false)
    }

    /// Reports a mismatch at a node of the reader, or ends the probe.
    pub fn reject(&mut self, node: NodeId, mismatch: Mismatch<'_>) -> Progress {
        if self.probe_depth > 0 {
            return Err(Stop::Mismatch);
        }
        self.spend(PAIR_STEPS)?;
        let mut incompatibility = mismatch.describe(self.direction);
        if self.reported.insert((node, incompatibility.to_string())) {
            incompatibility.path.insert_str(0, &self.reader.path(node));
            self.found.push(incompatibility);
        }
        let has_room = self.found.len() < MAX_INCOMPATIBILITIES;
        if has_room { Ok(()) } else { Err(Stop::TooManyIncompatibilities) }
    }

    /// Returns a writer whose value matches these nodes.
    pub fn written(&mut self, nodes: &[NodeId]) -> Progress<Writer> {
        self.extended(Writer::default(), nodes)
    }

    pub fn extended(&mut self, mut writer: Writer, nodes: &[NodeId]) -> Progress<Writer> {
        self.spend(writer.add(self.writer, nodes)).map(|()| writer)
    }

    /// Returns what is known about a value that matches a node of the reader.
    pub fn read(&mut self, node: NodeId) -> Progress<Writer> {
        let mut known = Writer::default();
        self.spend(known.add(self.reader, &[node])).map(|()| known)
    }

    pub fn is_lenient(&self) -> bool {
        self.policy == CompatibilityPolicy::Lenient && !self.is_reversed
    }

    /// Returns the types that the reader must accept.
    pub fn assumed_types(&self, writer: &Writer) -> Types {
        if self.is_lenient() { writer.intended_types(self.writer) } else { writer.types }
    }

    pub fn spend(&mut self, steps: usize) -> Progress {
        self.budget.spend(steps).map_err(|TooComplex| Stop::TooComplex)
    }

    /// Runs something that may match patterns, and that counts down the steps it is given.
    pub fn metered<T>(&mut self, work: impl FnOnce(&mut Self, &mut usize) -> T) -> Progress<T> {
        if !std::mem::replace(&mut self.has_paid_for_patterns, true) {
            let bytes = self.reader.patterns.compile() + self.writer.patterns.compile();
            self.spend(bytes / PATTERN_BYTES_PER_STEP)?;
        }
        let before = self.budget.steps_left();
        let mut steps_left = before;
        let result = work(self, &mut steps_left);
        self.spend(before - steps_left + 1).map(|()| result)
    }

    fn reverse(&mut self) {
        std::mem::swap(&mut self.reader, &mut self.writer);
        self.is_reversed = !self.is_reversed;
    }

    fn drain(&mut self) -> Progress {
        while let Some(pair) = self.queue.pop_front() {
            let outcome = self.compare(&pair);
            if matches!(outcome, Err(Stop::Mismatch)) {
                self.refuted.insert(pair);
            }
            outcome?;
        }
        Ok(())
    }

    fn compare(&mut self, Pair { node, part, writer, .. }: &Pair) -> Progress {
        if writer.types == Types::NONE {
            return Ok(());
        }
        if let Some(values) = writer.values(self.writer) {
            return self.compare_listed_values(*node, writer, values);
        }
        match part {
            Part::Whole => self.expect_parts(*node, writer),
            _ if !writer.choices.is_empty() => self.split_writer(*node, *part, writer),
            Part::OwnRules => self.compare_own_rules(*node, writer),
            Part::Choice(choice) => self.compare_choice(*choice, writer),
        }
    }

    fn expect_parts(&mut self, node: NodeId, writer: &Writer) -> Progress {
        let reader = self.reader;
        // The rules for these keywords cannot always prove that a schema accepts its own values.
        let is_intricate =
            reader.nodes[node].has_unevaluated() || reader.nodes[node].logic.is_some();
        if is_intricate && self.is_among(node, writer)? {
            return Ok(());
        }
        if has_own_rules(&reader.nodes[node]) {
            if writer.choices.is_empty() {
                self.compare_own_rules(node, writer)?;
            } else {
                self.expect_part(node, Part::OwnRules, writer.clone())?;
            }
        }
        for choice in Choice::of_node(reader, node) {
            self.compare_exclusivity(choice, writer)?;
            self.expect_part(node, Part::Choice(choice), writer.clone())?;
        }
        reader.nodes[node].included().try_for_each(|node| self.expect(node, writer.clone()))
    }

    fn compare_own_rules(&mut self, node: NodeId, writer: &Writer) -> Progress {
        let types = writer.types & self.reader.nodes[node].types;
        self.compare_types(node, writer)?;
        self.compare_scalars(node, writer, types)?;
        for (ref writer, evaluations) in self.evaluations(node, writer)? {
            if types.overlaps(Types::OBJECT) {
                self.compare_objects(node, writer, evaluations)?;
            }
            if types.overlaps(Types::ARRAY) {
                self.compare_arrays(node, writer, evaluations)?;
            }
        }
        self.compare_negations(node, writer)?;
        self.compare_conditions(node, writer)
    }
}
