// Package frame reads and writes frames of STOMP 1.0, 1.1 and 1.2.
//
// A [Decoder] splits a byte stream into frames, regardless of where the reads begin and end. It checks each of its
// [Limits] before it allocates the memory in question. [Append] and [AppendHeader] encode frames into a buffer supplied
// by the caller. Neither decoding nor encoding allocates per frame. [Negotiate] and [ParseHeartbeat] parse the
// accept-version and heart-beat headers of CONNECT.
//
// The specifications are at https://stomp.github.io/. Where they leave a choice open, the package accepts the input
// that existing clients send.
//
// The package only deals with syntax. Package connector defines the meaning of each command, its required headers and
// the response to an error. This package imports only the standard library.
//
// To read the source, start with frame.go, and then decoder.go and append.go.
//
// This package is not a supported API and may change in any release.
package frame
