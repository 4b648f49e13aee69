// Package headers parses and validates the headers of client frames: the options of SEND and SUBSCRIBE, including their
// ActiveMQ, Artemis and RabbitMQ spellings, and message ids. Check applies the table of package compat, which says
// which headers get a warning or an ERROR. Errors are of type *clienterr.Error. See docs/reference/headers.md for the
// headers themselves. Start with send_options.go or subscribe_options.go.
//
// # Compatibility warnings
//
// A compatibility warning means that natstomp accepted a frame, but ignored a part of it that means something to
// another broker. A [WarningLog] counts the warnings of a node, logs the first one of each kind, and keeps a bounded
// list for the admin API. Each connection reports through its own [WarningRecorder], so that a repeated warning needs
// no shared lock and no allocation.
//
// Neither type sees the value of a header, which may be a secret. The exception is [WarningLog.IsAnotherHost], which
// compares values but does not report them.
package headers
