// Package token implements the token command, which creates, inspects and verifies JSON Web Tokens.
package token
