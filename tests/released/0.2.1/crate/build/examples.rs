//! Changes of a WIT document, which test the comparison itself.

pub(crate) const TEXT: &str = "package a:b@0.2.0;
    interface i {
        /// A comment.
        record r { x: u32 }
        enum e { one, two }
        resource h;
        f: func(p: r) -> u64;
        g: func(p: borrow<h>);
    }
    world w { export i; }";

/// A part of the text, its replacement, and the names that this breaks.
pub(crate) const CHANGES: &[(&str, &str, &[&str])] = &[
    ("A comment.", "Other words.", &[]),
    ("0.2.0", "0.2.1", &[]),
    ("resource h;", "resource h; type t = u8; more: func();", &[]),
    ("world w {", "interface j {} world v {} world w { export j;", &[]),
    ("f: func(p: r) -> u64;", "", &["a:b@0.2/i#f"]),
    ("-> u64", "-> u32", &["a:b@0.2/i#f"]),
    ("p: r", "q: r", &["a:b@0.2/i#f"]),
    ("f: func", "f: async func", &["a:b@0.2/i#f"]),
    ("borrow<h>", "h", &["a:b@0.2/i#g"]),
    ("x: u32", "x: u32, y: u32", &["a:b@0.2/i#f", "a:b@0.2/i#r"]),
    ("one, two", "two, one", &["a:b@0.2/i#e"]),
    ("export i", "import i", &["a:b@0.2/w exports a:b@0.2/i"]),
    ("world w", "world v", &["a:b@0.2/w", "a:b@0.2/w exports a:b@0.2/i"]),
];
