package auth

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/go-ldap/ldap/v3"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
)

// ldapClient checks logins against an LDAP directory. It opens a new connection for each login.
type ldapClient struct {
	cfg config.LDAP
	url *url.URL
	log *slog.Logger

	loggedBases sync.Map // the set of search bases whose references have been logged
}

func newLDAPClient(cfg config.LDAP, log *slog.Logger) (*ldapClient, error) {
	u, err := url.Parse(cfg.URL)
	if err != nil {
		return nil, errors.New("url: is not a valid URL")
	}
	cfg.UserFilter = cmp.Or(cfg.UserFilter, "("+cfg.NameAttribute+"={name})")
	l := &ldapClient{cfg: cfg, url: u, log: log}
	_, err = l.tlsConfig()
	for _, filter := range []string{cfg.UserFilter, cfg.GroupFilter} {
		if _, filterErr := ldap.CompileFilter(filter); filterErr != nil {
			err = errors.Join(err, fmt.Errorf("%q is not a valid LDAP filter", filter))
		}
	}
	return l, err
}

// tlsConfig reads the CA file each time, so that the file can be replaced without a reload.
func (l *ldapClient) tlsConfig() (*tls.Config, error) {
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: l.url.Hostname()}
	if l.cfg.CAFile == "" {
		return tlsConfig, nil
	}
	var err error
	if tlsConfig.RootCAs, err = textfile.ReadCertPool(l.cfg.CAFile); err != nil {
		return nil, fmt.Errorf("ca_file: %w", err)
	}
	return tlsConfig, nil
}

// connect opens an encrypted connection, whose requests fail once ctx is done. The caller must close it.
func (l *ldapClient) connect(ctx context.Context) (*ldap.Conn, error) {
	tlsConfig, err := l.tlsConfig()
	if err != nil {
		return nil, err
	}
	isLDAPS, defaultPort := l.url.Scheme == "ldaps", ldap.DefaultLdapPort
	dial := new(net.Dialer).DialContext
	if isLDAPS {
		dial, defaultPort = (&tls.Dialer{Config: tlsConfig}).DialContext, ldap.DefaultLdapsPort
	}
	socket, err := dial(ctx, "tcp", net.JoinHostPort(l.url.Hostname(), cmp.Or(l.url.Port(), defaultPort)))
	if err != nil {
		return nil, err
	}
	// The library has no contexts, and its own timeout does not cover the handshake of StartTLS.
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	conn := ldap.NewConn(socket, isLDAPS)
	conn.Start()
	if !isLDAPS {
		if err := conn.StartTLS(tlsConfig); err != nil {
			_ = conn.Close()
			return nil, fmt.Errorf("StartTLS: %w", err)
		}
	}
	return conn, nil
}

// logIn checks a login and its password, which must not be empty. The error is a *RefusedError if the credentials are
// invalid. Any other error means that the directory has failed.
func (l *ldapClient) logIn(ctx context.Context, login, password string) (Identity, error) {
	conn, err := l.connect(ctx)
	if err != nil {
		return Identity{}, fmt.Errorf("connecting: %w", err)
	}
	defer func() { _ = conn.Close() }() // A close error does not affect the result.
	dn, name, err := l.findUser(conn, login)
	if err != nil {
		return Identity{}, err
	}
	controls := []ldap.Control{ldap.NewControlBeheraPasswordPolicy()}
	switch result, err := conn.SimpleBind(ldap.NewSimpleBindRequest(dn, password, controls)); {
	// Directories use several result codes for accounts that are locked, are disabled or have no password.
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication,
		ldap.LDAPResultConstraintViolation, ldap.LDAPResultUnwillingToPerform):
		return Identity{}, withName(newRefusedError(CodeBadPasscode, "ldap: wrong passcode, or the account is locked"), name)
	case err != nil:
		return Identity{}, fmt.Errorf("binding as the user: %w", err)
	case slices.ContainsFunc(result.Controls, requiresPasswordChange):
		return Identity{}, withName(newRefusedError(CodeBadPasscode, "ldap: the password must be changed first"), name)
	}
	roles, err := l.findRoles(conn, dn, name)
	if err != nil {
		return Identity{}, withName(err, name)
	}
	return Identity{Name: name, Roles: roles, Source: SourceLDAP}, nil
}

