package nodestore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/chacha20"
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
		case e.Key != "" && e.openKeyFile(keyFile, account+stream) == nil:
			return streamDir, "is encrypted with another key"
		}
	}
	return "", ""
}

// openKeyFile returns the seed in a key file, or nil if e.Key does not decrypt it. owner is the name of the account,
// followed by the name of the stream or block.
func (e Encryption) openKeyFile(keyFile []byte, owner string) (seed []byte) {
	mac := hmac.New(sha256.New, []byte(e.Key))
	mac.Write([]byte(owner))
	c, err := chacha20poly1305.NewX(mac.Sum(nil))
	if e.UsesAES {
		block, _ := aes.NewCipher(mac.Sum(nil)) // The size of the key is valid.
		c, err = cipher.NewGCMWithNonceSize(block, aes.BlockSize)
	}
	if err == nil && len(keyFile) >= aesKeyFileSize {
		seed, _ = c.Open(nil, keyFile[:c.NonceSize()], keyFile[c.NonceSize():], nil) // The seed is nil after an error.
	}
	return seed
}

// CryptBlock decrypts or encrypts a block of a stream in place, and reports whether it has the key. Without
// encryption, it changes nothing and returns true.
func (e Encryption) CryptBlock(streamDir string, number int, block []byte) bool {
	if !e.IsEnabled {
		return true
	}
	keyFile, _ := os.ReadFile(blockKeyPath(streamDir, number)) // A missing file gives no seed.
	account := filepath.Base(filepath.Dir(filepath.Dir(streamDir)))
	seed := e.openKeyFile(keyFile, fmt.Sprintf("%s%s:%d", account, filepath.Base(streamDir), number))
	if e.UsesAES {
		c, err := aes.NewCipher(seed)
		if err == nil {
			cipher.NewCTR(c, keyFile[:aes.BlockSize]).XORKeyStream(block, block)
		}
		return err == nil
	}
	c, err := chacha20.NewUnauthenticatedCipher(seed, keyFile[:min(len(keyFile), chacha20.NonceSizeX)])
	if err == nil {
		c.XORKeyStream(block, block)
	}
	return err == nil
}

func blockKeyPath(storeDir string, number int) string {
	return strings.TrimSuffix(blockPath(storeDir, number), ".blk") + ".key"
}

// hasEncryptedDescription reports whether a stream or consumer has a key file, and a description that looks encrypted
// and complete.
func hasEncryptedDescription(dir string) bool {
	if fileSize(filepath.Join(dir, "meta.key")) < aesKeyFileSize {
		return false
	}
	description, _ := os.ReadFile(filepath.Join(dir, "meta.inf")) // A missing file is too short.
	return len(description) >= chacha20poly1305.NonceSizeX && !hasUnwrittenSector(description)
}

// CheckEncryptedConsumers returns an error if an encrypted consumer in the data directory dir has a file that is
// shorter than its nonce. nats-server 2.15 panics when it reads such a file. No test shows that, since it would crash.
func CheckEncryptedConsumers(dir string) error {
	for _, streamDir := range storeDirs(dir) {
		for _, path := range subdirs(filepath.Join(streamDir, "obs")) {
			stateSize := fileSize(filepath.Join(path, "o.dat"))
			isCut := !hasEncryptedDescription(path) || stateSize > 0 && stateSize < chacha20poly1305.NonceSizeX
			if isCut && exists(filepath.Join(path, "meta.key")) && exists(filepath.Join(path, "meta.inf")) {
				return fmt.Errorf("the directory %s has a file that is incomplete; put the original files back, "+
					"or remove the directory, which loses the backlog if it belongs to a durable subscription", path)
			}
		}
	}
	return nil
}
