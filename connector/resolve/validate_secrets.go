package resolve

import (
	"strings"

	"github.com/natstomp/natstomp/connector/config"
)

// exampleToken is the default of the tokens in the Compose examples.
const exampleToken = "insecure-example-token"

// checkSecrets refuses the placeholders in all secret settings. Anyone who can read the file could log in with one.
func (v *validator) checkSecrets(c ValidationInput) {
	v.checkIsNoPlaceholder("listeners.admin.tokens", c.Listeners.Admin.Tokens...)
	v.checkIsNoPlaceholder("auth.jwt.hmac_secret", c.Auth.JWT.HMACSecret.Reveal())
	v.checkIsNoPlaceholder("auth.ldap.bind_password", c.Auth.LDAP.BindPassword.Reveal())
	v.checkIsNoPlaceholder("nats.password", c.NATS.Password)
	v.checkIsNoPlaceholder("nats.token", c.NATS.Token)
	v.checkIsNoPlaceholder("nats.embedded.users", c.NATS.Embedded.Users...)
	v.checkIsNoPlaceholder("cluster.token", c.Cluster.Token)
}

// checkIsNoPlaceholder records an error if a value of the setting at path has a placeholder. It reports whether all
// values are valid.
func (v *validator) checkIsNoPlaceholder(path string, values ...string) bool {
	for _, value := range values {
		if config.Secret(value).HasPlaceholder() {
			variable := "NATSTOMP_" + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
			v.addError(path, "", "contains a placeholder such as ${NAME}, which natstomp does not expand",
				"put the real value into the environment variable "+variable+"; if this is the real value, choose another")
			return false
		}
	}
	return true
}
