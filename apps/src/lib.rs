//! Runs wasi:http components on a Ukehi cluster.
