package auth_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/slapd"
)

// newLDAPService returns a Service with all three methods. Its users file has the user ann.
func newLDAPService(t *testing.T, settings config.LDAP, c *fakeClock) (*auth.Service, *rig.Log) {
	t.Helper()
	cfg, log := usersAndJWTConfig(t), new(rig.Log)
	cfg.Mode, cfg.LDAP, cfg.Logger = "users,ldap,jwt", settings, log.Logger()
	return mustNewService(t, cfg, c), log
}

// tryLogin returns "source name [roles]" after a successful login, and otherwise the code of the refusal.
func tryLogin(ctx context.Context, s *auth.Service, login, passcode string) string {
	i, err := s.Authenticate(ctx, auth.Credentials{Login: login, Passcode: passcode, RemoteIP: auth.LoopbackAddr})
	if refusal, ok := errors.AsType[*auth.RefusedError](err); ok {
		return refusal.Code
	}
	return fmt.Sprint(i.Source, " ", i.Name, " ", slices.Sorted(slices.Values(i.Roles)))
}

func expectLogin(t *testing.T, s *auth.Service, login, passcode, want string) {
	t.Helper()
	if got := tryLogin(timeoutContext(t), s, login, passcode); got != want {
		t.Errorf("login %q with %.20q: got %q, want %q", login, passcode, got, want)
	}
}

func TestLDAP(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	token := signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"exp": 1})
	entries := []string{
		slapd.User("bob", "pw"), slapd.User("ann", "pw"), slapd.User("x*(y)", "pw"), slapd.User("role:shop", "pw"),
		slapd.User("alias", "pw") + "uid: alias\nuid: other\n", slapd.User("joiner", "pw"), slapd.User("token", token),
		slapd.User("twin", "pw"), strings.Replace(slapd.User("twin", "pw"), "uid=twin,", "uid=twin,uid=twin,", 1),
		slapd.Group("shop", "bob", "x*(y)"), slapd.Group("hr", "bob") + "cn: hr\ncn: staff\n",
		slapd.User("tabbed", "pw"), slapd.Group(`a\09b`, "tabbed"),
	}
	for i := range slapd.SizeLimit + 1 {
		entries = append(entries, slapd.Group(fmt.Sprint("club", i), "joiner"))
	}
	directory := slapd.Start(t, entries...)
	for _, url := range []string{"ldaps://" + directory.LDAPSAddr, "ldap://" + directory.StartTLSAddr} {
		settings := directory.Config()
		settings.URL = url
		s, _ := newLDAPService(t, settings, c)
		for _, tt := range []struct{ login, passcode, want string }{
			{"bob", "pw", "ldap bob [hr shop staff]"},
			{"BOB ", "pw", "ldap bob [hr shop staff]"},
			{"bob", "wrong", auth.CodeBadPasscode},
			{"bob", "", auth.CodeBadPasscode},
			{"", "pw", auth.CodeBadPasscode},
			{"nobody", "pw", auth.CodeBadPasscode},
			// Filter syntax in a login or a DN has no effect.
			{"x*(y)", "pw", "ldap x*(y) [shop]"},
			{"b*", "pw", auth.CodeBadPasscode},
			{`\62ob`, "pw", auth.CodeBadPasscode},
			{"bob)(uid=*", "pw", auth.CodeBadPasscode},
			// The name must be unambiguous and valid, and the roles must be complete.
			{"twin", "pw", auth.CodeInvalidIdentity},
			{"other", "pw", auth.CodeInvalidIdentity},
			{"ROLE:shop", "pw", auth.CodeInvalidIdentity},
			{"tabbed", "pw", auth.CodeInvalidIdentity},
			{"joiner", "pw", auth.CodeInvalidIdentity},
			{"joiner", "wrong", auth.CodeBadPasscode},
			// The refusal of another method is final, and the names of the users file are taken.
			{"token", token, auth.CodeExpired},
			{"ann", "pw", auth.CodeBadPasscode},
			{"ANN", "pw", auth.CodeInvalidIdentity},
		} {
			expectLogin(t, s, tt.login, tt.passcode, tt.want)
		}
	}
}

