//! The form of all messages between nodes, and of the requests in them.

/// Two numbers and some bytes. Numbers have the machine's own form, since all nodes share a
/// machine.
///
/// | frame | numbers | content |
/// |---|---|---|
/// | from the leader | a round, and the last committed one | its requests; nothing without a new round |
/// | from a follower | its last durable round, and 0 | requests of its clients |
/// | a request | the client's node, and its number there | what the client has sent |
pub(super) struct Frame<'a> {
    pub(super) numbers: [usize; 2],
    pub(super) content: &'a [u8],
}

impl<'a> Frame<'a> {
    pub(super) fn write(&self, output: &mut Vec<u8>) {
        for number in [self.numbers[0], self.numbers[1], self.content.len()] {
            output.extend_from_slice(&number.to_ne_bytes());
        }
        output.extend_from_slice(self.content);
    }

    /// Takes the first frame. Returns `None` if it is incomplete.
    pub(super) fn take(input: &mut &'a [u8]) -> Option<Self> {
        let mut rest = *input;
        let numbers = [take_number(&mut rest)?, take_number(&mut rest)?];
        let length = take_number(&mut rest)?;
        let (content, rest) = rest.split_at_checked(length)?;
        *input = rest;
        Some(Self { numbers, content })
    }
}

fn take_number(input: &mut &[u8]) -> Option<usize> {
    let (number, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(usize::from_ne_bytes(*number))
}
