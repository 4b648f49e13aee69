package resolve

import (
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
)

// AuthConfig returns what c says of authentication as package auth takes it. Its Changed is not set.
func Auth(a config.Auth) auth.Config {
	j := a.JWT
	return auth.Config{
		Mode:      auth.Mode(a.Mode),
		UsersFile: a.UsersFile,
		JWT: auth.JWT{
			HMACSecret:       j.HMACSecret.Reveal,
			PublicKeyFiles:   j.PublicKeyFiles,
			JWKS:             j.JWKS,
			Issuer:           j.Issuer,
			Audience:         j.Audience,
			Leeway:           j.Leeway,
			MaxTokenLifetime: j.MaxTokenLifetime,
			ClientIDClaims:   j.ClientIDClaims,
			RolesClaim:       j.RolesClaim,
		},
	}
}