func TestLDAPRefusalsNameTheCause(t *testing.T) {
	t.Parallel()
	entries := []string{slapd.User("newcomer", "pw") + "pwdReset: TRUE\n", slapd.User("joiner", "pw")}
	for i := range slapd.SizeLimit + 1 {
		entries = append(entries, slapd.Group(fmt.Sprint("club", i), "joiner"),
			slapd.User(fmt.Sprint("twin", i), "pw")+"host: twin\n")
	}
	settings := slapd.Start(t, entries...).Config()
	settings.UserFilter = "(|(uid={name})(host={name}))"
	s, _ := newLDAPService(t, settings, newFakeClock())
	for login, want := range map[string]string{
		"newcomer": "the password must be changed", "joiner": "more groups than", "twin": "several entries",
	} {
		_, err := s.Authenticate(timeoutContext(t), auth.Credentials{Login: login, Passcode: "pw"})
		if auth.IsUnavailable(err) || !strings.Contains(refusalReason(err), want) {
			t.Errorf("%s: got %v (%s), want %q", login, err, refusalReason(err), want)
		}
	}
}

func TestLDAPUniqueMembersAndReferences(t *testing.T) {
	t.Parallel()
	const reference = "ldap://branch.invalid/ou=branch"
	directory := slapd.Start(t, slapd.User("bob", "pw"), slapd.User("eve", "pw"), slapd.Group("shop", "bob"),
		"dn: cn=temps,"+slapd.GroupBase+"\nobjectClass: groupOfUniqueNames\nuniqueMember: uid=bob,"+slapd.UserBase+"\n",
		"dn: ou=branch,"+slapd.GroupBase+"\nobjectClass: referral\nobjectClass: extensibleObject\nref: "+reference+"\n")
	s, log := newLDAPService(t, directory.Config(), newFakeClock())
	expectLogin(t, s, "bob", "pw", "ldap bob [shop temps]")
	expectLogin(t, s, "eve", "pw", "ldap eve []")
	if got := log.String(); strings.Count(got, reference) != 1 {
		t.Errorf("got the log %q, want %s once", got, reference)
	}
}

func TestLDAPSettings(t *testing.T) {
	t.Parallel()
	directory := slapd.Start(t, slapd.User("bob", "pw")+"host: b@example.com\n", slapd.Group("shop", "bob"),
		slapd.Group("hr", "nobody")+"description: bob\n")
	otherCA := writeTempFile(t, "ca.pem", rig.NewIssuer().PEM())
	for _, tt := range []struct {
		change               func(*config.LDAP)
		login, want, wantLog string
	}{
		{func(l *config.LDAP) { l.GroupBase = "" }, "bob", "ldap bob []", ""},
		{func(l *config.LDAP) { l.NameAttribute = "HOST" }, "B@example.com", "ldap b@example.com [shop]", ""},
		{func(l *config.LDAP) { l.UserFilter, l.GroupFilter = "(host={name})", "(description={name})" }, "b@example.com", "ldap bob [hr]", ""},
		{func(l *config.LDAP) { l.GroupBase = "ou=typo,dc=example,dc=com" }, "bob", auth.CodeUnavailable, "searching for the groups"},
		{func(l *config.LDAP) { l.BindPassword += "x" }, "bob", auth.CodeUnavailable, "binding as bind_dn"},
		{func(l *config.LDAP) { l.CAFile = otherCA }, "bob", auth.CodeUnavailable, "unknown authority"},
		{func(l *config.LDAP) { l.CAFile, l.URL = otherCA, "ldap://"+directory.StartTLSAddr }, "bob", auth.CodeUnavailable, "unknown authority"},
		{func(l *config.LDAP) { l.URL = strings.Replace(l.URL, "127.0.0.1", "localhost", 1) }, "bob", auth.CodeUnavailable, "x509"},
	} {
		settings := directory.Config()
		tt.change(&settings)
		s, log := newLDAPService(t, settings, newFakeClock())
		expectLogin(t, s, tt.login, "pw", tt.want)
		if got := log.String(); !strings.Contains(got, tt.wantLog) || strings.Contains(got, slapd.BindPassword) {
			t.Errorf("got the log %q, want %q and no password", got, tt.wantLog)
		}
	}
}

