package connector

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"reflect"
	"regexp"
	"strings"
	"sync"
)

// uncomparedSetting matches the settings that may differ between the nodes of a cluster: names, addresses, paths, and
// the resources and logs of a node. It also matches the passwords that a digest would expose to guessing.
var uncomparedSetting = regexp.MustCompile(`(\.address|\.listen|_files?|_dir)$|^(log|tracing|memory_limit|confirm_drop)$|` +
	`^cluster\.(name|routes|advertise|token|allow_damaged_data)$|^(authz\.(policy|model)|nats\.embedded\.users)$|` +
	`^auth\.(jwt\.jwks|ldap\.(url|bind_dn|bind_password))$`)

// newSettingDigestsFunc returns a function that returns a digest of each setting that all nodes of a cluster should
// share, by the setting's key, and digests of the active users and policy. The caller of that function owns the map.
func (s *Server) newSettingDigestsFunc() func() map[string]string {
	configDigests := sync.OnceValue(func() map[string]string {
		digests := map[string]string{}
		addSettingDigests(digests, "", reflect.ValueOf(s.cfg))
		return digests
	})
	return func() map[string]string {
		digests := maps.Clone(configDigests())
		digests["the users"], digests["the policy"] = s.env.AuthService.UsersDigest(), ""
		if s.env.Authorizer != nil {
			digests["the policy"] = s.env.Authorizer.Status().PolicyDigest
		}
		return digests
	}
}

// addSettingDigests adds the digests of the settings in a section of the configuration.
func addSettingDigests(digests map[string]string, prefix string, section reflect.Value) {
	for field, value := range section.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		switch key := prefix + name; {
		case name == "-" || uncomparedSetting.MatchString(key):
		case value.Kind() == reflect.Struct:
			addSettingDigests(digests, key+".", value)
		default:
			digests[key] = settingDigest(value.Interface())
		}
	}
}

func settingDigest(value any) string {
	if secret, isSecret := value.(Secret); isSecret {
		value = secret.Reveal()
	}
	text, _ := json.Marshal(value) // Settings consist of plain values.
	if empty := string(text); empty == "[]" || empty == "{}" {
		text = []byte("null")
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:4])
}
