//! Glob patterns for `KEYS`, `SCAN … MATCH` and `PSUBSCRIBE`.
//!
//! They follow Redis, on bytes: `*`, `?`, `[abc]`, `[^abc]`, `[a-c]`, and `\` as the escape
//! character. Crates for file names differ: with fast-glob `*` does not match `/`, globset needs
//! UTF-8, and both expand braces.

use smallvec::SmallVec;

/// Whether all of `text` matches `pattern`. For several texts, compile a [`Pattern`] once.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    if text.len() < 64 { matches_short(pattern, text) } else { Pattern::new(pattern).matches(text) }
}

/// Matches a text of less than 64 bytes without compiling the pattern. Bit `n` of `reached` means
/// that the elements so far match the first `n` bytes.
fn matches_short(pattern: &[u8], text: &[u8]) -> bool {
    let places = |is_matched: &dyn Fn(u8) -> bool| {
        (0..).zip(text).fold(0, |places, (place, byte)| places | u64::from(is_matched(*byte)) << place)
    };
    let (mut reached, whole) = (1_u64, 1_u64 << text.len());
    for token in PatternElements(pattern) {
        reached = match token {
            PatternElement::Star => reached | reached.wrapping_neg(), // all places from the first one on
            PatternElement::Any => reached << 1,
            PatternElement::Literal(literal) => (reached & places(&|byte| byte == literal)) << 1,
            PatternElement::Class(set) => (reached & places(&|byte| contains(&set, byte))) << 1,
        };
        reached &= whole | (whole - 1);
        if reached == 0 {
            return false;
        }
    }
    reached & whole != 0
}

/// The literal prefix of all matching texts, up to the first escape.
pub(super) fn literal_start(pattern: &[u8]) -> &[u8] {
    let end = pattern.iter().position(|byte| matches!(byte, b'*' | b'?' | b'[' | b'\\'));
    &pattern[..end.unwrap_or(pattern.len())]
}

/// A compiled pattern.
///
/// Clients choose both patterns and keys, so matching takes linear time for any input. Literal
/// bytes at the start and the end of the pattern are compared directly. The part between them is a
/// nondeterministic automaton with a bit per state (Baeza-Yates and Gonnet, 1992), without
/// backtracking: each byte of the text costs one step per 64 elements of the pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    start: Vec<u8>,
    middle: PatternMiddle,
    end: Vec<u8>,
}

/// The part of a pattern between its literal start and its literal end.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PatternMiddle {
    Nothing,
    Anything,
    Automaton(Automaton),
}

/// State `n` means that the first `n` elements have matched the text so far.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Automaton {
    /// The number of elements, which is also the accepting state.
    elements: usize,
    /// The number of words that hold a bit for each state.
    words: usize,
    /// The row of each byte in `rows`. Bytes that match the same elements share a row, so that a
    /// compiled pattern takes little more memory than its text.
    row_of: Box<[u8; 256]>,
    /// The elements that match a byte: `words` for each row.
    rows: Vec<u64>,
    /// The states that are followed by a `*`, which any byte leaves unchanged.
    stars: Vec<u64>,
}

/// A part of a pattern. All but `Star` match exactly one byte.
enum PatternElement {
    Star,
    Any,
    Literal(u8),
    Class(ByteSet),
}

/// A bit for each byte.
type ByteSet = [u64; 4];

impl Pattern {
    /// Compiles a pattern, in time linear in its length.
    #[must_use]
    pub fn new(pattern: &[u8]) -> Self {
        let mut tokens: Vec<_> = PatternElements(pattern).collect();
        let literals = tokens.iter().map_while(PatternElement::literal);
        let start: Vec<_> = literals.collect();
        tokens.drain(..start.len());
        let mut end: Vec<_> = tokens.iter().rev().map_while(PatternElement::literal).collect();
        tokens.truncate(tokens.len() - end.len());
        end.reverse();
        let middle = match tokens[..] {
            [] => PatternMiddle::Nothing,
            [PatternElement::Star] => PatternMiddle::Anything,
            _ => PatternMiddle::Automaton(Automaton::new(&tokens)),
        };
        Self { start, middle, end }
    }

