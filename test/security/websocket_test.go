package security_test

import (
	"bufio"
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	flagFinal      = 0x80 // FIN, set on the last fragment of a message
	flagCompressed = 0x40 // RSV1, used by permessage-deflate (RFC 7692, section 6)
	opcodeText     = 0x1
	opcodeClose    = 0x8
)

// rawWebSocket is a WebSocket connection on which the test encodes and decodes the frames itself.
type rawWebSocket struct {
	net.Conn
	t  *testing.T
	br *bufio.Reader
}

// dialRawWebSocket performs a handshake with the given extra header lines, and returns the connection and the response
// headers.
func (srv *server) dialRawWebSocket(headers ...string) (*rawWebSocket, http.Header) {
	srv.t.Helper()
	nc, err := testnet.Dial(srv.ListenerAddr("ws"))
	if err != nil {
		srv.t.Fatal(err)
	}
	srv.t.Cleanup(func() { _ = nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(poll.Timeout)); err != nil {
		srv.t.Fatal(err)
	}
	lines := append([]string{
		"GET /stomp HTTP/1.1", "Host: localhost", "Upgrade: websocket", "Connection: Upgrade",
		"Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
	}, headers...)
	if _, err := io.WriteString(nc, strings.Join(lines, "\r\n")+"\r\n\r\n"); err != nil {
		srv.t.Fatal(err)
	}
	s := &rawWebSocket{nc, srv.t, bufio.NewReader(nc)}
	resp, err := http.ReadResponse(s.br, nil)
	if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		srv.t.Fatalf("got %v, %v", resp, err)
	}
	_ = resp.Body.Close() // The response has no body.
	return s, resp.Header
}

// appendFrame appends a WebSocket frame with an all-zero mask to b.
func appendFrame(b []byte, flagsAndOpcode byte, payload []byte) []byte {
	b = append(b, flagsAndOpcode)
	switch n := len(payload); {
	case n < 126:
		b = append(b, 0x80|byte(n))
	case n < 1<<16:
		b = binary.BigEndian.AppendUint16(append(b, 0x80|126), uint16(n))
	default:
		b = binary.BigEndian.AppendUint64(append(b, 0x80|127), uint64(n))
	}
	return append(append(b, 0, 0, 0, 0), payload...)
}

// readFrame reads one WebSocket frame of less than 64 KiB.
func (s *rawWebSocket) readFrame() (flagsAndOpcode byte, payload []byte) {
	s.t.Helper()
	header := make([]byte, 2)
	if _, err := io.ReadFull(s.br, header); err != nil {
		s.t.Fatal(err)
	}
	n := int(header[1])
	if n == 126 {
		extendedLength := make([]byte, 2)
		if _, err := io.ReadFull(s.br, extendedLength); err != nil {
			s.t.Fatal(err)
		}
		n = int(binary.BigEndian.Uint16(extendedLength))
	}
	payload = make([]byte, n)
	if _, err := io.ReadFull(s.br, payload); err != nil {
		s.t.Fatal(err)
	}
	return header[0], payload
}

// expectCloseFrame checks that the next frame is a close frame with the given status code.
func (s *rawWebSocket) expectCloseFrame(code uint16) {
	s.t.Helper()
	flagsAndOpcode, payload := s.readFrame()
	if flagsAndOpcode != flagFinal|opcodeClose || len(payload) < 2 || binary.BigEndian.Uint16(payload) != code {
		s.t.Errorf("got the frame %x %q, want a close with %d", flagsAndOpcode, payload, code)
	}
}

// heapStats returns the size of the live heap and the total number of bytes allocated so far.
func heapStats() (liveBytes, totalAllocBytes uint64) {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc, m.TotalAlloc
}

