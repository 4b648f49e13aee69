package auth_test

import (
	"errors"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
)

// The tests in this file cover problems that users reported for other brokers. test/field has the full list.

// TestAllRefusalsHaveSameText checks that unsigned tokens, algorithm confusion and missing credentials are all refused
// with the same message.
// Regression test for golang-jwt/jwt#392.
func TestAllRefusalsHaveSameText(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	validToken := signToken(t, c.Now(), signersByAlgorithm()["RS256"], nil, nil)
	for name, passcode := range map[string]string{
		"alg none":                       encodeBase64(`{"alg":"none"}`) + validToken[len(encodeBase64(`{"alg":"RS256","typ":"JWT"}`)):],
		"alg in lower case":              signToken(t, c.Now(), signersByAlgorithm()["RS256"], jsonFields{"alg": "rs256"}, nil),
		"HS256 with the public key":      signToken(t, c.Now(), signer{Algorithm: "HS256", Key: encodePublicKeyPEM(t, signersByAlgorithm()["RS256"].Public())}, nil, nil),
		"empty passcode":                 "",
		"a passcode that is not a token": "guest",
	} {
		_, err := s.Authenticate(t.Context(), auth.Credentials{Login: "guest", Passcode: passcode})
		var r *auth.RefusedError
		if !errors.As(err, &r) || err.Error() != "authentication failed" {
			t.Errorf("%s: got %v", name, err)
		}
	}
	requireAccepted(t, s, validToken)
}

// TestAudienceList checks that an aud list is accepted only if it contains the configured audience (CVE-2020-26160).
// Regression test for shellhub-io/shellhub#1157.
func TestAudienceList(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	for name, tt := range map[string]struct {
		aud          any
		wantAccepted bool
	}{
		"empty list": {[]string{}, false}, "list of others": {[]string{"other"}, false}, "missing": {nil, false}, "list with an empty string": {[]string{""}, false},
		"among others": {[]string{"ours", "natstomp"}, true}, "alone": {"natstomp", true},
	} {
		_, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"aud": tt.aud})})
		if (err == nil) != tt.wantAccepted {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestLoginRetryLoopIsThrottled checks that clients that retry a failed login in a tight loop get delayed responses.
// Regression test for a case from wiki.openraildata.com.
func TestLoginRetryLoopIsThrottled(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	throttle := auth.NewLoginThrottleWithClock(c.Now)
	undelayedAttemptCount := 0
	for range 10 { // Each iteration simulates one second.
		for range 1_000 {
			if throttle.RecordFailure(auth.LoopbackAddr) == 0 {
				undelayedAttemptCount++
			}
		}
		c.advance(time.Second)
	}
	if undelayedAttemptCount > 10 {
		t.Errorf("%d refusals were not delayed", undelayedAttemptCount)
	}
}
