package auth

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"slices"
)

// In the users file, a hash from RabbitMQ is rabbitMQPrefix followed by the user's password_hash. That is the base64
// form of a salt and the digest of the salt and the password. See https://www.rabbitmq.com/docs/passwords.
const (
	rabbitMQPrefix  = "$rabbitmq$"
	rabbitMQSaltLen = 4
)

func isRabbitMQHash(hash []byte) bool { return bytes.HasPrefix(hash, []byte(rabbitMQPrefix)) }

// parseRabbitMQHash splits a hash from RabbitMQ. It returns false unless the digest is one of SHA-256 or SHA-512.
func parseRabbitMQHash(hash []byte) (salt, digest []byte, ok bool) {
	b, err := base64.StdEncoding.AppendDecode(nil, bytes.TrimPrefix(hash, []byte(rabbitMQPrefix)))
	if n := len(b) - rabbitMQSaltLen; err != nil || n != sha256.Size && n != sha512.Size {
		return nil, nil, false
	}
	return b[:rabbitMQSaltLen], b[rabbitMQSaltLen:], true
}

// matchesRabbitMQHash reports whether passcode is the password of hash. Like RabbitMQ, it refuses an empty password.
func matchesRabbitMQHash(hash, passcode []byte) bool {
	salt, digest, _ := parseRabbitMQHash(hash)
	h := sha256.New()
	if len(digest) == sha512.Size {
		h = sha512.New()
	}
	h.Write(slices.Concat(salt, passcode))
	return subtle.ConstantTimeCompare(h.Sum(nil), digest) == 1 && len(passcode) > 0
}

// CountRabbitMQHashes returns the number of users with a hash from RabbitMQ in a users file, or 0 if the file cannot be
// read.
func CountRabbitMQHashes(usersFile string) (n int) {
	users, _ := readUsers(&watchedFile{path: usersFile})
	for _, u := range users {
		if isRabbitMQHash(u.hash) {
			n++
		}
	}
	return n
}
