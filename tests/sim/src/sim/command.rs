//! Encodes the commands that clients send to the replicated registers.

use amaters_cluster_core::Token;

use super::linearizability::{Call, Value};

/// The number of registers. There are few, so that clients conflict.
pub(super) const REGISTERS: usize = 2;

/// A text in every command. In an encrypted cluster it must not appear on disks or in messages
/// between nodes.
pub(super) const PLAINTEXT: &[u8] = b"plaintext";

/// A command. `#170.1=` writes 170 to register 1, and `#170.1?165` does so if it contains 165. The
/// new value is the token of the request, which is unique. Commands that only the new version
/// supports begin with `+`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Command {
    /// The token of the request.
    pub(super) token: Token,
    /// The register.
    pub(super) register: usize,
    /// The value that the register must have; `None` for a plain write.
    pub(super) expected: Option<Value>,
    /// Whether only nodes with the feature level [`NEW_LEVEL`](super::versions::NEW_LEVEL) support
    /// the command.
    pub(super) needs_new_level: bool,
}

impl Command {
    /// Encodes the command, padded with dots to `bytes`.
    pub(super) fn encode(&self, bytes: usize) -> Vec<u8> {
        let Self { token, register, expected, needs_new_level } = self;
        let mark = if *needs_new_level { '+' } else { '#' };
        let text = match expected {
            None => format!("{mark}{token}.{register}=.plaintext."),
            Some(expected) => format!("{mark}{token}.{register}?{expected}.plaintext."),
        };
        format!("{text:.<bytes$}").into_bytes()
    }

    /// Decodes a command. Returns `None` for bytes that no client has sent.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mark, rest) = str::from_utf8(bytes).ok()?.split_at_checked(1)?;
        let needs_new_level = mark == "+";
        let mut parts = Some(rest).filter(|_| needs_new_level || mark == "#")?.split('.');
        let (token, action) = (parts.next()?.parse().ok()?, parts.next()?);
        let (register, expected) = match action.split_once('?') {
            Some((register, expected)) => (register, Some(expected.parse().ok()?)),
            None => (action.strip_suffix('=')?, None),
        };
        let register = register.parse().ok().filter(|register| *register < REGISTERS)?;
        Some(Self { token: Token(token), register, expected, needs_new_level })
    }

    /// Returns the operation, as the linearizability checker names it.
    pub(super) fn call(&self) -> Call {
        let new = self.token.0;
        self.expected.map_or(Call::Write(new), |expected| Call::CompareAndSet { expected, new })
    }
}

/// Returns the token of a command.
pub(super) fn token_of(bytes: &[u8]) -> Option<Token> {
    Command::decode(bytes).map(|command| command.token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_contains_the_token_of_its_request() {
        for (expected, needs_new_level) in [(None, false), (Some(165), false), (None, true)] {
            for bytes in [0, 4, 300] {
                let command = Command { token: Token(170), register: 1, expected, needs_new_level };
                let encoded = command.encode(bytes);
                assert!(encoded.len() >= bytes);
                assert_eq!(Command::decode(&encoded), Some(command));
                assert!(encoded.windows(PLAINTEXT.len()).any(|part| part == PLAINTEXT));
            }
        }
        for other in ["something else", "#1", "#1.", "#1.9=.", "#x.1=.", "#1.1.", "#1.1?."] {
            assert_eq!(token_of(other.as_bytes()), None, "{other}");
        }
    }
}