    /// Whether all of `text` matches.
    #[must_use]
    pub fn matches(&self, text: &[u8]) -> bool {
        let rest = text.strip_prefix(&self.start[..]).and_then(|rest| rest.strip_suffix(&self.end[..]));
        rest.is_some_and(|rest| match &self.middle {
            PatternMiddle::Nothing => rest.is_empty(),
            PatternMiddle::Anything => true,
            PatternMiddle::Automaton(automaton) => automaton.matches(rest),
        })
    }

    /// Its size in memory, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let automaton = match &self.middle {
            PatternMiddle::Nothing | PatternMiddle::Anything => 0,
            PatternMiddle::Automaton(it) => {
                size_of_val(&*it.row_of) + size_of_val(&it.rows[..]) + size_of_val(&it.stars[..])
            }
        };
        size_of::<Self>() + self.start.len() + self.end.len() + automaton
    }
}

impl Automaton {
    fn new(tokens: &[PatternElement]) -> Self {
        let elements = tokens.iter().filter(|token| !matches!(token, PatternElement::Star)).count();
        let words = elements / 64 + 1;
        let mut by_byte = vec![0; 256 * words];
        let (mut stars, mut any, mut state) = (vec![0; words], vec![0; words], 0);
        for token in tokens {
            let (word, bit) = (state / 64, 1 << (state % 64));
            match token {
                PatternElement::Star => {
                    stars[word] |= bit;
                    continue;
                }
                PatternElement::Any => any[word] |= bit,
                PatternElement::Literal(byte) => by_byte[usize::from(*byte) * words + word] |= bit,
                PatternElement::Class(set) => members(set).for_each(|byte| by_byte[byte * words + word] |= bit),
            }
            state += 1;
        }
        let (row_of, mut rows) = without_repetitions(&by_byte, words);
        rows.iter_mut().zip(any.iter().cycle()).for_each(|(row, any)| *row |= any);
        Self { elements, words, row_of, rows, stars }
    }

    fn matches(&self, text: &[u8]) -> bool {
        if text.len() < self.elements {
            return false;
        }
        if self.words == 1 { self.matches_in_one_word(text) } else { self.matches_in_words(text) }
    }

    /// [`Self::matches_in_words`] for patterns whose states fit into one word, as most do.
    fn matches_in_one_word(&self, text: &[u8]) -> bool {
        let (star, accepting) = (self.stars[0], 1 << self.elements);
        let mut active: u64 = 1;
        for byte in text {
            if active == 0 || active & star & accepting != 0 {
                break;
            }
            let matched = active & self.rows[usize::from(self.row_of[usize::from(*byte)])];
            active = (matched << 1) | (active & star);
        }
        active & accepting != 0
    }

    fn matches_in_words(&self, text: &[u8]) -> bool {
        let is_set = |bits: &[u64]| bits[self.elements / 64] >> (self.elements % 64) & 1 == 1;
        let mut active: SmallVec<[u64; 17]> = SmallVec::from_elem(0, self.words);
        active[0] = 1;
        for byte in text {
            if is_set(&active) && is_set(&self.stars) {
                return true; // the last star takes all that is left
            }
            let row = usize::from(self.row_of[usize::from(*byte)]) * self.words;
            let (mut carry, mut any) = (0, 0);
            for ((active, row), star) in active.iter_mut().zip(&self.rows[row..]).zip(&self.stars) {
                let matched = *active & row;
                *active = (matched << 1) | carry | (*active & star);
                carry = matched >> 63;
                any |= *active;
            }
            if any == 0 {
                return false;
            }
        }
        is_set(&active)
    }
}

