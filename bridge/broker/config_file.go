package broker

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/conf"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
)

// maxConfigFileSize is the size limit in bytes of a NATS configuration file, and of each file that it names.
const maxConfigFileSize = 4 * textfile.MiB

// configFileKeys are the top-level keys that a NATS configuration file may have. checkPortLogins must know every port
// that they can open.
var configFileKeys = []string{
	"accounts", "authorization", "http", "jetstream", "max_connections", "mqtt", "no_auth_user", "server_name", "tls", "websocket",
}

// readConfigFile returns the options in a NATS configuration file. If path is empty, no option is set.
func readConfigFile(path string) (*server.Options, error) {
	opts := &server.Options{}
	if path == "" {
		return opts, nil
	}
	input, parse, process := path, conf.ParseFileWithChecks, opts.ProcessConfigFile
	text, plainErr := textfile.ReadPlain(path, maxConfigFileSize)
	if plainErr != nil {
		// nats-server also takes the decoded text, but would then look for includes in the wrong directory.
		var err error
		if text, err = textfile.Read(path, maxConfigFileSize); err != nil || bytes.Contains(bytes.ToLower(text), []byte("include")) {
			return nil, cmp.Or(err, plainErr)
		}
		input, parse, process = string(text), conf.ParseWithChecks, opts.ProcessConfigString
	}
	if err := checkNamedFiles(path, text, nil); err != nil {
		return nil, err
	}
	values, err := parse(input) // The result has the keys of included files too.
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if !slices.Contains(configFileKeys, strings.ToLower(key)) && isServerSetting(key) {
			return nil, fmt.Errorf("%q is not supported (the file can set %s; for the rest, use natstomp's own settings, "+
				"such as nats.embedded.listen and cluster.listen, or external NATS)", key, strings.Join(configFileKeys, ", "))
		}
	}
	if err = process(input); err == nil && opts.TLSMap {
		err = errors.New("verify_and_map in the top-level tls block would lock out natstomp's own connections; use verify")
	} else if err == nil && opts.JetStreamOldKey != "" { // See checkEncryptionKey.
		err = errors.New("prev_key is not supported; " + changeKeyAdvice)
	} else if err == nil && hasPlaceholderLogin(opts) {
		err = errors.New("a password or token contains a placeholder, which NATS does not expand in quotes or braces; " +
			"to take it from the environment variable NAME, write $NAME without quotes")
	}
	return opts, err
}

// fileReferencePattern matches a key that names a file, and its value. It also matches comments and other strings, in
// order to skip them.
var fileReferencePattern = regexp.MustCompile(
	`(?i)(\binclude|\b(?:cert|key|ca)_file|"(?:cert|key|ca)_file")[\s:=]+("[^"]*"|'[^']*'|[^\s;,}]+)|(?:#|//).*|".*?"|'.*?'`)

// checkNamedFiles checks the includes, certificates and keys that text names, which is the file at path. nats-server
// reads them itself, has no size limit, and does not name a byte order mark as the cause of an error. includedBy lists
// the files that lead to this one.
func checkNamedFiles(path string, text []byte, includedBy []string) error {
	if slices.Contains(includedBy, path) {
		return fmt.Errorf("%s includes itself", path)
	}
	for _, match := range fileReferencePattern.FindAllStringSubmatch(string(text), -1) {
		name, isInclude := strings.Trim(match[2], `"'`), strings.EqualFold(match[1], "include")
		if name == "" {
			continue
		}
		if isInclude {
			name = filepath.Join(filepath.Dir(path), name)
		}
		namedText, err := textfile.ReadPlain(name, maxConfigFileSize)
		if err == nil && isInclude {
			err = checkNamedFiles(name, namedText, append(includedBy, path))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A name may be a variable. nats-server reports other ones.
			return err
		}
	}
	return nil
}

// hasPlaceholderLogin reports whether a NATS configuration file has a password or token such as "${NAME}".
func hasPlaceholderLogin(opts *server.Options) bool {
	secrets := []string{opts.Password, opts.Authorization, opts.MQTT.Password, opts.MQTT.Token, opts.Websocket.Password, opts.Websocket.Token}
	for _, u := range opts.Users {
		secrets = append(secrets, u.Password)
	}
	return slices.ContainsFunc(secrets, func(secret string) bool { return config.Secret(secret).HasPlaceholder() })
}

// isServerSetting reports whether nats-server knows a top-level key. Any other key can only define a variable. A known
// key takes effect even if the file also uses it as a variable.
func isServerSetting(key string) bool {
	err := new(server.Options).ProcessConfigString(fmt.Sprintf("%q: 0", key))
	return err == nil || !strings.Contains(err.Error(), fmt.Sprintf("unknown field %q", key))
}
