//! Witnesses for two Ukehi nodes in S3, GCS, Azure or an HTTP server.
