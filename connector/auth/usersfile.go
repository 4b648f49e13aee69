package auth

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/bcrypt"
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
// Empty lines and lines that start with # are skipped. The error lists every problem with its file name and line
// number, and never contains a hash.
func parseUsers(fileName string, content []byte) (map[string]user, error) {
	users := make(map[string]user)
	lineByName := make(map[string]int)
	var errs []error
	for i, line := range bytes.Split(bytes.TrimPrefix(content, []byte(byteOrderMark)), []byte("\n")) {
		line = bytes.TrimSuffix(line, []byte("\r"))
		if len(bytes.TrimSpace(line)) == 0 || line[0] == '#' {
			continue
		}
		name, u, err := parseUser(string(line))
		if firstLine, isDuplicate := lineByName[name]; err == nil && isDuplicate {
			err = fmt.Errorf("duplicate user, first defined on line %d", firstLine)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: line %d: %w", fileName, i+1, err))
			continue
		}
		users[name], lineByName[name] = u, i+1
	}
	if len(users) == 0 && len(errs) == 0 {
		errs = append(errs, fmt.Errorf("%s: line 1: the file contains no users", fileName))
	}
	return users, errors.Join(errs...)
}

func parseUser(line string) (string, user, error) {
	parts := strings.Split(line, ":")
	if len(parts) != 2 && len(parts) != 3 {
		return "", user{}, errors.New("expected name:bcrypt-hash or name:bcrypt-hash:role,role")
	}
	if err := CheckName(parts[0]); err != nil {
		return "", user{}, fmt.Errorf("the name %w", err)
	}
	u := user{hash: []byte(parts[1])}
	if err := checkHash(u.hash); err != nil {
		return "", user{}, err
	}
	if len(parts) == 3 && parts[2] != "" {
		u.roles = strings.Split(parts[2], ",")
	}
	if err := checkRoles(u.roles); err != nil {
		return "", user{}, err
	}
	return parts[0], u, nil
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
