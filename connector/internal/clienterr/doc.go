// Package clienterr defines the errors that STOMP clients see, and encodes ERROR frames. It converts the errors of
// other packages into a text for the client and a "reason" label for the metrics. It hides the details of internal
// errors.
//
// Start with clienterr.go, which has the [Error] type and the table that [From] uses. close.go covers the other reasons
// for which a connection ends, and how the peer, the audit log and the host application learn of them.
package clienterr
