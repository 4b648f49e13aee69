package backup

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"io"
	"os"

	"github.com/natstomp/natstomp/bridge/broker"
)

// maxSpoolMemory is how many bytes a spool keeps in memory.
const maxSpoolMemory = 16 << 20

// spool holds the end of a backup, so that a slow download cannot extend the pause. Data beyond maxSpoolMemory goes to
// a temporary file. The file is encrypted with a key that exists only in memory, because the store may be encrypted.
type spool struct {
	broker    *broker.Broker
	memory    bytes.Buffer
	file      *os.File // nil until it is needed
	encrypter io.Writer
	decrypter io.Reader
}

// Write implements io.Writer.
func (s *spool) Write(p []byte) (n int, err error) {
	if s.file == nil && s.memory.Len()+len(p) <= maxSpoolMemory {
		return s.memory.Write(p)
	}
	err = s.broker.ReserveDiskSpace(len(p))
	if err == nil && s.file == nil {
		err = s.createFile()
	}
	if err == nil {
		n, err = s.encrypter.Write(p)
	}
	if err != nil {
		return n, fmt.Errorf("writing the messages that arrived during the backup to a temporary file: %w", err)
	}
	return n, nil
}

func (s *spool) createFile() error {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // It never fails.
	block, err := aes.NewCipher(key)
	if err != nil {
		return err
	}
	s.file, err = createTemp(s.broker.StoreDir(), "natstomp-backup-*")
	iv := make([]byte, aes.BlockSize) // The key is used only once.
	s.encrypter = cipher.StreamWriter{S: cipher.NewCTR(block, iv), W: s.file}
	s.decrypter = cipher.StreamReader{S: cipher.NewCTR(block, iv), R: s.file}
	return err
}

// copyTo writes the content to w. Call it once, after the last Write.
func (s *spool) copyTo(w io.Writer) error {
	if _, err := s.memory.WriteTo(w); err != nil || s.file == nil {
		return err
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(w, s.decrypter)
	return err
}

func (s *spool) close() {
	if s.file != nil {
		removeTemp(s.file)
	}
}
