// Package rpc implements request and reply between clients over NATS, for the destinations /command, /query and /reply.
// It does not depend on STOMP connections, queues or topics. Start with node.go, which sets up these parts:
//
//   - request.go sends requests, each of which gets exactly one response.
//   - responder.go lets STOMP clients reply to requests, alongside NATS micro services.
//   - reply_address.go issues addresses to which clients on any node can send replies.
//   - puback.go distinguishes replies from the PubAcks of streams that store the request's subject.
//
// This package is not a supported API and may change in any release.
package rpc
