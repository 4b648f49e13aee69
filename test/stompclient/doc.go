// Package stompclient is a STOMP client for tests. It has its own codec and shares no code with the server, so that a
// bug in the server's codec cannot hide itself.
//
// The client sends whatever the test asks for, including bytes that are not valid STOMP. It is strict about the frames
// that it reads: lines end in LF, headers are correctly escaped and not repeated, MESSAGE and ERROR have a
// content-length, and one LF follows each frame. A violation is an error that wraps [ErrWire].
package stompclient