/// Deduplicates the 256 rows. Returns the row number of each byte, and the distinct rows.
fn without_repetitions(by_byte: &[u64], words: usize) -> (Box<[u8; 256]>, Vec<u64>) {
    let (mut row_of, mut rows, mut numbers) = (Box::new([0; 256]), Vec::new(), 0..=u8::MAX);
    for (place, row) in row_of.iter_mut().zip(by_byte.chunks_exact(words)) {
        let known = (0..=u8::MAX).zip(rows.chunks_exact(words)).find(|(_, known)| *known == row);
        *place = known.map(|(number, _)| number).unwrap_or_else(|| {
            rows.extend_from_slice(row);
            numbers.next().expect("there are 256 rows at most")
        });
    }
    rows.shrink_to_fit();
    (row_of, rows)
}

impl PatternElement {
    fn literal(&self) -> Option<u8> {
        if let Self::Literal(byte) = self { Some(*byte) } else { None }
    }
}

/// The elements of a pattern. Consecutive stars count as one.
struct PatternElements<'a>(&'a [u8]);

impl Iterator for PatternElements<'_> {
    type Item = PatternElement;

    fn next(&mut self) -> Option<PatternElement> {
        let (token, rest) = match self.0 {
            [] => return None,
            [b'*', rest @ ..] => {
                let stars = rest.iter().take_while(|byte| **byte == b'*').count();
                (PatternElement::Star, &rest[stars..])
            }
            [b'?', rest @ ..] => (PatternElement::Any, rest),
            [b'[', class @ ..] => {
                let (set, rest) = parse_class(class);
                (PatternElement::Class(set), rest)
            }
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (PatternElement::Literal(*byte), rest),
        };
        self.0 = rest;
        Some(token)
    }
}

/// Parses a character class after its `[`. Returns the rest of the pattern. As in Redis, an
/// unclosed class extends to the end of the pattern.
fn parse_class(class: &[u8]) -> (ByteSet, &[u8]) {
    let (negated, mut rest) = class.strip_prefix(b"^").map_or((false, class), |rest| (true, rest));
    let mut set = [0; 4];
    loop {
        rest = match rest {
            [] | [b']', ..] => {
                let set = if negated { set.map(|word| !word) } else { set };
                return (set, rest.get(1..).unwrap_or_default());
            }
            [b'\\', escaped, rest @ ..] => {
                add_range(&mut set, *escaped, *escaped);
                rest
            }
            [first, b'-', last, rest @ ..] => {
                add_range(&mut set, *first.min(last), *first.max(last));
                rest
            }
            [single, rest @ ..] => {
                add_range(&mut set, *single, *single);
                rest
            }
        };
    }
}

/// Adds the bytes from `first` to `last`.
fn add_range(set: &mut ByteSet, first: u8, last: u8) {
    for (word, lowest) in set.iter_mut().zip([0, 64, 128, 192]) {
        let highest = lowest + 63;
        if first <= highest && last >= lowest {
            let (from, to) = (first.max(lowest) - lowest, last.min(highest) - lowest);
            *word |= (u64::MAX << from) & (u64::MAX >> (63 - to));
        }
    }
}

fn contains(set: &ByteSet, byte: u8) -> bool {
    set[usize::from(byte / 64)] >> (byte % 64) & 1 == 1
}

