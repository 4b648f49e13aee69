package nodestore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/crypto/chacha20poly1305"
)

// minKeyFileSize is the size in bytes below which nats-server considers the key file of a stream damaged.
const minKeyFileSize = 64

// FindUndecryptableStream returns the directory of an encrypted stream in the data directory dir that none of the keys
// can decrypt, or "" if there is none. The NATS server would start without such a stream.
func FindUndecryptableStream(dir string, keys ...string) string {
	for _, streamDir := range storeDirs(dir) {
		keyFile, _ := os.ReadFile(filepath.Join(streamDir, "meta.key")) // The file is usually missing.
		account, stream := filepath.Base(filepath.Dir(filepath.Dir(streamDir))), filepath.Base(streamDir)
		isRightKey := func(key string) bool { return canDecrypt(keyFile, key, account+stream) }
		if len(keyFile) >= minKeyFileSize && !slices.ContainsFunc(keys, isRightKey) {
			return streamDir
		}
	}
	return ""
}

// RemoveUnusedBlocks removes the empty block of each stream in the data directory dir that has never had a message.
// nats-server 2.15 cannot convert such a block to a new key, and would start without the stream. It recreates a
// missing block.
func RemoveUnusedBlocks(dir string) error {
	for _, streamDir := range storeDirs(dir) {
		if info, err := os.Stat(blockPath(streamDir, 1)); err != nil || info.Size() > 0 || len(blockNumbers(streamDir)) > 1 {
			continue
		}
		for _, name := range []string{"index.db", "1.key", "1.blk"} {
			if err := os.RemoveAll(filepath.Join(streamDir, "msgs", name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// canDecrypt reports whether key decrypts the key file of a stream with one of the two ciphers of nats-server. owner is
// the name of the account, followed by the name of the stream.
func canDecrypt(keyFile []byte, key, owner string) bool {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(owner))
	streamKey := mac.Sum(nil)
	opens := func(c cipher.AEAD, err error) bool {
		if err == nil {
			_, err = c.Open(nil, keyFile[:c.NonceSize()], keyFile[c.NonceSize():], nil)
		}
		return err == nil
	}
	block, _ := aes.NewCipher(streamKey) // The size of the key is valid.
	return opens(chacha20poly1305.NewX(streamKey)) || opens(cipher.NewGCMWithNonceSize(block, aes.BlockSize))
}
