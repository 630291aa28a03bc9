//! The files in which the command lines of AWS and Azure keep their settings.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use crate::OpenError;

/// The values of a section, by their names in lower case.
pub(crate) type Section = BTreeMap<String, String>;

/// Reads a section; `None` if the file or the section does not exist.
pub(crate) fn read_section(path: &Path, name: &str) -> Result<Option<Section>, OpenError> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(section(&text, name)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(source) => Err(OpenError::File { path: path.to_owned(), source }),
    }
}

fn section(text: &str, wanted: &str) -> Option<Section> {
    let mut found: Option<Section> = None;
    let mut is_wanted = false;
    // A name without a value begins a group. The lines that are indented further belong to it.
    let mut group_indent = None;
    for line in text.trim_start_matches('\u{feff}').lines() {
        let (indent, line) = (line.len() - line.trim_start().len(), line.trim());
        if line.is_empty() || line.starts_with(['#', ';']) || group_indent.is_some_and(|group| indent > group) {
            continue;
        }
        group_indent = None;
        if let Some((name, _comment)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_wanted = name.split_whitespace().eq(wanted.split_whitespace());
            if is_wanted {
                found.get_or_insert_default();
            }
        } else if let (true, Some(values), Some((name, value))) = (is_wanted, &mut found, line.split_once('=')) {
            match value.trim() {
                "" => group_indent = Some(indent),
                value => _ = values.insert(name.trim().to_ascii_lowercase(), value.to_owned()),
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_are_read_as_people_save_them() {
        let text = "\u{feff}[default]\r\nregion=a\r\n\r\n[ profile  two ] # comment\r\n  Region = b \r\n; key = no\r\n\
                    s3 =\r\n  region = nested\r\nkey = x=y==\r\n[empty]\r\n";
        let pairs = |name| section(text, name).map(|values| values.into_iter().map(|(k, v)| k + ":" + &v).collect());
        assert_eq!(pairs("default"), Some(vec!["region:a".to_owned()]));
        assert_eq!(pairs("profile two"), Some(vec!["key:x=y==".to_owned(), "region:b".to_owned()]));
        assert_eq!(pairs("empty"), Some(Vec::new()));
        assert_eq!(pairs("two"), None);
    }
}
