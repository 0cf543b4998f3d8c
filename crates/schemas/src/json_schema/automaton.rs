//! An NFA over characters. The engines of `regex` cannot report or limit their work, and they copy
//! a class for each repetition. Here `.{1,2000}` is one state, which takes one step per character.

use std::collections::{HashMap, VecDeque};

use regex_syntax::hir::{Class, Hir, HirKind, Look, Repetition};

/// Up to this count a repeated class is copied, so that a search allocates no counter for it.
const MAX_COPIES: u32 = 12;
/// The states for which one step prepares the working memory.
const STATES_PER_STEP: usize = 64;

type StateId = usize;
/// Sorted, inclusive ranges.
type Ranges = Vec<(char, char)>;

#[derive(Clone, Copy, Debug)]
enum State {
    Literal {
        character: char,
        next: StateId,
    },
    Class {
        class: usize,
        next: StateId,
    },
    /// Enters the [`Run`] with this index.
    Run(usize),
    Look {
        look: Look,
        next: StateId,
    },
    Split(StateId, StateId),
    Match,
}

/// From `min` to `max` characters of a class.
#[derive(Clone, Copy, Debug)]
struct Run {
    class: usize,
    min: usize,
    max: usize,
    next: StateId,
}

#[derive(Debug, Default)]
pub struct Automaton {
    states: Vec<State>,
    classes: Vec<Ranges>,
    runs: Vec<Run>,
    start: StateId,
    is_anchored: bool,
}

impl Automaton {
    /// Subtracts its memory and that of a search from `bytes_left`; `None` if that is too little.
    pub fn new(expression: &Hir, bytes_left: &mut usize) -> Option<Self> {
        let mut builder = Builder { built: Self::default(), classes: HashMap::new(), bytes_left };
        let end = builder.push(State::Match)?;
        let start = builder.add(expression, end)?;
        let is_anchored = expression.properties().look_set_prefix().contains(Look::Start);
        Some(Self { start, is_anchored, ..builder.built })
    }

    pub fn state_count(&self) -> usize {
        self.states.len()
    }

    fn is_in_class(&self, class: usize, character: char) -> bool {
        let ranges = &self.classes[class];
        let range = ranges.get(ranges.partition_point(|(_, last)| *last < character));
        range.is_some_and(|(first, _)| *first <= character)
    }
}

struct Builder<'a> {
    built: Automaton,
    /// By the address of the class, so that the copies of a group share it.
    classes: HashMap<usize, usize>,
    bytes_left: &'a mut usize,
}

impl Builder<'_> {
    /// Returns the state that matches the expression and continues with `next`.
    fn add(&mut self, expression: &Hir, next: StateId) -> Option<StateId> {
        self.spend(1)?;
        match expression.kind() {
            HirKind::Empty => Some(next),
            HirKind::Literal(literal) => {
                let mut characters = std::str::from_utf8(&literal.0).ok()?.chars();
                characters.try_rfold(next, |next, character| {
                    self.push(State::Literal { character, next })
                })
            }
            HirKind::Class(class) => {
                let class = self.add_class(class)?;
                self.push(State::Class { class, next })
            }
            HirKind::Look(look) => self.push(State::Look { look: *look, next }),
            HirKind::Repetition(repetition) => self.add_repetition(repetition, next),
            HirKind::Capture(group) => self.add(&group.sub, next),
            HirKind::Concat(parts) => parts.iter().try_rfold(next, |next, it| self.add(it, next)),
            HirKind::Alternation(branches) => {
                let (first, others) = branches.split_first()?;
                others.iter().try_fold(self.add(first, next)?, |earlier, branch| {
                    let branch = self.add(branch, next)?;
                    self.push(State::Split(earlier, branch))
                })
            }
        }
    }

    fn add_repetition(&mut self, repetition: &Repetition, next: StateId) -> Option<StateId> {
        let Repetition { min, max, ref sub, .. } = *repetition;
        if let HirKind::Class(class) = sub.kind()
            && max.unwrap_or(min) > MAX_COPIES
        {
            let (min, max) = (min as usize, max.map_or(usize::MAX, |max| max as usize));
            self.spend(2 * size_of::<Run>() + min * size_of::<usize>())?;
            let class = self.add_class(class)?;
            self.built.runs.push(Run { class, min, max, next });
            return self.push(State::Run(self.built.runs.len() - 1));
        }
        let optional = match max {
            Some(max) => (min..max).try_fold(next, |rest, _| {
                let copy = self.add(sub, rest)?;
                self.push(State::Split(copy, next))
            })?,
            None => {
                let split = self.push(State::Match)?;
                self.built.states[split] = State::Split(self.add(sub, split)?, next);
                split
            }
        };
        (0..min).try_fold(optional, |rest, _| self.add(sub, rest))
    }

    fn add_class(&mut self, class: &Class) -> Option<usize> {
        let count = self.built.classes.len();
        let index = *self.classes.entry(std::ptr::from_ref(class).addr()).or_insert(count);
        if index == count {
            let ranges: Ranges = match class {
                Class::Unicode(class) => class.iter().map(|it| (it.start(), it.end())).collect(),
                // The parser represents only the empty class like this.
                Class::Bytes(_) => Vec::new(),
            };
            self.spend(size_of::<Ranges>() + size_of_val(ranges.as_slice()))?;
            self.built.classes.push(ranges);
        }
        Some(index)
    }

    fn push(&mut self, state: State) -> Option<StateId> {
        self.spend(size_of::<State>())?;
        self.built.states.push(state);
        Some(self.built.states.len() - 1)
    }

    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.bytes_left.checked_sub(bytes).map(|left| *self.bytes_left = left)
    }
}

