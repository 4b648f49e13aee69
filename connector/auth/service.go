package auth

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

// The methods of auth.mode, which is either ModeNone or a list of the others. In every mode, a client that presents a
// TLS certificate but no passcode or token is identified by its certificate.
const (
	// ModeNone accepts every client under the name that it claims.
	ModeNone = "none"
	// ModeUsers accepts a login and a passcode from the users file.
	ModeUsers = "users"
	// ModeLDAP accepts a login and a passcode from an LDAP directory.
	ModeLDAP = "ldap"
	// ModeJWT accepts a JSON Web Token.
	ModeJWT = "jwt"
)

// Config configures a Service.
type Config struct {
	// Auth holds the settings. The caller must not modify its slices afterwards.
	config.Auth
	// RequiresCertificate makes ModeNone refuse clients without a certificate.
	RequiresCertificate bool
	// RootCAs are the CAs trusted for the JWKS URL. The default is the system's pool.
	RootCAs *x509.CertPool
	// Logger receives records about reloads, keys and failures of the directory. By default they are discarded.
	Logger *slog.Logger
	// OnUsersReload, if not nil, is called after the users file was reloaded, so that the caller can Recheck its
	// sessions. It must not call Reload.
	OnUsersReload func()
}

// Service authenticates clients and keeps its users and keys up to date. It is safe for concurrent use.
type Service struct {
	mode          string
	defaultUser   string
	users         *userStore     // nil without ModeUsers
	directory     *directory     // nil without ModeLDAP
	tokenVerifier *tokenVerifier // nil without ModeJWT
	log           *slog.Logger
	onUsersReload func()
	pollInterval  time.Duration // how often Run checks the files for changes

	mu        sync.Mutex
	reloadErr error // guarded by mu; the error of the last Reload

	requiresCertificate bool
}

// New reads the configured files and returns a Service. The error lists every problem on its own line and contains no
// secrets. New does not contact the directory, and a key set at a URL is not fetched until Run is called.
func New(cfg Config) (*Service, error) { return newService(cfg, time.Now) }

