// Package credentials implements the commands that manage credentials: user (user.go) edits the users file, admin-token
// (admin_token.go) creates an admin token, and token (token.go) creates, inspects and verifies JSON Web Tokens.
//
// Start with user.go.
package credentials
