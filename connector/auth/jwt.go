package auth

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/golang-jwt/jwt/v5"

	"github.com/natstomp/natstomp/connector/config"
)

// maxTokenSize is the maximum size of a token, in bytes.
const maxTokenSize = 16 << 10

// tokenVerifier verifies JSON Web Tokens.
type tokenVerifier struct {
	// These fields do not change after construction.
	cfg            config.JWT
	publicKeyFiles []*watchedFile // the PEM files with public keys
	keySet         *keyring       // nil if no key set is configured
	parser         *jwt.Parser
	now            func() time.Time

	// staticKeys are the keys that do not come from a key set: the HMAC secret and the keys in PEM files.
	staticKeys atomic.Pointer[[]jwtKey]
}

func newTokenVerifier(cfg config.JWT, rootCAs *x509.CertPool, now func() time.Time, log *slog.Logger) (*tokenVerifier, error) {
	options := []jwt.ParserOption{
		jwt.WithValidMethods(slices.Sorted(maps.Keys(minSecretLenByAlgorithm))),
		jwt.WithTimeFunc(now),
		jwt.WithLeeway(cfg.Leeway),
		jwt.WithExpirationRequired(),
		jwt.WithIssuedAt(),
		jwt.WithStrictDecoding(),
		jwt.WithIssuer(cfg.Issuer), // If cfg.Issuer is empty, every issuer is accepted.
	}
	if cfg.Audience != "" {
		options = append(options, jwt.WithAudience(cfg.Audience))
	}
	v := &tokenVerifier{cfg: cfg, parser: jwt.NewParser(options...), now: now}
	for _, file := range cfg.PublicKeyFiles {
		_, path := CutAlgorithm(file)
		v.publicKeyFiles = append(v.publicKeyFiles, &watchedFile{path: path})
	}
	err := v.reloadFiles()
	if cfg.JWKS != "" {
		var keySetErr error
		v.keySet, keySetErr = openKeyring(cfg.JWKS, rootCAs, now, log)
		err = errors.Join(err, keySetErr)
	}
	if err == nil && v.keySet == nil && len(v.keys()) == 0 {
		err = errors.New("no key is configured to verify JWTs")
	}
	return v, err
}

// authenticate verifies a token and returns the identity in it.
func (v *tokenVerifier) authenticate(ctx context.Context, rawToken string) (Identity, error) {
	claims, err := v.verify(ctx, rawToken)
	name, nameErr := claims.clientName(v.cfg.ClientIDClaims)
	if err != nil {
		return Identity{}, withName(err, name)
	}
	expires := claims.timeClaim("exp")
	if maxLifetime := v.cfg.MaxTokenLifetime; maxLifetime > 0 && expires.Sub(v.now()) > maxLifetime+v.cfg.Leeway {
		return Identity{}, withName(newRefusedError(CodeInvalidClaims, "token expires later than max_token_lifetime allows"), name)
	}
	roles, err := claims.roles(v.cfg)
	if err := cmp.Or(nameErr, v.checkUnlistedAudience(claims), err); err != nil {
		return Identity{}, withName(err, name)
	}
	return Identity{Name: name, Roles: roles, Claims: v.newTokenClaims(rawToken), Expires: expires.Add(v.cfg.Leeway), Source: SourceToken}, nil
}

// checkUnlistedAudience refuses a token that names an audience although none is configured. Such a token was issued for
// another application (RFC 7519, 4.1.3), unless the configuration takes aud for the user's name.
func (v *tokenVerifier) checkUnlistedAudience(c claims) error {
	if !c.hasAudience() || v.cfg.Audience != "" || slices.Contains(v.cfg.ClientIDClaims, "aud") {
		return nil
	}
	return newRefusedError(CodeInvalidClaims, "token: has an audience (aud), but auth.jwt.audience is not set; "+
		"set it to the audience of the tokens that are meant for natstomp")
}

// verify checks a token's signature, times, issuer and audience, and returns its claims. After an error, the
// claims are nil unless the signature is valid.
func (v *tokenVerifier) verify(ctx context.Context, rawToken string) (claims, error) {
	header, err := checkTokenFormat(rawToken)
	if err != nil {
		return nil, err
	}
	if v.keySet == nil || v.keySet.url == nil || minSecretLenByAlgorithm[header.algorithm] > 0 { // A URL has no secrets.
		return v.verifyWithKeys(rawToken, v.keys(), header)
	}
	loadCount := v.keySet.startedLoadCount()
	for fetchCount := 0; ; fetchCount++ {
		// loadDone is closed when the next load of the key set finishes. It must be obtained before the token is
		// verified, so that refetch can tell whether new keys arrived during the verification.
		loadDone := v.keySet.nextLoadDone()
		mayBeOutdated := v.keySet.mayBeOutdated(loadCount) // This too must not be newer than the keys.
		keys := v.keys()
		claims, err := v.verifyWithKeys(rawToken, keys, header)
		// If no known key verifies the token, fetch the key set and try again, at most twice. One fetch is not always
		// enough, because it may have started before the issuer published the token's key.
		if isKeyError(err) && fetchCount < 2 && v.keySet.refetch(ctx, loadDone) {
			continue
		}
		switch {
		case !isKeyError(err) || slices.ContainsFunc(keys, header.namesKey):
		case mayBeOutdated: // The issuer may have started to sign with a new key.
			return nil, newRefusedError(CodeUnavailable, "token: no matching key, and the key set cannot be fetched now")
		case len(keys) == 0:
			return nil, newRefusedError(CodeUnknownKey, "token: "+v.keySet.noKeysError().Error())
		}
		return claims, err
	}
}