func newService(cfg Config, now func() time.Time) (*Service, error) {
	s := &Service{mode: cfg.Mode, defaultUser: cfg.DefaultUser, log: cfg.Logger, onUsersReload: cfg.OnUsersReload, pollInterval: watchInterval}
	s.requiresCertificate = cfg.RequiresCertificate
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	for _, method := range cfg.Methods() {
		var err error
		switch {
		case cfg.Mode == ModeNone:
		case method == ModeUsers:
			s.users, err = openUserStore(cfg.UsersFile, now)
		case method == ModeLDAP:
			s.directory, err = newDirectory(cfg.LDAP, now, s.log)
		case method == ModeJWT:
			s.tokenVerifier, err = newTokenVerifier(cfg.JWT, cfg.RootCAs, now, s.log)
		default:
			err = fmt.Errorf("unknown mode %q", cfg.Mode)
		}
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

// CheckConfig validates the settings and the files of one method. It returns the errors that New would return for them.
func CheckConfig(settings config.Auth, method string) (err error) {
	settings.Mode = method
	if method == ModeUsers { // New would also compute a bcrypt hash, which is slow.
		_, err = readUsers(&watchedFile{path: settings.UsersFile})
	} else {
		_, err = New(Config{Auth: settings})
	}
	return err
}

// Authenticate returns the client's identity or a *RefusedError. If the client presents a passcode or a token, that
// credential must be valid. A client certificate is used only if the client presents neither. The credentials select
// one of the configured methods, and its refusal is final.
//
// Authenticate may wait for other password checks, for the directory or for keys. It stops waiting when ctx is done. It
// then returns an error for which IsUnavailable is true, as it does if the directory fails.
func (s *Service) Authenticate(ctx context.Context, c Credentials) (Identity, error) {
	token := cmp.Or(c.Passcode, c.Token)
	hasHandshakeToken := s.tokenVerifier != nil && c.Passcode == "" && c.Token != ""
	switch {
	case c.Certificate != nil && (s.mode == ModeNone || c.Passcode == "" && !hasHandshakeToken):
		return identityFromCertificate(c.Certificate)
	case s.mode == ModeNone && s.requiresCertificate:
		return Identity{}, newRefusedError(CodeInvalidIdentity, "the client has no certificate")
	case s.mode == ModeNone:
		return Identity{Name: cmp.Or(c.ClientID, c.Login), Source: SourceNone}, nil
	case s.acceptsOnlyTokens() || hasHandshakeToken || s.tokenVerifier != nil && LooksLikeJWT(token):
		return s.refuseLocalName(s.tokenVerifier.authenticate(ctx, token))
	case s.defaultUser != "" && c.Login == "" && c.Passcode == "":
		if identity, exists := s.LookUpUser(""); exists {
			return identity, nil
		}
		return Identity{}, newRefusedError(CodeBadPasscode, "auth.default_user is not in the users file")
	case s.directory != nil && !s.isLocalName(c.Login):
		return s.refuseLocalName(s.directory.authenticate(ctx, c))
	}
	return s.users.authenticate(ctx, c)
}

func (s *Service) acceptsOnlyTokens() bool {
	return s.tokenVerifier != nil && s.users == nil && s.directory == nil
}

// isLocalName reports whether name is in the users file.
func (s *Service) isLocalName(name string) (exists bool) {
	if s.users != nil {
		_, exists = s.users.lookUp(name)
	}
	return exists
}

// refuseLocalName passes on the result of another method, unless the identity has a name of the users file. It would
// otherwise get the permissions and the durable subscriptions of that user.
func (s *Service) refuseLocalName(i Identity, err error) (Identity, error) {
	if err == nil && s.isLocalName(i.Name) {
		return Identity{}, withName(newRefusedError(CodeInvalidIdentity, "the name belongs to a user of the users file"), i.Name)
	}
	return i, err
}

// LookUpUser returns the identity that a client gets if it logs in with this name and the right passcode. The empty
// name stands for auth.default_user. The mode must include ModeUsers.
func (s *Service) LookUpUser(name string) (_ Identity, exists bool) {
	return s.users.lookUp(cmp.Or(name, s.defaultUser))
}

// Refresh verifies a new token with which a logged-in client extends its session, and returns the token's identity. The
// name in the token must equal currentIdentity.Name. Refresh returns a *RefusedError if the token is invalid, the name
// differs, or the mode lacks ModeJWT. The caller should then leave the session unchanged.
func (s *Service) Refresh(ctx context.Context, currentIdentity Identity, token string) (Identity, error) {
	if s.tokenVerifier == nil {
		return Identity{}, newRefusedError(CodeNoToken, "JWT authentication is not enabled")
	}
	refreshedIdentity, err := s.refuseLocalName(s.tokenVerifier.authenticate(ctx, token))
	switch {
	case err != nil:
		return Identity{}, err
	case refreshedIdentity.Name != currentIdentity.Name:
		return Identity{}, newRefusedError(CodeInvalidIdentity, "token: the identity differs from the identity of the connection")
	}
	return refreshedIdentity, nil
}

// Recheck checks an identity against the reloaded users file and returns it with its current roles. It returns a
// *RefusedError if the user was removed or the password hash changed. Identities from other sources are returned
// unchanged.
func (s *Service) Recheck(i Identity) (Identity, error) {
	if i.Source != SourcePassword || s.users == nil {
		return i, nil
	}
	return s.users.recheck(i)
}

// Run reloads changed files and refreshes the key set from its URL until ctx is done. Authenticate relies on Run to
// fetch keys. If Run is not running, a call of Authenticate with a token that needs a new key blocks until the call's
// context is done.
func (s *Service) Run(ctx context.Context) {
	var wg sync.WaitGroup
	if s.tokenVerifier != nil && s.tokenVerifier.keySet != nil {
		wg.Go(func() { s.tokenVerifier.keySet.run(ctx) })
	}
	ticker := time.NewTicker(s.pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			wg.Wait()
			return
		case <-ticker.C:
			if s.pollFilesChanged() {
				_ = s.Reload() // Reload logs the error, and LoadError reports it.
			}
		}
	}
}

// pollFilesChanged reports whether any configured file has changed.
func (s *Service) pollFilesChanged() bool {
	return s.users != nil && s.users.file.pollChanged() || s.tokenVerifier != nil && s.tokenVerifier.pollFilesChanged()
}

// Reload reads all files again, as Run does when a file changes. An invalid file is rejected as a whole: the previous
// users or keys stay in use, and LoadError returns the error. For a key set at a URL, Reload only asks Run to fetch it.
func (s *Service) Reload() error {
	var err error
	if s.users != nil {
		// Removed users must lose their connections even if the keys are invalid.
		if err = s.users.reload(); err == nil && s.onUsersReload != nil {
			defer s.onUsersReload()
		}
	}
	if s.tokenVerifier != nil {
		err = errors.Join(err, s.tokenVerifier.reloadFiles())
		switch keySet := s.tokenVerifier.keySet; {
		case keySet == nil:
		case keySet.url == nil:
			err = errors.Join(err, keySet.load(context.Background()))
		default:
			keySet.requestFetch()
		}
	}
	s.mu.Lock()
	s.reloadErr = err
	s.mu.Unlock()
	if err != nil {
		s.log.Error("failed to reload authentication files; keeping the previous versions", "err", err)
		return err
	}
	if s.users != nil || s.tokenVerifier != nil {
		s.log.Info("reloaded authentication files")
	}
	return nil
}

// LoadError returns the error from the last attempt to load the users file, the key files or the key set, or nil if the
// attempt succeeded. After a failed load, clients are still authenticated with the previous users or keys.
func (s *Service) LoadError() error {
	s.mu.Lock()
	err := s.reloadErr
	s.mu.Unlock()
	if s.tokenVerifier != nil && s.tokenVerifier.keySet != nil {
		if fetchErr := s.tokenVerifier.keySet.lastError(); fetchErr != nil && s.tokenVerifier.keySet.url != nil {
			err = errors.Join(err, fetchErr)
		}
	}
	return err
}

// UsersDigest returns a short hash of the active users, with their roles and salted password hashes. It is empty unless
// the mode includes ModeUsers.
func (s *Service) UsersDigest() string {
	if s.users == nil {
		return ""
	}
	s.users.mu.Lock()
	defer s.users.mu.Unlock()
	return s.users.usersDigest
}

// Ready returns nil if the Service can authenticate clients. It returns an error if JWTs are the only method, and there
// are no keys, because the key set is empty, has never been fetched or has become too old.
func (s *Service) Ready() error {
	if !s.acceptsOnlyTokens() || len(s.tokenVerifier.keys()) > 0 {
		return nil
	}
	return fmt.Errorf("no keys are available to verify JWTs: %w", s.tokenVerifier.keySet.noKeysError())
}
