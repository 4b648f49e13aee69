package settings

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// fileWith returns a configuration file that has one setting.
func fileWith(k settingKey, value string) string {
	text := fmt.Sprintf("%q", value)
	if isStringList(k.typ) {
		text = "[" + text + "]"
	}
	for _, name := range slices.Backward(strings.Split(k.path, ".")) {
		text = "{" + name + ": " + text + "}"
	}
	return text
}

// TestPlaceholderIsNoSecret covers every secret setting, so that a new one cannot be forgotten.
func TestPlaceholderIsNoSecret(t *testing.T) {
	t.Parallel()
	for _, k := range configKeys() {
		if !k.isSecret && k.path != "nats.url" {
			continue
		}
		const value = "ann:${A_VARIABLE_WHOSE_NAME_HAS_32_BYTES}"
		for _, inputs := range []configInputs{{file: fileWith(k, value)}, {environ: []string{k.envName() + "=" + value}}} {
			isAdvice := func(text string) bool {
				return strings.Contains(text, "placeholder") && strings.Contains(text, "variable "+k.envName())
			}
			if errs := loadErrors(t, inputs); !slices.ContainsFunc(errs, isAdvice) {
				t.Errorf("%+v: got %q, want an error that names %s", inputs, errs, k.envName())
			}
		}
	}
}

func TestFormsOfPlaceholders(t *testing.T) {
	t.Parallel()
	for secret, want := range map[connector.Secret]bool{
		"${X}": true, "${secret}": true, "HS512:${JWT_SECRET}": true, "${TOKEN:-default}": true, "${env.TOKEN}": true, "a${X}b": true,
		"$(TOKEN)": true, "{{ .Values.token }}": true, "$PASSWORD": true, "ann:$NATS_PW": true, "nats://ann:$PASS@host": true,
		"": false, "secret": false, "pa$$word": false, "$ecret": false, "$UPER1": false, "a${": false, "x$MY_KEY": false, "{a}": false,
		"ann:$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy:read": false,
	} {
		if got := secret.HasPlaceholder(); got != want {
			t.Errorf("%q: got %t, want %t", secret.Reveal(), got, want)
		}
	}
}

func TestEmptyVariableRemovesNoProtection(t *testing.T) {
	t.Parallel()
	for path, wantError := range map[string]bool{
		"auth.jwt.audience": true, "auth.jwt.issuer": true, "listeners.admin.tokens": true, "listeners.admin.client_ca_file": true,
		"listeners.tls.client_ca_file": true, "listeners.nats.cert_file": true, "listeners.ws.origins": true, "authz.policy": true,
		"auth.jwt.roles_claim": true, "auth.ldap.user_filter": true, "auth.ldap.group_base": true, "authz.model": true,
		"cluster.token": true, "nats.embedded.users": true, "nats.embedded.config_file": true, "log.audit": true,
		"auth.default_user": false, "auth.users_file": false, "listeners.ws.address": false, "nats.url": false,
	} {
		keys := configKeys()
		k := keys[slices.IndexFunc(keys, func(k settingKey) bool { return k.path == path })]
		for file, want := range map[string]bool{fileWith(k, "value"): wantError, "log: {level: info}": false} {
			inputs := configInputs{file: file, environ: []string{k.envName() + "="}}
			l := inputs.newLoader(t)
			if _, _, err := l.merge(inputs.writeConfigFile(t)); err != nil {
				t.Fatal(err)
			}
			if got := strings.Contains(l.errs.Error(), k.envName()+": "+path+": is empty"); got != want {
				t.Errorf("%s over %s: got %v, want an error: %t", k.envName(), file, l.errs, want)
			}
		}
	}
}