// keys returns the static keys and the usable keys of the key set.
func (v *tokenVerifier) keys() []jwtKey {
	keys := *v.staticKeys.Load()
	if v.keySet != nil {
		keys = slices.Concat(keys, v.keySet.usableKeys())
	}
	return keys
}

// isKeyError reports whether a different key might verify the token.
func isKeyError(err error) bool {
	return hasCode(err, CodeUnknownKey) || hasCode(err, CodeBadSignature)
}

// verifyWithKeys verifies a token against each key that has the token's algorithm. A key is skipped if both the key and
// the token have a key ID and the IDs differ. The jku, jwk, x5u and x5c headers are ignored, so a token cannot choose
// where keys come from.
func (v *tokenVerifier) verifyWithKeys(rawToken string, keys []jwtKey, h tokenHeader) (claims, error) {
	var candidateKeys jwt.VerificationKeySet
	for _, k := range keys {
		if k.algorithm == h.algorithm && (h.keyID == nil || k.id == "" || k.id == *h.keyID) {
			candidateKeys.Keys = append(candidateKeys.Keys, k.value)
		}
	}
	if len(candidateKeys.Keys) == 0 {
		return nil, newRefusedError(CodeUnknownKey, "token: no matching key")
	}
	token, err := v.parser.ParseWithClaims(rawToken, jwt.MapClaims{}, func(*jwt.Token) (any, error) { return candidateKeys, nil })
	switch {
	case errors.Is(err, jwt.ErrTokenInvalidClaims): // The library checks the claims only after the signature.
		return claims(token.Claims.(jwt.MapClaims)), translateJWTError(err)
	case err != nil:
		return nil, translateJWTError(err)
	}
	return claims(token.Claims.(jwt.MapClaims)), nil
}

// translateJWTError converts an error from the JWT library into a *RefusedError. The library's message is dropped
// because it may quote the token.
func translateJWTError(err error) error {
	for _, e := range []struct {
		jwtErr       error
		code, reason string
	}{
		{jwt.ErrTokenMalformed, CodeMalformedToken, "token: malformed"},
		{jwt.ErrTokenSignatureInvalid, CodeBadSignature, "token: invalid signature"},
		{jwt.ErrTokenUnverifiable, CodeUnknownKey, "token: no matching key"},
		{jwt.ErrTokenRequiredClaimMissing, CodeInvalidClaims, "token: exp is missing, or the iss or aud that auth.jwt.issuer or auth.jwt.audience requires"},
		{jwt.ErrInvalidType, CodeInvalidClaims, "token: a claim has the wrong type"},
		{jwt.ErrTokenInvalidIssuer, CodeInvalidClaims, "token: wrong issuer; iss must equal auth.jwt.issuer"},
		{jwt.ErrTokenInvalidAudience, CodeInvalidClaims, "token: wrong audience; aud must contain auth.jwt.audience"},
		{jwt.ErrTokenExpired, CodeExpired, "token: expired"},
		{jwt.ErrTokenNotValidYet, CodeNotYetValid, "token: nbf is in the future"},
		{jwt.ErrTokenUsedBeforeIssued, CodeNotYetValid, "token: iat is in the future"},
	} {
		if errors.Is(err, e.jwtErr) {
			return newRefusedError(e.code, e.reason)
		}
	}
	return newRefusedError(CodeMalformedToken, "token: invalid")
}

// tokenHeader holds the fields of a token's header that select the key.
type tokenHeader struct {
	algorithm string
	keyID     *string // nil if the header has no kid
}

// namesKey reports whether the header has the ID of k.
func (h tokenHeader) namesKey(k jwtKey) bool { return k.id != "" && h.keyID != nil && *h.keyID == k.id }

// LooksLikeJWT reports whether a passcode has three parts, of which the first is the header of a JWT. It accepts more
// than checkTokenFormat does, so that an unacceptable token is refused as a token and is not tried as a password.
func LooksLikeJWT(passcode string) bool {
	if strings.Count(passcode, ".") != 2 {
		return false
	}
	header, _, _ := strings.Cut(passcode, ".")
	headerFields, _ := decodeJSONSegment(header)
	return headerFields["alg"] != nil
}

