package auth

import (
	"errors"
	"fmt"

	"github.com/natstomp/natstomp/connector/textfile"
)

// reloadFiles reads the HMAC secret and the PEM files. On error the previous keys stay in use.
func (v *tokenVerifier) reloadFiles() error {
	var keys []jwtKey
	var errs []error
	if algorithm, secret := CutAlgorithm(v.cfg.HMACSecret.Reveal()); secret != "" {
		k, err := newKey(algorithm, []byte(secret))
		if err != nil {
			errs = append(errs, fmt.Errorf("hmac_secret %w", err))
		}
		keys = append(keys, k)
	}
	for i, file := range v.publicKeyFiles {
		text, err := file.read()
		var fileKeys []jwtKey
		if err == nil {
			algorithm, _ := CutAlgorithm(v.cfg.PublicKeyFiles[i])
			if fileKeys, err = parsePEM(algorithm, textfile.CleanPEM(text)); err != nil {
				err = fmt.Errorf("%s: %w", file.path, err)
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("public_key_files: %w", err))
		}
		keys = append(keys, fileKeys...)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	v.staticKeys.Store(&keys)
	return nil
}

// pollFilesChanged reports whether a PEM file or the key set's file has changed since it was read. It does not stop at
// the first change, because each poll updates the recorded state of a file.
func (v *tokenVerifier) pollFilesChanged() bool {
	changed := v.keySet != nil && v.keySet.url == nil && v.keySet.file.pollChanged()
	for _, file := range v.publicKeyFiles {
		changed = file.pollChanged() || changed
	}
	return changed
}
