// Package headers parses and validates the headers of client frames: the options of SEND and SUBSCRIBE, including their
// ActiveMQ, Artemis and RabbitMQ spellings, and message ids. Check applies the table of package compat, which says
// which headers get a warning or an ERROR. Errors are of type *clienterr.Error. See docs/reference/headers.md for the
// headers themselves.
package headers
