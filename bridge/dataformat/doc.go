// Package dataformat numbers the formats of stored data, and has the steps that migrate one format to the next. Other
// packages know only the format [Current]. Start with migration.go.
//
// A step says how the files of a data directory, the settings of a stream, its consumers, its subjects and its redo
// records change. It does not touch NATS. Package backup applies the steps to a backup while it restores it, and to
// the streams of a running server by rewriting them. The steps are:
//
//   - 0 to 1: longer hashes in the names of streams and consumers (long_names.go). Format 0 had no number.
//   - 1 to 2: subjects may contain "/", "," and "?" (subject_escapes.go).
//   - 2 to 3: the journal has two files, also in a cluster, and holds new blocks and acks. No stream changes.
//
// The number is in a file of the data directory (directory.go), in the manifest of a backup, and in the metadata of a
// stream on shared NATS. detect.go finds the format of data that has none.
//
// To add a format, raise Current and append a step. A step keeps its own copy of each type and formula that it needs,
// because those of other packages will change.
//
// This package is not a supported API and may change in any release.
package dataformat
