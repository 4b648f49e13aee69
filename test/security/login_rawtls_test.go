package security_test

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TLS record content types (RFC 8446, section 5.1).
const (
	recordTypeHandshake = 22
	recordTypeData      = 23
)

// rawTLSClient is a TLS client that builds its own records, so that it can send sequences that crypto/tls never would.
// It uses crypto/tls for the handshake and for reading.
type rawTLSClient struct {
	*tls.Conn
	t       *testing.T
	tcpConn net.Conn
	seq     uint64

	trafficSecret []byte // the client's traffic secret; nil for TLS 1.2
	aead          cipher.AEAD
	iv            []byte
}

// recordingConn keeps a copy of the first KiB that is read from a connection.
type recordingConn struct {
	net.Conn
	firstBytes []byte
}

func (s *recordingConn) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.firstBytes = append(s.firstBytes, p[:min(n, max(0, 1<<10-len(s.firstBytes)))]...)
	return n, err
}

// setSmallTCPWindow is a dialer Control function that sets a small segment size and receive buffer, so that the kernel
// buffers little data for a client that does not read.
func setSmallTCPWindow(_, _ string, c syscall.RawConn) error {
	var sockoptErr error
	err := c.Control(func(fd uintptr) {
		sockoptErr = errors.Join(
			syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 536),
			syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 8<<10),
		)
	})
	return errors.Join(err, sockoptErr)
}

// dialWithSmallWindow opens a connection that buffers little data for a client that does not read.
func dialWithSmallWindow(address string) (net.Conn, error) {
	if !bubble.IsActive() {
		return (&net.Dialer{LocalAddr: newLoopbackAddr(), Timeout: poll.Timeout, Control: setSmallTCPWindow}).Dial("tcp", address)
	}
	nc, err := testnet.Dial(address)
	if err != nil {
		return nil, err
	}
	return nc, nc.(testnet.Conn).SetReadBuffer(8 << 10)
}

// dialRawTLS connects to a listener and completes a handshake with the given TLS version.
func (srv *server) dialRawTLS(listener string, version uint16) *rawTLSClient {
	srv.t.Helper()
	raw, err := dialWithSmallWindow(srv.ListenerAddr(listener))
	if err != nil {
		srv.t.Fatal(err)
	}
	srv.t.Cleanup(func() { _ = raw.Close() }) // The connection may already be closed.
	var keyLog bytes.Buffer
	config := rig.Authority().ClientConfig()
	config.ServerName, config.KeyLogWriter = "127.0.0.1", &keyLog
	config.MinVersion, config.MaxVersion = version, version
	config.CipherSuites = []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}
	recorder := &recordingConn{Conn: raw}
	r := &rawTLSClient{Conn: tls.Client(recorder, config), t: srv.t, tcpConn: raw}
	if err := raw.SetDeadline(time.Now().Add(poll.Timeout)); err != nil {
		srv.t.Fatal(err)
	}
	if err := r.Handshake(); err != nil {
		srv.t.Fatal(err)
	}
	if cipherSuite := tls.CipherSuiteName(r.ConnectionState().CipherSuite); !strings.Contains(cipherSuite, "AES_128_GCM_SHA256") {
		srv.t.Fatalf("got %s, but the test client supports only AES-128-GCM", cipherSuite)
	}
	if version == tls.VersionTLS13 {
		r.trafficSecret, _ = findInKeyLog(srv.t, keyLog.String(), "CLIENT_TRAFFIC_SECRET_0")
		r.deriveKeys()
		return r
	}
	masterSecret, clientRandom := findInKeyLog(srv.t, keyLog.String(), "CLIENT_RANDOM")
	// The server's random value follows the record header (5 bytes), the ServerHello header (4) and the version (2).
	serverRandom := recorder.firstBytes[5+4+2:][:32]
	keyBlock := tls12PRF(masterSecret, append(append([]byte("key expansion"), serverRandom...), clientRandom...), 2*16+2*4)
	r.setKey(keyBlock[:16])
	// The next record has sequence number 1, because the handshake's Finished message used number 0.
	r.iv, r.seq = keyBlock[32:36], 1
	return r
}

// findInKeyLog returns the secret with the given label from a TLS key log, and the client random on the same line.
func findInKeyLog(t *testing.T, keyLog, label string) (secret, clientRandom []byte) {
	t.Helper()
	for line := range strings.Lines(keyLog) {
		parts := strings.Fields(line)
		if len(parts) != 3 || parts[0] != label {
			continue
		}
		var err error
		if clientRandom, err = hex.DecodeString(parts[1]); err != nil {
			t.Fatal(err)
		}
		if secret, err = hex.DecodeString(parts[2]); err != nil {
			t.Fatal(err)
		}
		return secret, clientRandom
	}
	t.Fatalf("no %s in the key log", label)
	return nil, nil
}

