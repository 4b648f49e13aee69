package auth

import (
	"bytes"
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/MicahParks/keyfunc/v3"
)

// parseJWKS returns the keys of a JSON Web Key Set (RFC 7517). As section 5 of the RFC recommends, it skips keys that
// it cannot use, so the result may be empty. It also skips HMAC secrets unless allowSecrets is set. skipReasons has an
// entry for each skipped key, except for those that are meant for encryption.
func parseJWKS(jwksJSON []byte, allowSecrets bool) (keys []jwtKey, skipReasons []string, err error) {
	var set struct {
		Keys []map[string]any `json:"keys"`
	}
	err = json.Unmarshal(jwksJSON, &set) // The error is not wrapped, because it may quote a key.
	if syntaxErr, ok := errors.AsType[*json.SyntaxError](err); ok {
		line := 1 + bytes.Count(jwksJSON[:max(syntaxErr.Offset-1, 0)], []byte("\n"))
		return nil, nil, fmt.Errorf("is not a JSON Web Key Set: invalid JSON in line %d", line)
	}
	if err != nil || set.Keys == nil {
		return nil, nil, errors.New(`is not a JSON Web Key Set, which has the form {"keys": [{...}]}`)
	}
	if len(set.Keys) > maxKeys {
		return nil, nil, fmt.Errorf("has too many keys (%d, the limit is %d)", len(set.Keys), maxKeys)
	}
	for i, members := range set.Keys {
		if k, err := parseJWK(members, allowSecrets); err == nil {
			keys = append(keys, k)
		} else if members["use"] != "enc" {
			skipReasons = append(skipReasons, fmt.Sprintf("key %d %v", i+1, err))
		}
	}
	return keys, skipReasons, nil
}

// parseJWK parses one key. A key without "alg" gets the default algorithm of its type.
func parseJWK(members map[string]any, allowSecrets bool) (jwtKey, error) {
	// natstomp does not use a key's certificates, and the library refuses the thumbprints of some Auth0 keys.
	maps.DeleteFunc(members, func(name string, _ any) bool { return strings.HasPrefix(name, "x5") })
	jwkJSON, _ := json.Marshal(members) // Decoded JSON can always be encoded.
	parsedSet, err := keyfunc.NewJWKJSON(jwkJSON)
	if err != nil {
		// Do not wrap the original error, because it may quote the key.
		return jwtKey{}, errors.New("cannot be parsed")
	}
	storedKeys, err := parsedSet.Storage().KeyReadAll(context.Background())
	if err != nil || len(storedKeys) != 1 {
		// Do not wrap the original error, because it may quote the key.
		return jwtKey{}, errors.New("cannot be parsed")
	}
	jwk := storedKeys[0].Marshal()
	var ops []string
	for _, o := range jwk.KEYOPS {
		ops = append(ops, o.String())
	}
	switch {
	case jwk.USE != "" && jwk.USE != "sig":
		return jwtKey{}, errors.New("is not a signature key")
	case len(ops) > 0 && !slices.Contains(ops, "verify"):
		return jwtKey{}, errors.New("does not allow the verify operation")
	}
	keyMaterial := storedKeys[0].Key()
	if privateKey, ok := keyMaterial.(interface{ Public() crypto.PublicKey }); ok {
		keyMaterial = privateKey.Public()
	}
	if _, isSecret := keyMaterial.([]byte); isSecret && !allowSecrets {
		return jwtKey{}, errors.New("is a symmetric key, which is not accepted from a URL")
	}
	k, err := newKey(jwk.ALG.String(), keyMaterial)
	k.id = jwk.KID
	return k, err
}