// checkTokenFormat returns the header of a token, without checking the signature. It is stricter than the JWT library
// and also refuses:
//   - oversized tokens;
//   - tokens with duplicate JSON names, which different parsers read differently;
//   - tokens whose header asks for an unsupported feature, such as encryption or compression.
func checkTokenFormat(rawToken string) (tokenHeader, error) {
	switch {
	case rawToken == "":
		return tokenHeader{}, newRefusedError(CodeNoToken, "no token")
	case len(rawToken) > maxTokenSize:
		return tokenHeader{}, newRefusedError(CodeMalformedToken, "token: longer than 16 KiB")
	case strings.Count(rawToken, ".") != 2 || strings.ContainsFunc(rawToken, isInvalidTokenChar):
		return tokenHeader{}, newRefusedError(CodeMalformedToken, "token: not a signed JWT")
	}
	segments := strings.Split(rawToken, ".")
	headerFields, err := decodeJSONSegment(segments[0])
	if err != nil {
		return tokenHeader{}, err
	}
	payload, err := decodeJSONSegment(segments[1])
	if err != nil {
		return tokenHeader{}, err
	}
	if err := checkTimeClaims(payload); err != nil {
		return tokenHeader{}, err
	}
	return checkHeader(headerFields)
}

// isInvalidTokenChar reports whether r is neither a base64url character nor a dot. Tokens with such characters must be
// refused before decoding. The base64 decoder silently skips line breaks, so it would accept many spellings of the same
// token.
func isInvalidTokenChar(r rune) bool { return r != '.' && !isBase64URLChar(r) }

// decodeJSONSegment decodes the header or the payload of a token. Member names must be unique (RFC 7519, 4), also in
// nested objects, where a second member could hide roles.
func decodeJSONSegment(segment string) (map[string]jsontext.Value, error) {
	malformedErr := newRefusedError(CodeMalformedToken, "token: malformed")
	jsonText, err := base64.RawURLEncoding.Strict().DecodeString(segment)
	if err != nil || !utf8.Valid(jsonText) {
		return nil, malformedErr
	}
	var jsonMembers map[string]jsontext.Value
	// The option admits an escaped half of a surrogate pair, which a truncated display name can contain.
	switch err := json.Unmarshal(jsonText, &jsonMembers, jsontext.AllowInvalidUTF8(true)); {
	case errors.Is(err, jsontext.ErrDuplicateName):
		return nil, newRefusedError(CodeMalformedToken, "token: duplicate JSON field")
	case err != nil || jsonMembers == nil:
		return nil, malformedErr
	}
	return jsonMembers, nil
}

// checkHeader returns the algorithm and the key ID from a token's header. It returns an error if the algorithm is
// unsupported or the token is not an ordinary signed JWT, for example an encrypted, compressed or nested token.
func checkHeader(headerFields map[string]jsontext.Value) (tokenHeader, error) {
	for _, name := range []string{"crit", "b64", "enc", "zip"} {
		if _, ok := headerFields[name]; ok {
			return tokenHeader{}, newRefusedError(CodeMalformedToken, "token: unsupported header field "+name)
		}
	}
	var h tokenHeader
	var typ, cty string
	for name, dst := range map[string]any{"alg": &h.algorithm, "kid": &h.keyID, "typ": &typ, "cty": &cty} {
		if value, ok := headerFields[name]; ok && json.Unmarshal(value, dst) != nil {
			return tokenHeader{}, newRefusedError(CodeMalformedToken, "token: "+name+" in the header is not a string")
		}
	}
	if _, isSupported := minSecretLenByAlgorithm[h.algorithm]; !isSupported {
		return tokenHeader{}, newRefusedError(CodeMalformedToken, "token: unsupported algorithm")
	}
	// The typ header must be absent or name a JWT or an access token. Other types, such as logout tokens, must not be
	// usable for logging in (RFC 8725, 3.11).
	switch strings.TrimPrefix(strings.ToLower(typ), "application/") {
	case "", "jwt", "at+jwt", "jose": // SPIFFE allows JOSE.
	default:
		return tokenHeader{}, newRefusedError(CodeMalformedToken, "token: unsupported type (typ)")
	}
	if cty != "" {
		return tokenHeader{}, newRefusedError(CodeMalformedToken, "token: nested JWTs are not supported")
	}
	return h, nil
}

// maxUnixTime is the last second of the year 9999, as Unix time.
const maxUnixTime = 253402300799

// checkTimeClaims returns an error if the exp, nbf or iat claim is not a number or is out of range. Without this check,
// the JWT library would convert such a value to an arbitrary time.
func checkTimeClaims(payload map[string]jsontext.Value) error {
	for _, name := range []string{"exp", "nbf", "iat"} {
		value, ok := payload[name]
		if !ok {
			continue
		}
		var seconds *float64
		if json.Unmarshal(value, &seconds) != nil || seconds == nil || *seconds < 0 || *seconds > maxUnixTime {
			return newRefusedError(CodeInvalidClaims, "token: "+name+" is not a valid timestamp")
		}
	}
	return nil
}