fn members(set: &ByteSet) -> impl Iterator<Item = usize> {
    set.iter().zip([0, 64, 128, 192]).flat_map(|(word, lowest)| {
        let mut left = *word;
        std::iter::from_fn(move || {
            let next = (left != 0).then(|| lowest + left.trailing_zeros() as usize)?;
            left &= left - 1;
            Some(next)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::{Pattern, PatternMiddle, matches};

    #[test]
    fn patterns_match_as_in_redis() {
        let yes: &[(&[u8], &[u8])] = &[
            (b"", b""),
            (b"*", b""),
            (b"*", b"a/b"),
            (b"**a**", b"bab"),
            (b"h?llo", b"hello"),
            (b"h[ae]llo", b"hallo"),
            (b"h[^e]llo", b"hallo"),
            (b"[a-c]x", b"bx"),
            (b"[c-a]x", b"bx"),
            (b"a\\*", b"a*"),
            (b"a\\", b"a\\"),
            (b"[\\]]", b"]"),
            (b"[a-", b"a"),
            (b"[abc", b"b"),
            (b"[^", b"b"),
            (b"*\xff?", b"\x00\xff\xfe"),
            (b"{a,b}", b"{a,b}"),
            (b"!a", b"!a"),
            (b"a*b*c", b"a--b-b--c"),
            (b"a*a", b"aa"),
            (b"*a?", b"aab"),
            (b"a[b-d]*[^x]z", b"ac-yz"),
            (b"[?-\xff]", b"\x80"),
        ];
        let both = |pattern: &[u8], text: &[u8]| [matches(pattern, text), Pattern::new(pattern).matches(text)];
        for (pattern, text) in yes {
            assert_eq!(both(pattern, text), [true; 2], "{} {}", pattern.escape_ascii(), text.escape_ascii());
        }
        let no: &[(&[u8], &[u8])] = &[
            (b"", b"a"),
            (b"a", b""),
            (b"a*", b"ba"),
            (b"h[^e]llo", b"hello"),
            (b"[]a]", b"a"),
            (b"[a-c]", b"d"),
            (b"\\*", b"a"),
            (b"?", b""),
            (b"a*b*c", b"a--b-b--"),
            (b"a*a", b"a"),
            (b"ab*bc", b"abc"),
            (b"a[", b"a["),
            (b"a?*b", b"ab"),
        ];
        for (pattern, text) in no {
            assert_eq!(both(pattern, text), [false; 2], "{} {}", pattern.escape_ascii(), text.escape_ascii());
        }
    }

    #[test]
    fn long_patterns_match_like_short_ones() {
        for length in [62, 63, 64, 65, 127, 128, 1000] {
            let text = [vec![b'a'; length], vec![b'b']].concat();
            assert!(matches(&text, &text) && !matches(&text, &text[1..]) && !matches(&text[1..], &text));
            assert!(matches(&[b"*", &text[1..]].concat(), &text) && matches(&[&text[..length], b"*"].concat(), &text));
            assert!(!matches(&[b"*", &text[..], b"a*"].concat(), &text));
        }
    }

    /// The steps that a compiled pattern takes for each byte of a text, at most.
    fn steps_per_byte(pattern: &Pattern) -> usize {
        match &pattern.middle {
            PatternMiddle::Nothing | PatternMiddle::Anything => 0,
            PatternMiddle::Automaton(automaton) => automaton.words,
        }
    }

    /// With backtracking, each byte of the key would take a thousand steps or more.
    #[test]
    fn h65_no_pattern_takes_long_for_a_long_key() {
        let key = vec![b'a'; 64 << 10];
        for start in [[b"*", &[b'a'; 1021][..]].concat(), b"*a".repeat(500)] {
            // A literal end decides at once. After a star, the automaton has to read the whole key.
            for pattern in [[&start[..], b"b"].concat(), [&start[..], b"b*"].concat()] {
                assert!(steps_per_byte(&Pattern::new(&pattern)) <= 16);
                assert!(!matches(&pattern, &key) && matches(&pattern, &[&key[..], b"b"].concat()));
            }
        }
    }

    /// `CONFIG GET`, `PSUBSCRIBE` and access rules have many patterns at a time.
    #[test]
    fn a_compiled_pattern_is_small_and_takes_few_steps() {
        let classes = [b"[".to_vec(), b"xyz".repeat(330), b"]q".to_vec()].concat();
        let long = [vec![b'?'; 1024], b"[^x]".repeat(256), b"[x]".repeat(341), b"*?".repeat(512), classes.clone()];
        for pattern in &long {
            let compiled = Pattern::new(pattern);
            assert!(!compiled.matches(b"maxclients") && !matches(pattern, b"maxclients"));
            assert!(steps_per_byte(&compiled) <= 17 && compiled.size() < pattern.len(), "{}", compiled.size());
        }
        for pattern in [&b"__keyspace@0__:user:*"[..], b"*settings", &classes] {
            assert!(Pattern::new(pattern).size() < 600, "{}", Pattern::new(pattern).size());
        }
    }
}
