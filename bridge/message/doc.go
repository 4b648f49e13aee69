// Package message converts between STOMP frames and NATS messages. It performs no I/O.
//
// For a SEND, [ToNATSHeader] turns the STOMP headers into NATS headers. Headers that NATS would alter or
// act on are form-encoded into a single header, so every STOMP header survives the round trip.
//
// For a delivery, [AppendFrameTail] encodes the tail of a MESSAGE frame: everything from the destination header to the
// end of the frame. The tail does not depend on the subscription, so one encoding can serve many clients. The session
// writes the command and the message-id, subscription and ack headers in front of it. With headers.jms, the
// message-id is part of the tail instead (see jms.go). A [DeliveryOptions] holds a subscription's selector and encoding
// options, and [ParseAckSubject] extracts the metadata of a JetStream delivery.
//
// Start with headers.go for a SEND, and encode.go for a delivery.
//
// This package is not a supported API and may change in any release.
package message
