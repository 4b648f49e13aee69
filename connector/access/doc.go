// Package access leads from the destination of a SEND or SUBSCRIBE to the decision of the policy. Sessions use it for
// the frames of clients. The admin API and the policy command use the same steps to explain a decision.
//
// Start with parser.go, which has the steps. explain.go goes through them without a connection.
//
// This package is not a supported API and may change in any release.
package access
