package auth

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
)

// maxPasswordBytes is the length of the longest password that bcrypt can hash.
const maxPasswordBytes = 72

// Entry is a line of the users file or an item of listeners.admin.tokens.
type Entry struct {
	Name  string
	Hash  string // the hash of the password
	Roles []string
}

// String formats the entry as name:hash or name:hash:role,role.
func (e Entry) String() string {
	roles := make([]string, len(e.Roles))
	for i, role := range e.Roles {
		roles[i] = authz.QuoteName(role)
	}
	return strings.TrimSuffix(authz.QuoteName(e.Name)+":"+e.Hash+":"+strings.Join(roles, ","), ":")
}

// HasRabbitMQPassword reports whether the entry has a hash from RabbitMQ that was made from this password.
func (e Entry) HasRabbitMQPassword(password string) bool {
	return matchesRabbitMQHash([]byte(e.Hash), []byte(password))
}

// CheckEntry returns an error if an Entry cannot have this name or these roles.
func CheckEntry(name string, roles []string) error {
	switch err := CheckName(name); {
	case err != nil:
		return fmt.Errorf("the name %w", err)
	case strings.Contains(name, ":"):
		return errors.New("the name contains a colon")
	case strings.HasPrefix(name, "#"):
		return errors.New("the name starts with '#'")
	case name != strings.TrimSpace(name):
		return errors.New("the name has leading or trailing spaces")
	}
	for _, role := range roles {
		if strings.ContainsAny(role, ":,") {
			return errors.New("a role contains a colon or a comma")
		}
	}
	return checkRoles(roles)
}

// NewEntry hashes the password, which takes about 100 ms. It fails if CheckEntry does, or if the password is empty, is
// longer than 72 bytes or contains a control character.
func NewEntry(name, password string, roles []string) (Entry, error) {
	switch err := CheckEntry(name, roles); {
	case err != nil:
		return Entry{}, err
	case password == "":
		return Entry{}, errors.New("the password is empty")
	case config.Secret(password).HasPlaceholder():
		return Entry{}, errors.New("the password contains a placeholder such as ${NAME}, which was not expanded; give the real password")
	case len(password) > maxPasswordBytes:
		return Entry{}, fmt.Errorf("the password is longer than %d bytes", maxPasswordBytes)
	case strings.ContainsFunc(password, unicode.IsControl):
		return Entry{}, errors.New("the password contains a control character")
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	return Entry{Name: name, Hash: string(hash), Roles: roles}, err
}

// UsersFile is the text of a users file that is being edited. Edits leave all other lines as they are, including
// comments and invalid lines. It is not safe for concurrent use.
type UsersFile struct {
	lines   []string // without their line endings
	newline string   // the line ending of all lines
}

// NewUsersFile returns a UsersFile with the given text from package textfile, which may be empty or invalid.
func NewUsersFile(text []byte) *UsersFile {
	f := &UsersFile{newline: "\n", lines: make([]string, 0, bytes.Count(text, []byte("\n"))+1)}
	if bytes.Contains(text, []byte("\r\n")) {
		f.newline = "\r\n"
	}
	for _, line := range textfile.Lines(string(text)) {
		f.lines = append(f.lines, line)
	}
	return f
}

// Bytes returns the content of the file in UTF-8.
func (f *UsersFile) Bytes() []byte { return []byte(strings.Join(f.lines, f.newline) + f.newline) }

// Entries returns the valid entries, sorted by name. The error is not nil if a server would reject the file. It lists
// the problems under the given file name.
func (f *UsersFile) Entries(fileName string) ([]Entry, error) {
	users, err := parseUsers(fileName, f.Bytes())
	var entries []Entry
	for _, name := range slices.Sorted(maps.Keys(users)) {
		entries = append(entries, Entry{Name: name, Hash: string(users[name].hash), Roles: users[name].roles})
	}
	return entries, err
}

// Has reports whether the file has a line for the user, even an invalid one.
func (f *UsersFile) Has(name string) bool { return slices.ContainsFunc(f.lines, isLineOf(name)) }

// Set replaces the user's line with e, or appends e if the user has no line.
func (f *UsersFile) Set(e Entry) {
	i := slices.IndexFunc(f.lines, isLineOf(e.Name))
	if i < 0 {
		i = len(f.lines)
	}
	f.Remove(e.Name)
	f.lines = slices.Insert(f.lines, i, e.String())
}

// Remove removes all lines of the user.
func (f *UsersFile) Remove(name string) { f.lines = slices.DeleteFunc(f.lines, isLineOf(name)) }

func isLineOf(name string) func(line string) bool {
	quotedName := authz.QuoteName(name)
	return func(line string) bool {
		lineName, _, _ := strings.Cut(line, ":")
		lineName = strings.TrimSpace(lineName)
		return (lineName == name || lineName == quotedName) && name != "" && name[0] != '#'
	}
}
