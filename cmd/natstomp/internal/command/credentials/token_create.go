package credentials

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
)

// tokenCreateFlags holds the flags of the "token create" command.
type tokenCreateFlags struct {
	keyFile, secretFile, algorithm, keyID, clientID string
	roles                                           []string
	expiresIn                                       time.Duration
}

func newTokenCreateCommand(p cli.Process) *cobra.Command {
	var f tokenCreateFlags
	c := &cobra.Command{
		Use:   "create --client-id NAME",
		Short: "Create a signed JWT",
		Long: `Create a JWT and print it to standard output. The JWT is signed with the private
key in --key-file or the secret in --secret-file. Without these flags, it is
signed with auth.jwt.hmac_secret.

The issuer, the audience and the claim names come from the auth.jwt settings. A
server with the same settings therefore accepts the JWT.`,
		Example: "  natstomp token create --client-id alice --role reader --secret-file secret.txt\n" +
			"  natstomp token create --client-id alice --key-file private.pem --auth-jwt-issuer https://issuer.example --expires-in 8h",
		Args: cli.MaxArgs(0),
	}
	flags := c.Flags()
	flags.StringVar(&f.clientID, "client-id", "", "`name` of the user (required)")
	flags.StringArrayVar(&f.roles, "role", nil, "`role` of the user (repeatable)")
	cli.DurationVar(flags, &f.expiresIn, "expires-in", time.Hour, "`lifetime` of the JWT, at most auth.jwt.max_token_lifetime")
	flags.StringVar(&f.keyFile, "key-file", "", "PEM `file` with the private key to sign with")
	flags.StringVar(&f.secretFile, "secret-file", "", "`file` with the HMAC secret to sign with")
	flags.StringVar(&f.algorithm, "algorithm", "", "signing `algorithm` (default: HS256, RS256, ES256, ES384, ES512 or EdDSA, depending on the key)")
	flags.StringVar(&f.keyID, "kid", "", "key `ID` to put in the \"kid\" header of the JWT")
	source := settings.AddAuthFlags(c, p)
	c.RunE = func(c *cobra.Command, _ []string) error {
		switch {
		case f.clientID == "":
			return cli.NewUsageError(c, errors.New("--client-id is required"))
		case f.keyFile != "" && f.secretFile != "":
			return cli.NewUsageError(c, errors.New("--key-file and --secret-file cannot be used together"))
		}
		config, err := source.Config("auth.mode", "auth.jwt")
		if err != nil {
			return err
		}
		key, err := f.signingKey(config.Auth)
		if err != nil {
			return err
		}
		signedToken, err := f.sign(config.Auth.JWT, key, time.Now())
		if err != nil {
			return fmt.Errorf("creating the token: %w", err)
		}
		_, err = fmt.Fprintln(p.Stdout, signedToken)
		return err
	}
	return c
}

// signingKey returns the key from --key-file or --secret-file, or else the HMAC secret of the configuration.
func (f *tokenCreateFlags) signingKey(authConfig connector.Auth) (auth.SigningKey, error) {
	file := cmp.Or(f.keyFile, f.secretFile)
	keyText := authConfig.JWT.HMACSecret.Reveal()
	switch {
	case file != "":
		var err error
		if keyText, err = cli.ReadSecret(file); err != nil {
			return auth.SigningKey{}, err
		}
	case keyText == "":
		return auth.SigningKey{}, errors.New("no signing key: use --key-file or --secret-file, or set auth.jwt.hmac_secret")
	}
	key, err := auth.NewSigningKey(f.algorithm, []byte(keyText))
	if err != nil {
		return key, fmt.Errorf("invalid signing key: %w", err)
	}
	return key, nil
}

// sign creates a token that a server with the given JWT settings accepts.
func (f *tokenCreateFlags) sign(jwtConfig connector.JWT, key auth.SigningKey, now time.Time) (string, error) {
	if jwtConfig.MaxTokenLifetime > 0 && f.expiresIn > jwtConfig.MaxTokenLifetime {
		return "", fmt.Errorf("--expires-in %v exceeds auth.jwt.max_token_lifetime (%v), so the server would reject the token", f.expiresIn, jwtConfig.MaxTokenLifetime)
	}
	// Index 0 exists, because the configuration is only valid if ClientIDClaims is not empty.
	clientIDClaim := jwtConfig.ClientIDClaims[0]
	if slices.Contains(jwtConfig.ClientIDClaims, "sub") {
		clientIDClaim = "sub"
	}
	now = now.Truncate(time.Second)
	return key.Sign(auth.TokenSpec{
		Name: f.clientID, NameClaim: clientIDClaim,
		Roles: f.roles, RolesClaim: jwtConfig.RolesClaim,
		Issuer: jwtConfig.Issuer, Audience: jwtConfig.Audience,
		IssuedAt: now, Expires: now.Add(f.expiresIn),
		KeyID: f.keyID,
	})
}
