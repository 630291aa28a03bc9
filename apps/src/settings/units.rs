//! Sizes and times as people write them.

use bytesize::ByteSize;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A number of bytes, or a text such as `64MiB`.
pub(super) fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let given = Value::deserialize(deserializer)?;
    let bytes = given.as_u64().or_else(|| Some(given.as_str()?.parse::<ByteSize>().ok()?.as_u64()));
    bytes.ok_or_else(|| D::Error::custom(format!("expected a size such as 64MiB, got {given}")))
}

/// A text such as `500ms`.
pub(super) mod time {
    use std::time::Duration;

    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serializer};
    use serde_json::Value;

    pub(in crate::settings) fn serialize<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&humantime::format_duration(*time))
    }

    pub(in crate::settings) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        let given = Value::deserialize(deserializer)?;
        let time = given.as_str().and_then(|text| humantime::parse_duration(text).ok());
        time.ok_or_else(|| D::Error::custom(format!("expected a time such as 500ms or 10s, got {given}")))
    }
}
