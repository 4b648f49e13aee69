// Package policy implements the policy command, which checks, tests, explains and pushes authorization policies.
package policy
