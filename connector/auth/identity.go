package auth

import (
	"crypto/x509"
	"errors"
	"net/netip"
	"time"

	"github.com/natstomp/natstomp/authz"
)

// Credentials are the credentials that a client presented. The zero value means none. The Service does not retain them.
type Credentials struct {
	// ClientID is the client-id header of CONNECT. It is used only in ModeNone.
	ClientID string
	// Login is the login header of CONNECT. It is ignored if the client presents a token.
	Login string
	// Passcode is the passcode header of CONNECT: a password, or a token in ModeJWT.
	Passcode string
	// Token is the token that BearerToken found in the WebSocket handshake. It is used in ModeJWT if Passcode is empty.
	Token string
	// Certificate is the client certificate, already verified by TLS, or nil.
	Certificate *x509.Certificate
	// RemoteIP is the client's address. Password checks are scheduled fairly across addresses.
	RemoteIP netip.Addr
}

// Source says how an Identity was established.
type Source string

// The sources of an identity.
const (
	// SourceNone means that the client chose the name itself and it was not verified (ModeNone).
	SourceNone Source = "none"
	// SourcePassword means that the login and passcode matched an entry of the users file.
	SourcePassword Source = "users"
	// SourceLDAP means that the directory accepted the login and passcode. The name comes from the user's entry.
	SourceLDAP Source = "ldap"
	// SourceToken means that the name comes from a JSON Web Token.
	SourceToken Source = "jwt"
	// SourceCertificate means that the name comes from a client certificate.
	SourceCertificate Source = "certificate"
	// SourceHostApp means that the host application supplied the identity.
	SourceHostApp Source = "program"
)

// Identity describes an authenticated client. The policy, durable subscriptions and the audit log use its Name.
type Identity struct {
	// Name is the client's name in UTF-8. It satisfies CheckName, except with SourceNone, where it is not validated. It
	// may be empty if Source is SourceNone or SourceHostApp.
	Name string
	// Roles are the roles from the token, the users file or the directory, without the "role:" prefix.
	Roles []string
	// Claims are the claims of the token, which a policy can name. They are nil for the other sources.
	Claims authz.Claims
	// Expires is the time at which the session must be closed. For a token it includes the allowed clock skew
	// (auth.jwt.leeway). Zero means never.
	Expires time.Time
	// Source says how Name was established.
	Source Source

	passwordHashFingerprint [8]byte // fingerprint of the user's password hash; lets Recheck detect a password change
}

// The messages for clients that are not accepted.
const (
	// AuthFailedText is the message for all invalid credentials, regardless of the reason.
	AuthFailedText = "authentication failed"
	// UnavailableText is the message for credentials that could not be checked.
	UnavailableText = "cannot check the credentials now, try again later"
)

// RefusedError is the error for a failed authentication.
type RefusedError struct {
	// Code is one of the Code constants, for metrics.
	Code string
	// Reason is for the audit log. It contains no secrets and no client input. It must not be sent to the client,
	// because it would help an attacker.
	Reason string
	// Name is the user who failed to log in, if the users file, the directory or a correctly signed token has that
	// name. Otherwise it is empty, because an unknown name may be a mistyped password. It must not be sent to the
	// client.
	Name string
}

// The values of RefusedError.Code.
const (
	CodeBadPasscode     = "passcode"    // unknown user or wrong passcode
	CodeNoToken         = "no_token"    // no token was presented
	CodeMalformedToken  = "malformed"   // not a token, or a token with an unacceptable format or header
	CodeUnknownKey      = "key"         // no key matches the token
	CodeBadSignature    = "signature"   // the token was signed with another key, or modified
	CodeExpired         = "expired"     // the token has expired
	CodeNotYetValid     = "early"       // the token is not valid yet
	CodeInvalidClaims   = "claims"      // wrong audience or issuer, invalid claim, or excessive lifetime
	CodeInvalidIdentity = "identity"    // the identity is missing, invalid or not the expected one
	CodeUnavailable     = "unavailable" // the credentials could not be checked; this is not a failed login
)

// Error returns AuthFailedText or UnavailableText, which are safe to send to the client.
func (e *RefusedError) Error() string {
	if e.Code == CodeUnavailable {
		return UnavailableText
	}
	return AuthFailedText
}

// IsUnavailable reports whether err means that the credentials could not be checked, so the client should try again.
func IsUnavailable(err error) bool { return hasCode(err, CodeUnavailable) }

func hasCode(err error, code string) bool {
	refusal, ok := errors.AsType[*RefusedError](err)
	return ok && refusal.Code == code
}

// withName returns err, and sets its Name if it is a *RefusedError.
func withName(err error, name string) error {
	if refusal, ok := errors.AsType[*RefusedError](err); ok {
		refusal.Name = name
	}
	return err
}

func newRefusedError(code, reason string) error { return &RefusedError{Code: code, Reason: reason} }
