// Package stompclient is a STOMP client for tests. It has its own codec and shares no code with the server, so that the
// same codec bug cannot occur on both sides and go unnoticed.
//
// The client sends whatever the test asks for, including bytes that are not valid STOMP. It is strict about the frames
// that it reads: lines end in LF, headers are correctly escaped and not repeated, MESSAGE and ERROR have a
// content-length, and one LF follows each frame. A violation is an error that wraps [ErrInvalidFrame].
package stompclient