func TestLDAPCache(t *testing.T) {
	t.Parallel()
	c, directory := newFakeClock(), slapd.Start(t, slapd.User("bob", "pw"))
	s, log := newLDAPService(t, directory.Config(), c)
	expectLogin(t, s, "bob", "pw", "ldap bob []")
	directory.Stop()
	expectLogin(t, s, "bob", "pw", "ldap bob []")

	// An address that guesses cannot use the cache, but other addresses can.
	for range 10 {
		expectLogin(t, s, "bob", "guess", auth.CodeUnavailable)
	}
	expectLogin(t, s, "bob", "pw", auth.CodeUnavailable)
	if _, err := s.Authenticate(t.Context(), auth.Credentials{Login: "bob", Passcode: "pw", RemoteIP: netip.MustParseAddr("10.0.0.1")}); err != nil {
		t.Errorf("another address: %v", err)
	}
	if n := strings.Count(log.String(), "\n"); n != 1 {
		t.Errorf("got %d log records for one outage, want 1", n)
	}

	c.advance(59 * time.Second)
	expectLogin(t, s, "bob", "pw", "ldap bob []")
	c.advance(time.Second)
	expectLogin(t, s, "bob", "pw", auth.CodeUnavailable)
}

// TestLDAPCacheHidesResultOfBurst checks that the right password does not stand out among guesses that wait for the
// directory, all of which the client could abandon.
func TestLDAPCacheHidesResultOfBurst(t *testing.T) {
	t.Parallel()
	directory := slapd.Start(t, slapd.User("bob", "pw"))
	proxy, settings := faultproxy.Start(t, directory.StartTLSAddr), directory.Config()
	settings.URL, settings.Timeout = "ldap://"+proxy.Addr(), time.Hour
	s, _ := newLDAPService(t, settings, newFakeClock())
	expectLogin(t, s, "bob", "pw", "ldap bob []")
	proxy.Pause()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	const guessCount = 50 // more than the connections to the directory
	for i := range guessCount {
		wg.Go(func() { tryLogin(ctx, s, "bob", fmt.Sprint("guess", i)) })
	}
	poll.Equal(t, "waiting logins", func() (got, want any) { return s.DirectoryLoginCount(), guessCount })
	wg.Go(func() { tryLogin(ctx, s, "bob", "pw") })
	poll.Equal(t, "waiting logins", func() (got, want any) { return s.DirectoryLoginCount(), guessCount + 1 })
}

func TestLDAPTimeout(t *testing.T) {
	t.Parallel()
	directory := slapd.Start(t, slapd.User("bob", "pw"))
	for scheme, addr := range map[string]string{"ldaps://": directory.LDAPSAddr, "ldap://": directory.StartTLSAddr} {
		proxy, settings := faultproxy.Start(t, addr), directory.Config()
		proxy.DropResponses()
		settings.URL, settings.Timeout = scheme+proxy.Addr(), 50*time.Millisecond
		s, log := newLDAPService(t, settings, newFakeClock())
		if got := tryLogin(t.Context(), s, "bob", "pw"); got != auth.CodeUnavailable || !strings.Contains(log.String(), "no response in time") {
			t.Errorf("%s: got %q and the log %q", scheme, got, log)
		}
	}
}

// TestLDAPHangs checks that the logins that wait for a directory are bounded, and do not delay the other methods.
func TestLDAPHangs(t *testing.T) {
	t.Parallel()
	c, directory := newFakeClock(), slapd.Start(t, slapd.User("bob", "pw"))
	proxy, settings := faultproxy.Start(t, directory.StartTLSAddr), directory.Config()
	settings.URL, settings.Timeout = "ldap://"+proxy.Addr(), time.Hour
	s, log := newLDAPService(t, settings, c)
	proxy.Pause()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for range auth.MaxDirectoryLogins {
		wg.Go(func() {
			if got := tryLogin(ctx, s, "bob", "pw"); got != auth.CodeUnavailable {
				t.Errorf("a canceled login: got %q", got)
			}
		})
	}
	poll.Equal(t, "waiting logins", func() (got, want any) { return s.DirectoryLoginCount(), auth.MaxDirectoryLogins })

	if got := tryLogin(t.Context(), s, "bob", "pw"); got != auth.CodeUnavailable {
		t.Errorf("a login beyond the limit: got %q", got)
	}
	expectLogin(t, s, "ann", "a.b.c", "users ann []")
	requireAccepted(t, s, signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, nil))

	cancel()
	wg.Wait()
	proxy.Restore()
	expectLogin(t, s, "bob", "pw", "ldap bob []")
	if log.String() != "" {
		t.Errorf("clients that left were logged as failures of the directory: %s", log)
	}
}
