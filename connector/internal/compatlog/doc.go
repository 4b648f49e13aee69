// Package compatlog records the compatibility warnings of a node. Such a warning means that natstomp accepted a frame,
// but ignored a part of it that means something to another broker. The kind of a warning is a row of the table in
// package compat.
//
// A [Log] counts the warnings, logs the first one of each kind, and keeps a bounded list for the admin API. Each
// connection reports through its own [Recorder], so that a repeated warning needs no shared lock and no allocation.
//
// The package never sees the value of a header, which may be a secret. The exception is [Log.IsAnotherHost], which
// compares values but does not report them.
package compatlog
