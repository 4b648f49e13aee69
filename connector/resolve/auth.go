package resolve

import (
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
)

// AuthConfig converts the auth section to the configuration of package auth. It leaves Logger and OnUsersReload unset.
func AuthConfig(a config.Auth) auth.Config {
	jwt := a.JWT
	return auth.Config{
		Mode:      auth.Mode(a.Mode),
		UsersFile: a.UsersFile,
		JWT: auth.JWT{
			HMACSecret:       jwt.HMACSecret.Reveal,
			PublicKeyFiles:   jwt.PublicKeyFiles,
			JWKS:             jwt.JWKS,
			Issuer:           jwt.Issuer,
			Audience:         jwt.Audience,
			Leeway:           jwt.Leeway,
			MaxTokenLifetime: jwt.MaxTokenLifetime,
			ClientIDClaims:   jwt.ClientIDClaims,
			RolesClaim:       jwt.RolesClaim,
		},
	}
}
