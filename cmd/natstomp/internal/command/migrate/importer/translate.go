package importer

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// The names of the files that Translate returns.
const (
	ConfigFile = "natstomp.yaml"
	UsersFile  = "users.txt"
	PolicyFile = "policy.csv"
	ReportFile = "report.txt"
)

// maxHashedPasswords bounds the time for hashing, which takes about 100 ms for each password.
const maxHashedPasswords = 2000

const unsupportedQueue = "The queue is not declared, because natstomp accepts no SEND to this name. " +
	"If it belongs to a virtual topic, its first SUBSCRIBE creates it."

// object is a YAML mapping.
type object = map[string]any

// queueEntry is an entry of queues.settings.
type queueEntry struct {
	Queue    string
	Settings object `yaml:",inline"`
}

// translation collects the result for one broker.
type translation struct {
	*input
	router   *router.Router
	config   object // the settings by path, such as "queues.declare"
	isListed map[string]bool
	users    map[string]auth.Entry
	policy   policy
	isOpen   bool  // clients need no login
	err      error // a reason to write no files at all
}

// Translate reads an activemq.xml, RabbitMQ's definitions or KubeMQ's access rules, and the files that belong to them.
// It returns the contents of the files for the directory dir by name. There is no users file and no policy if the
// broker needs no logins.
func Translate(paths []string, dir string) (map[string][]byte, error) {
	in, err := readInput(paths)
	if err != nil {
		return nil, err
	}
	t := &translation{input: in, config: object{}, isListed: map[string]bool{}, users: map[string]auth.Entry{}}
	t.policy = newPolicy()
	if t.router, err = router.New(config.DefaultDestinations()); err != nil {
		return nil, err
	}
	switch {
	case in.broker != nil:
		t.translateActiveMQ()
	case in.kubeMQ != nil:
		t.translateKubeMQ()
	default:
		t.translateRabbitMQ()
	}
	files := map[string][]byte{}
	if !t.isOpen {
		t.config["auth.mode"] = auth.ModeUsers
		t.config["auth.users_file"], files[UsersFile] = filepath.Join(dir, UsersFile), t.formatUsers()
		t.config["authz.policy"], files[PolicyFile] = filepath.Join(dir, PolicyFile), t.formatPolicy()
	}
	for _, file := range in.files {
		t.reportUnused(file)
	}
	files[ReportFile] = t.formatReport()
	files[ConfigFile], err = formatConfig(t.config)
	return files, errors.Join(t.err, err)
}

// formatConfig returns the YAML file for settings that are given by path.
func formatConfig(settingsByPath object) ([]byte, error) {
	root := object{}
	for path, value := range settingsByPath {
		parent, keys := root, strings.Split(path, ".")
		for _, key := range keys[:len(keys)-1] {
			if parent[key] == nil {
				parent[key] = object{}
			}
			parent, _ = parent[key].(object)
		}
		parent[keys[len(keys)-1]] = value
	}
	return yaml.Dump(root, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
}

// isAccepted reports n if err, the result of validating its settings, is not nil.
func (t *translation) isAccepted(n *node, err error) bool {
	if err != nil {
		t.reportSetting(n, "This is left out, because natstomp rejects the translated setting: "+err.Error())
	}
	return err == nil
}

// set adds the settings that were translated from n, if all of them are valid.
func (t *translation) set(n *node, settingsByPath object) {
	trial := object{"allow_insecure": true}
	for path, value := range t.config {
		if strings.HasPrefix(path, "listeners.") { // Two listeners can conflict.
			trial[path] = value
		}
	}
	maps.Copy(trial, settingsByPath)
	text, err := formatConfig(trial)
	if err == nil {
		err = settings.Check(text)
	}
	if t.isAccepted(n.use(), err) {
		maps.Copy(t.config, settingsByPath)
	}
}

// checkItem validates one item of the list at path, which may name the given host. Lists can have thousands of items,
// so it does not load a configuration file as set does.
func checkItem(host router.Host, path string, item any) error {
	c := connector.DefaultConfig()
	if host != "" {
		c.Destinations.Hosts = []string{host.Name()}
	}
	switch item := item.(type) {
	case string:
		if path == "destinations.hosts" {
			c.Destinations.Hosts = []string{item}
		} else {
			c.Queues.Declare = []string{item}
		}
	case exchangeEntry:
		x := config.Exchange{Name: item.Name, Type: item.Type}
		for _, b := range item.Bindings {
			x.Bindings = append(x.Bindings, config.ExchangeBinding(b))
		}
		c.Destinations.Exchanges = []config.Exchange{x}
	case queueEntry:
		text, err := yaml.Dump([]queueEntry{item})
		if err = errors.Join(err, yaml.Load(text, &c.Queues.Settings)); err != nil {
			return err
		}
	}
	return c.Validate()
}

// addToList appends a valid item to the list at path, unless the list has an item with that name.
func (t *translation) addToList(n *node, path, name string, item any) bool {
	if t.isListed[path+name] {
		t.reportSetting(n, "This is left out for "+name+", because "+path+" already has an entry with that name.")
		return false
	}
	if !t.isAccepted(n.use(), checkItem(router.HostOf(name), path, item)) {
		return false
	}
	list, _ := t.config[path].([]any)
	t.config[path], t.isListed[path+name] = append(list, item), true
	return true
}

// parse returns the channel of a destination as a client of the host writes it, or "" if natstomp refuses it.
func (t *translation) parse(host router.Host, destination string) string {
	route, err := t.router.ForHost(host).Parse(destination, router.Send)
	if err != nil || strings.TrimSpace(destination) != destination {
		return ""
	}
	return route.Channel
}

// limitPasswords refuses the translation if hashing the passwords of the users would take too long.
func (t *translation) limitPasswords(users []*node) {
	if len(users) > maxHashedPasswords {
		t.err = fmt.Errorf("more than %d users have a password without a hash", maxHashedPasswords)
	}
}

// addUser hashes a password, and adds the user that n defines.
func (t *translation) addUser(n *node, name, password string, roles []string) {
	if t.err != nil {
		return
	}
	entry, err := auth.NewEntry(name, password, roles)
	if err != nil {
		t.skipUser(n, name, err.Error())
		return
	}
	t.users[name] = entry
}

// skipUser reports a user who cannot log in. It also removes an earlier user of that name.
func (t *translation) skipUser(n *node, name, reason string) {
	delete(t.users, name)
	t.reportAccess(n, "The user is left out, because "+reason+". Add users with natstomp user add.")
}

func (t *translation) formatUsers() []byte {
	if len(t.users) == 0 {
		t.reportAccess(nil, "No user was carried over. A users file cannot be empty, so it has a placeholder with a random password.")
		t.addUser(nil, "placeholder", rand.Text(), nil)
	}
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(t.users)) {
		text = fmt.Appendln(text, t.users[name])
	}
	return text
}
