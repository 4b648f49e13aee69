// Package tokens creates JSON Web Tokens for tests: valid tokens for every supported algorithm, and invalid tokens that
// the server must reject.
package tokens
