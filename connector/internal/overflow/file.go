package overflow

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// writeBytes is the size of the buffer in which a block is encrypted.
const writeBytes = 64 << 10

// file is a block on disk. It is encrypted with AES-CTR, because messages may be confidential. It is never synced, and
// is open only during a read. Its fields do not change.
type file struct {
	path   string
	cipher cipher.Block
}

// writeFile creates a file with data and a new key.
func writeFile(path string, data []byte) (*file, error) {
	var key [32]byte
	_, _ = rand.Read(key[:]) // This never fails.
	c, err := aes.NewCipher(key[:])
	if err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700)); err != nil {
		return nil, err
	}
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	f := &file{path, c}
	stream, buf := f.keyStreamAt(0), make([]byte, writeBytes)
	for part := range slices.Chunk(data, writeBytes) {
		stream.XORKeyStream(buf, part)
		if _, err = out.Write(buf[:len(part)]); err != nil {
			break
		}
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return f, nil
}

// read returns size bytes from offset on.
func (f *file) read(offset, size int) ([]byte, error) {
	in, err := os.Open(f.path)
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	_, err = in.ReadAt(data, int64(offset))
	f.keyStreamAt(offset).XORKeyStream(data, data)
	return data, errors.Join(err, in.Close())
}

// keyStreamAt returns the stream that encrypts or decrypts the file from offset on.
func (f *file) keyStreamAt(offset int) cipher.Stream {
	var counter, skipped [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(offset/aes.BlockSize))
	stream := cipher.NewCTR(f.cipher, counter[:])
	stream.XORKeyStream(skipped[:], skipped[:offset%aes.BlockSize])
	return stream
}
