//! The keys and short values of the latest changes, one after the other in large blocks.
//!
//! With an allocation for each, every write would free memory that has long left the processor's
//! cache, and the next one would wait for it.

use std::collections::VecDeque;

/// The size of a block, unless a single text is longer.
const BLOCK_BYTES: usize = 64 << 10;

/// A queue of texts.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangeTexts {
    blocks: VecDeque<Vec<u8>>,
    /// The number of the first block.
    first: usize,
}

/// Where a text is.
#[derive(Clone, Copy, Debug)]
pub(super) struct TextPlace {
    block: usize,
    start: usize,
    end: usize,
}

impl TextPlace {
    pub(super) fn len(self) -> usize {
        self.end - self.start
    }
}

impl ChangeTexts {
    /// Appends a text that consists of two parts.
    pub(super) fn push(&mut self, head: &[u8], tail: &[u8]) -> TextPlace {
        let length = head.len() + tail.len();
        if self.blocks.back().is_none_or(|last| last.capacity() - last.len() < length) {
            self.blocks.push_back(Vec::with_capacity(length.max(BLOCK_BYTES)));
        }
        let block = self.first.wrapping_add(self.blocks.len() - 1);
        let last = self.blocks.back_mut().expect("there is a block with room");
        let start = last.len();
        last.extend_from_slice(head);
        last.extend_from_slice(tail);
        TextPlace { block, start, end: last.len() }
    }

    pub(super) fn get(&self, place: TextPlace) -> &[u8] {
        &self.blocks[place.block.wrapping_sub(self.first)][place.start..place.end]
    }

    /// Frees the blocks before that of this text.
    pub(super) fn forget_before(&mut self, place: TextPlace) {
        while self.first != place.block {
            self.blocks.pop_front();
            self.first = self.first.wrapping_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_any_length_stay_until_they_are_forgotten() {
        let (mut texts, mut kept) = (ChangeTexts { first: usize::MAX - 3, ..ChangeTexts::default() }, VecDeque::new());
        for (byte, length) in (0..200).zip([0, 1, 30_000, 40_000, BLOCK_BYTES, 7].into_iter().cycle()) {
            let (head, tail) = (vec![byte; length], [byte, 1]);
            kept.push_back((texts.push(&head, &tail), [&head[..], &tail].concat()));
            if kept.len() > 10 {
                texts.forget_before(kept.pop_front().unwrap().0);
            }
            assert!(kept.iter().all(|(place, text)| texts.get(*place) == text && place.len() == text.len()));
            assert!(texts.blocks.len() <= 11);
        }
    }
}
