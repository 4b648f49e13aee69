// Package policy implements the policy command, which checks, tests and explains authorization policies.
//
// Start with command.go, which loads a policy and parses the request to decide.
package policy