/// The working memory of searches.
#[derive(Debug, Default)]
pub struct Matcher {
    open: Vec<StateId>,
    next: Vec<StateId>,
    /// For each state, the last round that has visited it. A round reads one character.
    visited_in: Vec<usize>,
    round: usize,
    /// For each run, the rounds in which the attempts that are still in it have entered it.
    entries: Vec<VecDeque<usize>>,
    /// The runs that have entries.
    active_runs: Vec<usize>,
}

impl Matcher {
    /// Returns whether a part of the text matches, or `None` if that takes more than `steps_left`.
    pub fn search(&mut self, nfa: &Automaton, text: &str, steps_left: &mut usize) -> Option<bool> {
        self.reset(nfa, steps_left)?;
        let (mut characters, mut previous) = (text.chars(), None);
        loop {
            let current = characters.next();
            self.round += 1;
            if previous.is_none() || !nfa.is_anchored {
                self.open.push(nfa.start);
            }
            while let Some(id) = self.open.pop() {
                *steps_left = steps_left.checked_sub(1)?;
                if std::mem::replace(&mut self.visited_in[id], self.round) == self.round {
                    continue;
                }
                match nfa.states[id] {
                    State::Literal { character, next } if current == Some(character) => {
                        self.next.push(next);
                    }
                    State::Class { class, next }
                        if current.is_some_and(|it| nfa.is_in_class(class, it)) =>
                    {
                        self.next.push(next);
                    }
                    State::Look { look, next } if holds(look, previous, current) => {
                        self.open.push(next);
                    }
                    State::Run(index) => self.enter_run(index, nfa.runs[index]),
                    State::Split(one, other) => self.open.extend([one, other]),
                    State::Match => return Some(true),
                    State::Literal { .. } | State::Class { .. } | State::Look { .. } => {}
                }
            }
            let Some(character) = current else { return Some(false) };
            *steps_left = steps_left.checked_sub(self.active_runs.len())?;
            self.advance_runs(nfa, character);
            if nfa.is_anchored && self.next.is_empty() && self.active_runs.is_empty() {
                return Some(false);
            }
            std::mem::swap(&mut self.open, &mut self.next);
            previous = current;
        }
    }

    fn reset(&mut self, nfa: &Automaton, steps_left: &mut usize) -> Option<()> {
        if self.visited_in.len() < nfa.states.len() {
            *steps_left = steps_left.checked_sub(nfa.states.len() / STATES_PER_STEP)?;
            self.visited_in = vec![0; nfa.states.len()];
        }
        if self.entries.len() < nfa.runs.len() {
            *steps_left = steps_left.checked_sub(nfa.runs.len() / 8)?;
            self.entries.resize_with(nfa.runs.len(), VecDeque::new);
        }
        self.active_runs.drain(..).for_each(|index| self.entries[index].clear());
        self.open.clear();
        self.next.clear();
        Some(())
    }

    fn enter_run(&mut self, index: usize, run: Run) {
        if self.entries[index].is_empty() {
            self.active_runs.push(index);
        }
        self.entries[index].push_back(self.round);
        if run.min == 0 {
            self.open.push(run.next);
        }
    }

    fn advance_runs(&mut self, nfa: &Automaton, character: char) {
        let length = |entry: &usize| self.round + 1 - entry;
        self.active_runs.retain(|index| {
            let (run, entries) = (nfa.runs[*index], &mut self.entries[*index]);
            if !nfa.is_in_class(run.class, character) {
                entries.clear();
            }
            // Of the attempts that are long enough, the shortest lasts longest.
            while entries.front().is_some_and(|it| length(it) > run.max)
                || entries.get(1).is_some_and(|it| length(it) >= run.min)
            {
                entries.pop_front();
            }
            if entries.front().is_some_and(|it| length(it) >= run.min) {
                self.next.push(run.next);
            }
            !entries.is_empty()
        });
    }
}

/// Evaluates `^`, `$`, `\b` or `\B` between two characters.
fn holds(look: Look, before: Option<char>, after: Option<char>) -> bool {
    let is_word = |it: Option<char>| it.is_some_and(|it| it.is_ascii_alphanumeric() || it == '_');
    match look {
        Look::Start => before.is_none(),
        Look::End => after.is_none(),
        _ => (is_word(before) != is_word(after)) == (look == Look::WordAscii),
    }
}
