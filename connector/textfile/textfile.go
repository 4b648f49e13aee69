// Package textfile reads the text files that users give to natstomp, as their editors and shells saved them. The result
// is UTF-8 without a byte order mark. A byte order mark selects UTF-16, which Windows PowerShell writes. No other
// encoding is guessed, so invalid UTF-8 is returned unchanged, and the parser of the format can name its line.
//
// This package is not a supported API and may change in any release.
package textfile

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MiB is the unit of the size limits.
const MiB = 1 << 20

// MaxSize is the size limit in bytes of each kind of file that has no limit of its own.
const MaxSize = 16 * MiB

// maxSecretSize is the size limit in bytes of a file with a password, a token or a shared key.
const maxSecretSize = MiB

// Read returns the text of a file of at most limit bytes, which is a multiple of MiB. Its errors are of type
// *fs.PathError.
func Read(path string, limit int) ([]byte, error) {
	return readFile(path, limit, ReadFrom)
}

// ReadFrom is like [Read] for a stream, such as standard input.
func ReadFrom(r io.Reader, limit int) ([]byte, error) {
	text, err := decode(r, limit)
	if err == nil && bytes.IndexByte(text, 0) >= 0 {
		return nil, errors.New("the file is not text, or is UTF-16 without a byte order mark; save it as UTF-8")
	}
	return text, err
}

// ReadPlain is like [Read] for a file that a library then reads itself. It refuses a file with a byte order mark.
func ReadPlain(path string, limit int) ([]byte, error) {
	return readFile(path, limit, func(r io.Reader, limit int) ([]byte, error) {
		var content bytes.Buffer
		text, err := ReadFrom(io.TeeReader(r, &content), limit)
		if err == nil && !bytes.Equal(text, content.Bytes()) {
			return nil, errors.New("the file is UTF-16 or has a byte order mark; save it as UTF-8 without that mark")
		}
		return text, err
	})
}

// ReadSecret returns the password, token or shared key in a file of at most 1 MiB, without the line end and blank lines
// at its end. It may contain any byte, because a key can be binary. Errors are of type *fs.PathError.
func ReadSecret(path string) (string, error) {
	text, err := readFile(path, maxSecretSize, decode)
	end := len(bytes.TrimRight(text, " \t\r\n"))
	end = len(text) - len(bytes.TrimLeft(text[end:], " \t")) // Spaces on the last line belong to the secret.
	return string(text[:end]), err
}

// ReadSecretLine returns the first line of a stream, without its line end. The line must be text of at most 1 MiB.
// ReadSecretLine does not wait for the end of the stream.
func ReadSecretLine(r io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(transform.NewReader(r, newDecoder()), maxSecretSize+1)).ReadBytes('\n')
	if err == nil || errors.Is(err, io.EOF) {
		line, err = ReadFrom(bytes.NewReader(line), maxSecretSize)
	}
	return strings.TrimRight(string(line), "\r\n"), err
}

// ReadPEM returns the text of a PEM file, as [CleanPEM] does.
func ReadPEM(path string) ([]byte, error) {
	text, err := Read(path, MaxSize)
	return CleanPEM(text), err
}

// CleanPEM removes what would make encoding/pem skip a block: line ends of CR alone, and the byte order marks in a
// chain that was concatenated from several files.
func CleanPEM(text []byte) []byte {
	return []byte(strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(string(text)))
}

// ReadCertPool returns the certificates in a PEM file, and an error if there are none.
func ReadCertPool(path string) (*x509.CertPool, error) {
	text, err := ReadPEM(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no certificate in PEM format", path)
	}
	return pool, nil
}

// ReadKeyPair is like [tls.LoadX509KeyPair], but reads the files with [ReadPEM].
func ReadKeyPair(certificatePath, keyPath string) (tls.Certificate, error) {
	certificate, err := ReadPEM(certificatePath)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}

// Lines yields the number of each line, starting at 1, and its text without the line end: LF, CR LF or a lone CR.
func Lines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		number := 0
		for part := range strings.Lines(text) {
			part = strings.TrimRight(part, "\r\n")
			for line := range strings.SplitSeq(part, "\r") {
				number++
				if !yield(number, line) {
					return
				}
			}
		}
	}
}

func readFile(path string, limit int, read func(io.Reader, int) ([]byte, error)) ([]byte, error) {
	file, err := os.Open(filepath.Clean(path))
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // The file was only read, so a close error is harmless.
	text, err := read(file, limit)
	if _, hasPath := errors.AsType[*fs.PathError](err); err != nil && !hasPath {
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return text, err
}

func decode(r io.Reader, limit int) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(content) > limit {
		return nil, fmt.Errorf("the file is larger than the limit of %d MiB", limit/MiB)
	}
	text, _, err := transform.Bytes(newDecoder(), content)
	return text, err
}

func newDecoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }
