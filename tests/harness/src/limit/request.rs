//! Finds the ends of requests in Redis' protocol.

use std::io::{Error, ErrorKind, Result};

/// Takes the first request. Returns `None` if it is incomplete.
///
/// # Errors
/// The input is no list of strings.
pub(super) fn take<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let Some(length) = length(input)? else { return Ok(None) };
    let Some((request, rest)) = input.split_at_checked(length) else { return Ok(None) };
    *input = rest;
    Ok(Some(request))
}

/// The length of the first request, as far as its beginning tells.
fn length(input: &[u8]) -> Result<Option<usize>> {
    let Some((strings, mut end)) = number(input, 0, b'*')? else { return Ok(None) };
    for _ in 0..strings {
        let Some((bytes, start)) = number(input, end, b'$')? else { return Ok(None) };
        end = start + bytes + b"\r\n".len();
    }
    Ok(Some(end))
}

/// Reads a line like `$3`. Returns its number, and the offset of the next line.
fn number(input: &[u8], start: usize, kind: u8) -> Result<Option<(usize, usize)>> {
    let line = input.get(start..).unwrap_or_default();
    let Some(length) = line.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
    let digits = line[..length].strip_prefix(&[kind]).and_then(|rest| rest.strip_suffix(b"\r"));
    let number = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse::<u32>().ok());
    let number = number.ok_or_else(|| Error::new(ErrorKind::InvalidData, "expected a list of strings"))?;
    Ok(Some((number as usize, start + length + 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\n\r\n*1\r\n";

    #[test]
    fn requests_are_taken_once_they_are_complete() {
        for length in 0..SET.len() {
            let mut part = &SET[..length];
            assert_eq!(take(&mut part).expect("a part is valid"), None);
            assert_eq!(part.len(), length);
        }
        let two = SET.repeat(2);
        let mut input = two.as_slice();
        for _ in 0..2 {
            assert_eq!(take(&mut input).expect("valid"), Some(SET));
        }
        assert!(input.is_empty());
    }

    #[test]
    fn other_input_is_an_error() {
        for input in ["PING\r\n", "*1\r\nPING\r\n", "*x\r\n", "*-1\r\n", "*1\n"] {
            assert!(take(&mut input.as_bytes()).is_err(), "{input:?}");
        }
    }
}
