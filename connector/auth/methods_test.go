package auth_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// usersAndJWTConfig returns a configuration with the user ann, whose password is a.b.c, and the keys of jwtConfig.
func usersAndJWTConfig(t *testing.T) auth.Config {
	t.Helper()
	cfg := usersConfig(t, "ann:"+bcryptHash(t, "a.b.c"))
	cfg.Mode, cfg.JWT = "jwt, users", jwtConfig(t).JWT
	return cfg
}

func TestCredentialsSelectMethod(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	cfg := usersAndJWTConfig(t)
	cfg.DefaultUser = "ann"
	s := mustNewService(t, cfg, c)
	sign := func(header, payload jsonFields) string {
		return signToken(t, c.Now(), signersByAlgorithm()["HS256"], header, payload)
	}
	token, tokenOfAnn := sign(nil, jsonFields{"ClientID": "bob"}), sign(nil, jsonFields{"ClientID": "ann"})
	for name, tt := range map[string]struct {
		auth.Credentials
		want string
	}{
		"password":                     {auth.Credentials{Login: "ann", Passcode: "a.b.c"}, "users ann"},
		"password and handshake token": {auth.Credentials{Login: "ann", Passcode: "a.b.c", Token: token}, "users ann"},
		"token with a local login":     {auth.Credentials{Login: "ann", Passcode: token}, "jwt bob"},
		"handshake token":              {auth.Credentials{Token: token}, "jwt bob"},
		"nothing":                      {auth.Credentials{}, "users ann"},
	} {
		if i, err := s.Authenticate(t.Context(), tt.Credentials); err != nil || string(i.Source)+" "+i.Name != tt.want {
			t.Errorf("%s: got %+v, %v, want %s", name, i, err, tt.want)
		}
	}
	for name, tt := range map[string]struct {
		auth.Credentials
		wantCode string
	}{
		"wrong password and handshake token": {auth.Credentials{Login: "ann", Passcode: "x", Token: token}, auth.CodeBadPasscode},
		"invalid handshake token":            {auth.Credentials{Token: "x"}, auth.CodeMalformedToken},
		"unsupported token":                  {auth.Credentials{Passcode: sign(jsonFields{"typ": "logout+jwt"}, nil)}, auth.CodeMalformedToken},
		"token with a local name":            {auth.Credentials{Passcode: tokenOfAnn}, auth.CodeInvalidIdentity},
	} {
		if code := requireRefused(t, s, tt.Credentials); code != tt.wantCode {
			t.Errorf("%s: got the code %s, want %s", name, code, tt.wantCode)
		}
	}

	bob := requireAccepted(t, s, token)
	replaceFile(t, cfg.UsersFile, []byte("bob:"+bcryptHash(t, "x")))
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Refresh(t.Context(), bob, token); err == nil {
		t.Error("refreshed a token whose name was added to the users file")
	}
}

func TestReloadWithSeveralMethods(t *testing.T) {
	t.Parallel()
	c, reloadCount := newFakeClock(), 0
	cfg := usersAndJWTConfig(t)
	cfg.OnUsersReload = func() { reloadCount++ }
	s := mustNewService(t, cfg, c)

	replaceFile(t, cfg.JWT.JWKS, []byte("invalid"))
	replaceFile(t, cfg.UsersFile, []byte("bob:"+bcryptHash(t, "x")))
	if err := s.Reload(); err == nil || reloadCount != 1 {
		t.Errorf("invalid keys: got %v and %d calls of OnUsersReload, want an error and 1 call", err, reloadCount)
	}
	requireRefused(t, s, auth.Credentials{Login: "ann", Passcode: "a.b.c"})

	newSigner := signersByAlgorithm()["RS512"]
	replaceFile(t, cfg.JWT.JWKS, encodeJWKS(t, newJWK("new", "RS512", newSigner.Key)))
	replaceFile(t, cfg.UsersFile, []byte("invalid"))
	runService(t, s)
	token := signToken(t, c.Now(), newSigner, jsonFields{"kid": "new"}, nil)
	poll.True(t, "the new key is loaded in spite of the invalid users file", func() bool {
		_, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: token})
		return err == nil && s.LoadError() != nil
	})
}

func TestReadyWithoutKeysIfAnotherMethodWorks(t *testing.T) {
	t.Parallel()
	cfg := usersAndJWTConfig(t)
	cfg.JWT.JWKS = "https://127.0.0.1:1/keys"
	if err := mustNewService(t, cfg, newFakeClock()).Ready(); err != nil {
		t.Error(err)
	}
}

func TestRabbitMQHashes(t *testing.T) {
	t.Parallel()
	cfg := usersConfig(t,
		// The example of https://www.rabbitmq.com/docs/passwords.
		"sha256:$rabbitmq$kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR:shop",
		// The same steps with SHA-512, and with an empty password.
		"sha512:$rabbitmq$kI3GCkjMdPQ+TeYtojnOU8fRlZ8IuVoFh3IkznWilYZiau3DFPHZxlMktj3KgO4DHKMLC64bOSD4MXCJRH2BYJ4y77Y=:shop",
		"empty:$rabbitmq$kI3GCrTX798KLXnBt/mFM97t8TbDJzaewEU/2YfqeB4xLGFr",
		"ann:"+bcryptHash(t, "x"))
	s := mustNewService(t, cfg, newFakeClock())
	s.SetDummyHash(bcryptHash(t, "dummy")) // The default cost takes seconds under the race detector.
	comparisons := s.CountBcryptComparisons()
	for login, passcode := range map[string]string{"sha256": "test12", "sha512": "pässwörd"} {
		if i, err := s.Authenticate(t.Context(), auth.Credentials{Login: login, Passcode: passcode}); err != nil || i.Roles[0] != "shop" {
			t.Errorf("%s: got %+v, %v", login, i, err)
		}
		requireRefused(t, s, auth.Credentials{Login: login, Passcode: passcode + "x"})
	}
	requireRefused(t, s, auth.Credentials{Login: "empty"})
	if n := comparisons.Load(); n != 3 {
		t.Errorf("got %d bcrypt comparisons, want one for each of the 3 refusals", n)
	}

	md5Hash := base64.StdEncoding.EncodeToString(make([]byte, 4+16))
	for _, hash := range []string{"", md5Hash, "not base64"} {
		if _, err := auth.New(usersConfig(t, "ann:$rabbitmq$"+hash)); err == nil || !strings.Contains(err.Error(), "SHA-256") {
			t.Errorf("%q: got %v, want an error that names the supported hashes", hash, err)
		}
	}
}