// deflateBomb returns 256 MiB of zeros, compressed to 261 KB.
func deflateBomb(t *testing.T) []byte {
	t.Helper()
	var compressed bytes.Buffer
	w, err := flate.NewWriter(&compressed, flate.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	zeros, blockEndOffsets := make([]byte, 1<<20), []int{}
	// Compress 1 MiB of zeros twice. The code below repeats the second compressed block, which is much faster than
	// compressing all 256 MiB.
	for range 2 {
		_, err := w.Write(zeros)
		if err = errors.Join(err, w.Flush()); err != nil {
			t.Fatal(err)
		}
		blockEndOffsets = append(blockEndOffsets, compressed.Len())
	}
	bomb := compressed.Bytes()
	bomb = append(bomb[:blockEndOffsets[0]:blockEndOffsets[0]], bytes.Repeat(bomb[blockEndOffsets[0]:], 255)...)
	if n, err := io.Copy(io.Discard, io.LimitReader(flate.NewReader(bytes.NewReader(bomb)), 3<<20)); n != 3<<20 {
		t.Fatalf("unpacked %d bytes, %v", n, err)
	}
	return bomb
}

// TestDeflateBomb checks that the server never negotiates compression, and that a compressed message closes the
// connection without being decompressed.
func TestDeflateBomb(t *testing.T) {
	srv := startServer(t, nil)
	bomb := deflateBomb(t)
	for _, offer := range []string{"permessage-deflate", "permessage-deflate; client_max_window_bits; server_no_context_takeover", "x-webkit-deflate-frame", ""} {
		var headers []string
		if offer != "" {
			headers = []string{"Sec-WebSocket-Extensions: " + offer}
		}
		s, responseHeader := srv.dialRawWebSocket(headers...)
		if got := responseHeader.Get("Sec-WebSocket-Extensions"); got != "" {
			t.Errorf("%q was offered, %q agreed on", offer, got)
		}
		message := appendFrame(nil, flagFinal|flagCompressed|opcodeText, bomb)
		_, allocatedBefore := heapStats()
		_, _ = s.Write(message) // The server may close the connection during the write.
		s.expectCloseFrame(1002)
		if _, allocatedAfter := heapStats(); allocatedAfter-allocatedBefore > 2<<20 {
			t.Errorf("%q: the bomb caused %d bytes to be allocated", offer, allocatedAfter-allocatedBefore)
		}
	}
}

// TestOneByteFragments checks that an unfinished message of 131,000 one-byte fragments uses little more memory than its
// payload, and that the frame limits also apply to fragmented messages.
func TestOneByteFragments(t *testing.T) {
	tier.Long(t)
	const fragmentCount = 131_000
	srv := startServer(t, func(c *connector.Config) { c.Limits.Body = fragmentCount + 1_000 })
	buildFragments := func(prefix string, n int) []byte {
		b := appendFrame(nil, opcodeText, []byte(prefix))
		for range n {
			b = appendFrame(b, 0, []byte("x"))
		}
		return b
	}
	const connectFrame = "CONNECT\naccept-version:1.2\n\n\x00"
	incompleteMessageClient, _ := srv.dialRawWebSocket()
	heapBefore, _ := heapStats()
	if _, err := incompleteMessageClient.Write(buildFragments(connectFrame+"SEND\ndestination:/topic/a\n\n", fragmentCount)); err != nil {
		t.Fatal(err)
	}
	if _, payload := incompleteMessageClient.readFrame(); !bytes.HasPrefix(payload, []byte("CONNECTED\n")) {
		t.Fatalf("got %q", payload)
	}
	poll.True(t, "all fragments", func() bool {
		all := srv.Connections()
		return len(all) == 1 && all[0].BytesIn >= fragmentCount
	})
	if heapAfter, _ := heapStats(); heapAfter > heapBefore+1<<20 {
		t.Errorf("%d fragments hold %d bytes", fragmentCount, heapAfter-heapBefore)
	}
	for prefix, want := range map[string]string{
		"CONNECT\nlogin:":  "limits.passcode is 16384",
		"CONNECT\na:b\n\n": "limits.passcode",
		"":                 "expected a command",
		connectFrame + "SEND\ndestination:/topic/a\n\n": "limits.body is 132000",
	} {
		s, _ := srv.dialRawWebSocket()
		if strings.HasPrefix(prefix, connectFrame) {
			go func() { _, _ = s.Write(buildFragments(prefix, fragmentCount+2_000)) }() // The write fails when the server closes.
			s.readFrame()
		} else {
			go func() { _, _ = s.Write(buildFragments(prefix, 20_000)) }()
		}
		if _, payload := s.readFrame(); !bytes.HasPrefix(payload, []byte("ERROR\n")) || !bytes.Contains(payload, []byte(want)) {
			t.Errorf("%q: got %q, want the ERROR %s", prefix, payload, want)
		}
	}
	// Complete the SEND frame that incompleteMessageClient began earlier. The server must still accept it.
	if _, err := incompleteMessageClient.Write(appendFrame(nil, flagFinal, []byte("\x00"))); err != nil {
		t.Fatal(err)
	}
	if _, err := incompleteMessageClient.Write(appendFrame(nil, flagFinal|opcodeText, []byte("DISCONNECT\nreceipt:r\n\n\x00"))); err != nil {
		t.Fatal(err)
	}
	if _, payload := incompleteMessageClient.readFrame(); !bytes.HasPrefix(payload, []byte("RECEIPT\n")) {
		t.Errorf("got %q", payload)
	}
}

// TestFragmentsDoNotExtendConnectTimeout checks that a client cannot outlast limits.connect_timeout by slowly sending
// fragments of a CONNECT frame.
func TestFragmentsDoNotExtendConnectTimeout(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, nil)
		s, _ := srv.dialRawWebSocket()
		start := time.Now()
		writerDone := make(chan struct{})
		go func() {
			defer close(writerDone)
			// Sending all fragments would take 100 s, far longer than the test waits for the ERROR.
			nextFragment := appendFrame(nil, opcodeText, []byte("C"))
			for _, b := range []byte("ONNECT\nlogin:" + strings.Repeat("x", 10_000)) {
				if _, err := s.Write(nextFragment); err != nil {
					return
				}
				nextFragment = appendFrame(nil, 0, []byte{b})
				time.Sleep(10 * time.Millisecond)
			}
		}()
		if _, payload := s.readFrame(); !bytes.Contains(payload, []byte("limits.connect_timeout")) {
			t.Errorf("got %q", payload)
		}
		expectElapsed(t, start, connector.DefaultConfig().Limits.ConnectTimeout+deadlineGrace)
		_ = s.Close()
		<-writerDone
	})
}
