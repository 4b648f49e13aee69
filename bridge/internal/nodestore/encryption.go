package nodestore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/crypto/chacha20poly1305"
)

// The sizes in bytes of a stream's key file. nats-server considers a smaller file damaged.
const aesKeyFileSize, chaChaKeyFileSize = 64, 72

// Encryption describes how the NATS server is set to store its streams.
type Encryption struct {
	IsEnabled, UsesAES bool
	// Key is empty if it is not known. Any key then counts as right.
	Key string
}

// FindOtherEncryption returns the directory of a stream in the data directory dir that is not stored as e describes,
// and the difference. Both are empty if there is no such stream.
func FindOtherEncryption(dir string, e Encryption) (streamDir, difference string) {
	for _, streamDir := range storeDirs(dir) {
		keyFile, _ := os.ReadFile(filepath.Join(streamDir, "meta.key")) // The file is usually missing.
		account, stream := filepath.Base(filepath.Dir(filepath.Dir(streamDir))), filepath.Base(streamDir)
		switch {
		case len(keyFile) < aesKeyFileSize:
			if e.IsEnabled && readDescription(streamDir, &struct{}{}) {
				return streamDir, "is not encrypted, but a key is configured"
			}
		case !e.IsEnabled:
			return streamDir, "is encrypted, but no key is configured"
		case e.UsesAES != (len(keyFile) < chaChaKeyFileSize):
			return streamDir, "is encrypted with another cipher"
		case e.Key != "" && !e.canDecrypt(keyFile, account+stream):
			return streamDir, "is encrypted with another key"
		}
	}
	return "", ""
}

// canDecrypt reports whether e.Key decrypts the key file of a stream. owner is the name of the account, followed by the
// name of the stream.
func (e Encryption) canDecrypt(keyFile []byte, owner string) bool {
	mac := hmac.New(sha256.New, []byte(e.Key))
	mac.Write([]byte(owner))
	c, err := chacha20poly1305.NewX(mac.Sum(nil))
	if e.UsesAES {
		block, _ := aes.NewCipher(mac.Sum(nil)) // The size of the key is valid.
		c, err = cipher.NewGCMWithNonceSize(block, aes.BlockSize)
	}
	if err == nil {
		_, err = c.Open(nil, keyFile[:c.NonceSize()], keyFile[c.NonceSize():], nil)
	}
	return err == nil
}

// hasEncryptedDescription reports whether a stream or consumer has a key file, and a description that is long enough to
// be encrypted.
func hasEncryptedDescription(dir string) bool {
	return fileSize(filepath.Join(dir, "meta.key")) >= aesKeyFileSize && fileSize(filepath.Join(dir, "meta.inf")) >= chacha20poly1305.NonceSizeX
}

// CheckEncryptedConsumers returns an error if an encrypted consumer in the data directory dir has a file that is
// shorter than its nonce. nats-server 2.15 panics when it reads such a file. No test shows that, since it would crash.
func CheckEncryptedConsumers(dir string) error {
	for _, streamDir := range storeDirs(dir) {
		for _, path := range subdirs(filepath.Join(streamDir, "obs")) {
			stateSize := fileSize(filepath.Join(path, "o.dat"))
			isCut := !hasEncryptedDescription(path) || stateSize > 0 && stateSize < chacha20poly1305.NonceSizeX
			if isCut && exists(filepath.Join(path, "meta.key")) && exists(filepath.Join(path, "meta.inf")) {
				return fmt.Errorf("the directory %s has a file that is too short; put the original files back, "+
					"or remove the directory, which loses the backlog if it belongs to a durable subscription", path)
			}
		}
	}
	return nil
}
