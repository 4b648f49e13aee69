package credentials

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/safetext"
)

func newTokenInspectCommand(p cli.Process) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use:   "inspect",
		Short: "Decode a JWT without verifying it",
		Long: `Print the header and the claims of a JWT as JSON. The command does not check the
signature or the claims. To check them, use "natstomp token verify".` + jwtInputHelp,
		Example: "  natstomp token inspect --token-file token.txt\n  natstomp token create --client-id alice --secret-file secret.txt | natstomp token inspect",
		Args:    cli.MaxArgs(0),
	}
	addTokenFlag(c, &file)
	c.RunE = func(*cobra.Command, []string) error {
		rawToken, err := readToken(p, file)
		if err != nil {
			return err
		}
		header, claims, err := auth.DecodeUnverified(rawToken)
		if err != nil {
			return fmt.Errorf("the token %w", err)
		}
		enc := safetext.NewJSONEncoder(p.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(struct {
			Verified          bool              `json:"verified"`
			Header            json.RawMessage   `json:"header"`
			Claims            json.RawMessage   `json:"claims"`
			TimestampsByClaim map[string]string `json:"times,omitempty"`
		}{false, header, claims, formatTimeClaims(claims)})
	}
	return c
}

// formatTimeClaims returns the exp, iat and nbf claims as RFC 3339 timestamps.
func formatTimeClaims(claims json.RawMessage) map[string]string {
	var values map[string]any
	if json.Unmarshal(claims, &values) != nil {
		return nil
	}
	timestampsByClaim := make(map[string]string)
	for _, name := range []string{"exp", "iat", "nbf"} {
		if seconds, ok := values[name].(float64); ok && seconds >= 0 && seconds < 1<<38 {
			timestampsByClaim[name] = time.Unix(int64(seconds), 0).UTC().Format(time.RFC3339)
		}
	}
	return timestampsByClaim
}

// verifyTimeout limits how long the "token verify" command waits for the verification keys (a JWKS) to be fetched.
const verifyTimeout = 15 * time.Second

func newTokenVerifyCommand(p cli.Process) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use:   "verify",
		Short: "Check whether the server would accept a JWT",
		Long: `Verify a JWT with the same configuration as "natstomp serve", and print its
identity, roles and expiration time. If the server would reject the JWT, the
command prints the reason and exits with code 1. The server does not reveal this
reason to clients.` + jwtInputHelp,
		Example: "  natstomp token verify --config natstomp.yaml --token-file token.txt\n" +
			"  natstomp token verify --auth-mode jwt --auth-jwt-jwks https://issuer.example/jwks.json --token-file token.txt",
		Args: cli.MaxArgs(0),
	}
	addTokenFlag(c, &file)
	source := settings.AddAuthFlags(c, p)
	c.RunE = func(c *cobra.Command, _ []string) error {
		config, err := source.Config("auth.mode", "auth.jwt")
		if err != nil {
			return err
		}
		if !config.Auth.HasMethod(auth.ModeJWT) {
			return fmt.Errorf("auth.mode is %s, but must include jwt to verify a token", config.Auth.Mode)
		}
		config.Auth.Mode = auth.ModeJWT // The token must never be tried as a password.
		service, err := auth.New(auth.Config{Auth: config.Auth})
		if err != nil {
			return fmt.Errorf("auth.jwt: %w", err)
		}
		rawToken, err := readToken(p, file)
		if err != nil {
			return err
		}
		identity, err := verifyToken(c.Context(), service, rawToken)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(p.Stdout, "identity: %s\nsession: %s\nroles: %s\nexpires: %s\n",
			identity.Name, identity.SessionName(), strings.Join(identity.Roles, ", "), identity.Expires.UTC().Format(time.RFC3339))
		return err
	}
	return c
}

// verifyToken checks the token as a server would, and returns the identity that it proves. The authentication service
// runs in the background during the call, so that it can fetch the verification keys.
func verifyToken(ctx context.Context, service *auth.Service, token string) (auth.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { service.Run(ctx) })
	identity, err := service.Authenticate(ctx, auth.Credentials{Passcode: token})
	var refusedErr *auth.RefusedError
	if errors.As(err, &refusedErr) {
		err = fmt.Errorf("token rejected: %s", refusedErr.Reason)
		if serviceErr := service.LoadError(); serviceErr != nil {
			err = fmt.Errorf("%w; %w", err, serviceErr)
		}
	}
	return identity, err
}
