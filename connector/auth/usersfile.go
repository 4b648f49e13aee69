package auth

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/textfile"
)

// maxBcryptCost is the highest accepted bcrypt cost. With a higher cost, clients would time out during the password
// check.
const maxBcryptCost = 15

// user is one line of the users file.
type user struct {
	hash  []byte
	roles []string
}

func (u user) identity(name string) Identity {
	sum := sha256.Sum256(u.hash)
	return Identity{Name: name, Roles: u.roles, Source: SourcePassword, passwordHashFingerprint: [8]byte(sum[:8])}
}

// parseUsers parses a users file. Each line has the form "name:hash:role,role", where the roles are optional.
// Empty lines and lines that start with # are skipped. The error lists the first 100 problems with their file name and
// line number, and never contains a hash.
func parseUsers(fileName string, content []byte) (map[string]user, error) {
	const maxErrors = 100
	users := make(map[string]user)
	lineByName := make(map[string]int)
	var errs []error
	for number, line := range textfile.Lines(string(content)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, u, err := parseUser(line)
		if firstLine, isDuplicate := lineByName[name]; err == nil && isDuplicate {
			err = fmt.Errorf("duplicate user, first defined on line %d", firstLine)
		}
		if err == nil {
			users[name] = u
			lineByName[name] = number
			continue
		}
		errs = append(errs, fmt.Errorf("%s: line %d: %w", fileName, number, err))
		if len(errs) == maxErrors {
			break
		}
	}
	if len(users) == 0 && len(errs) == 0 {
		errs = append(errs, fmt.Errorf("%s: line 1: the file contains no users", fileName))
	}
	return users, errors.Join(errs...)
}

// parseUser parses one line. It ignores the spaces around names, hashes and roles.
func parseUser(line string) (string, user, error) {
	parts := strings.SplitN(line, ":", 3)
	if len(parts) < 2 {
		return "", user{}, errors.New("expected name:bcrypt-hash or name:bcrypt-hash:role,role")
	}
	name, err := authz.ParseName(strings.TrimSpace(parts[0]))
	if err = cmp.Or(err, CheckName(name)); err != nil {
		return "", user{}, fmt.Errorf("the name %w", err)
	}
	u := user{hash: []byte(strings.TrimSpace(parts[1]))}
	if hash, rest, _ := strings.Cut(string(u.hash), " "); checkHash([]byte(hash)) == nil && authz.HasComment(" "+rest) {
		return "", user{}, fmt.Errorf("the line %w", authz.ErrComment)
	}
	if err := checkHash(u.hash); err != nil || len(parts) == 2 {
		return name, u, err
	}
	if strings.Contains(parts[2], ":") && !authz.HasComment(parts[2]) {
		return "", user{}, errors.New("the roles contain a colon; write them without the prefix role:, and one user on each line")
	}
	u.roles, err = ParseRoles(strings.Split(parts[2], ","))
	return name, u, err
}

// ParseRoles returns the roles that a user has typed, without their outer spaces. It skips empty items.
func ParseRoles(items []string) (roles []string, err error) {
	for _, item := range items {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		role, err := authz.ParseName(item)
		if err != nil {
			return nil, fmt.Errorf("a role %w", err)
		}
		roles = append(roles, role)
	}
	return roles, nil
}

func checkHash(hash []byte) error {
	if isRabbitMQHash(hash) {
		if _, _, ok := parseRabbitMQHash(hash); !ok {
			return errors.New("the RabbitMQ hash is not a SHA-256 or SHA-512 hash; give the user a new password")
		}
		return nil
	}
	switch cost, err := bcrypt.Cost(hash); {
	case err != nil || len(hash) != 60:
		return errors.New("the second field is not a bcrypt hash; add users with natstomp user add, and admin tokens with natstomp admin-token")
	case cost > maxBcryptCost:
		return fmt.Errorf("bcrypt cost %d exceeds the limit of %d; each login would take seconds", cost, maxBcryptCost)
	}
	return nil
}

func checkRoles(roles []string) error {
	for _, role := range roles {
		if err := checkNameOrRole(role); err != nil {
			return fmt.Errorf("a role %w", err)
		}
		if role != strings.TrimSpace(role) {
			return errors.New("a role has leading or trailing spaces")
		}
	}
	return nil
}