// tls12PRF is the TLS 1.2 pseudorandom function P_SHA256 (RFC 5246, section 5).
func tls12PRF(secret, seed []byte, n int) (out []byte) {
	mac := func(parts ...[]byte) []byte {
		h := hmac.New(sha256.New, secret)
		for _, p := range parts {
			h.Write(p)
		}
		return h.Sum(nil)
	}
	for a := mac(seed); len(out) < n; a = mac(a) {
		out = append(out, mac(a, seed)...)
	}
	return out[:n]
}

// hkdfExpandLabel is HKDF-Expand-Label with an empty context (RFC 8446, section 7.1).
func (r *rawTLSClient) hkdfExpandLabel(label string, n int) []byte {
	label = "tls13 " + label
	info := binary.BigEndian.AppendUint16(nil, uint16(n))
	info = append(append(append(info, byte(len(label))), label...), 0)
	out, err := hkdf.Expand(sha256.New, r.trafficSecret, string(info), n)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// deriveKeys derives the key and IV from the current traffic secret and resets the sequence number.
func (r *rawTLSClient) deriveKeys() {
	r.setKey(r.hkdfExpandLabel("key", 16))
	r.iv, r.seq = r.hkdfExpandLabel("iv", 12), 0
}

func (r *rawTLSClient) setKey(key []byte) {
	block, err := aes.NewCipher(key)
	if err != nil {
		r.t.Fatal(err)
	}
	if r.aead, err = cipher.NewGCM(block); err != nil {
		r.t.Fatal(err)
	}
}

// appendRecord encrypts data as the next record and appends it to dst.
func (r *rawTLSClient) appendRecord(dst []byte, recordType byte, data []byte) []byte {
	seq := binary.BigEndian.AppendUint64(nil, r.seq)
	r.seq++
	if r.trafficSecret == nil { // TLS 1.2 with AES-GCM (RFC 5288).
		additionalData := append(bytes.Clone(seq), recordType, 3, 3)
		additionalData = binary.BigEndian.AppendUint16(additionalData, uint16(len(data)))
		dst = binary.BigEndian.AppendUint16(append(dst, recordType, 3, 3), uint16(len(seq)+len(data)+r.aead.Overhead()))
		return r.aead.Seal(append(dst, seq...), append(bytes.Clone(r.iv), seq...), data, additionalData)
	}
	header := binary.BigEndian.AppendUint16([]byte{recordTypeData, 3, 3}, uint16(len(data)+1+r.aead.Overhead()))
	nonce := bytes.Clone(r.iv)
	for i, b := range seq {
		nonce[4+i] ^= b
	}
	return r.aead.Seal(append(dst, header...), nonce, append(bytes.Clone(data), recordType), header)
}

// appendKeyUpdate appends a KeyUpdate message that asks the server to update its key too, and switches to the next key.
func (r *rawTLSClient) appendKeyUpdate(dst []byte) []byte {
	dst = r.appendRecord(dst, recordTypeHandshake, []byte{24, 0, 0, 1, 1})
	r.trafficSecret = r.hkdfExpandLabel("traffic upd", sha256.Size)
	r.deriveKeys()
	return dst
}

// writeRaw writes data directly to the socket. It returns an error if the server has closed the connection.
func (r *rawTLSClient) writeRaw(data []byte) error {
	if err := r.tcpConn.SetWriteDeadline(time.Now().Add(poll.Timeout)); err != nil {
		r.t.Fatal(err)
	}
	_, err := r.tcpConn.Write(data)
	return err
}

// sendRecord sends data as one application data record.
func (r *rawTLSClient) sendRecord(data string) {
	r.t.Helper()
	if err := r.writeRaw(r.appendRecord(nil, recordTypeData, []byte(data))); err != nil {
		r.t.Fatal(err)
	}
}

// readUntil reads until the decrypted data ends with suffix, and returns that data.
func (r *rawTLSClient) readUntil(suffix string) string {
	r.t.Helper()
	if err := r.SetReadDeadline(time.Now().Add(poll.Timeout)); err != nil {
		r.t.Fatal(err)
	}
	var all []byte
	for buf := make([]byte, 4<<10); !strings.HasSuffix(string(all), suffix); {
		n, err := r.Read(buf)
		if all = append(all, buf[:n]...); err != nil {
			r.t.Fatalf("got %q, %v, want %q at the end", all, err, suffix)
		}
	}
	return string(all)
}