// requiresPasswordChange reports whether a control of a successful bind says that the password is only good for
// choosing a new one, as after a reset (draft-behera-ldap-password-policy).
func requiresPasswordChange(control ldap.Control) bool {
	policy, ok := control.(*ldap.ControlBeheraPasswordPolicy)
	return ok && policy.Error == ldap.BeheraChangeAfterReset
}

// findUser returns the distinguished name and the name of the entry that matches login. A directory ignores case,
// spaces and more, but a policy does not. With the login as the name, a user could therefore escape a deny rule.
func (l *ldapClient) findUser(conn *ldap.Conn, login string) (dn, name string, err error) {
	entries, err := l.search(conn, l.cfg.UserBase, expandFilter(l.cfg.UserFilter, login, ""), l.cfg.NameAttribute)
	switch {
	case len(entries) > 1 || ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded):
		return "", "", newRefusedError(CodeInvalidIdentity, "ldap: several entries match the login")
	case err != nil:
		return "", "", fmt.Errorf("searching for the user: %w", err)
	case len(entries) == 0:
		return "", "", newRefusedError(CodeBadPasscode, "ldap: unknown user")
	}
	names := entries[0].GetEqualFoldAttributeValues(l.cfg.NameAttribute)
	if len(names) != 1 || CheckName(names[0]) != nil {
		return "", "", newRefusedError(CodeInvalidIdentity, "ldap: the entry needs exactly one valid name in name_attribute")
	}
	return entries[0].DN, names[0], nil
}

// findRoles returns the names of a user's groups. It skips no group that the directory returns, because a deny rule may
// name its role.
func (l *ldapClient) findRoles(conn *ldap.Conn, dn, name string) (roles []string, err error) {
	if l.cfg.GroupBase == "" {
		return nil, nil
	}
	groups, err := l.search(conn, l.cfg.GroupBase, expandFilter(l.cfg.GroupFilter, name, dn), "cn")
	if ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded) {
		return nil, newRefusedError(CodeInvalidIdentity, "ldap: the user has more groups than the directory returns; "+
			"raise its size limit for bind_dn, or narrow group_base")
	}
	if err != nil {
		return nil, fmt.Errorf("searching for the groups: %w", err)
	}
	for _, group := range groups {
		names := group.GetEqualFoldAttributeValues("cn")
		if len(names) == 0 || checkRoles(names) != nil {
			return nil, newRefusedError(CodeInvalidIdentity, "ldap: the cn of a group is missing or is not a valid role")
		}
		roles = append(roles, names...)
	}
	return roles, nil
}

// search binds as the service account, and returns the entries below base that match. It logs references to
// other servers once. They are not an error, because Active Directory returns some at the root of every domain.
func (l *ldapClient) search(conn *ldap.Conn, base, filter, attribute string) ([]*ldap.Entry, error) {
	if err := conn.Bind(l.cfg.BindDN, l.cfg.BindPassword.Reveal()); err != nil {
		return nil, fmt.Errorf("binding as bind_dn: %w", err)
	}
	result, err := conn.Search(&ldap.SearchRequest{
		BaseDN: base, Scope: ldap.ScopeWholeSubtree, Filter: filter, Attributes: []string{attribute},
	})
	if err != nil {
		return nil, err
	}
	if len(result.Referrals) > 0 {
		if _, isLogged := l.loggedBases.LoadOrStore(base, true); !isLogged {
			l.log.Warn("the LDAP directory refers to other servers, whose users and groups are ignored",
				"base", base, "references", result.Referrals)
		}
	}
	return result.Entries, nil
}

// expandFilter replaces the placeholders of a filter with escaped values (RFC 4515, section 3).
func expandFilter(filter, name, dn string) string {
	return strings.NewReplacer("{name}", ldap.EscapeFilter(name), "{dn}", ldap.EscapeFilter(dn)).Replace(filter)
}
