package stompws_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/connector/stompws"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newWebSocketPair returns both ends of a new WebSocket connection.
func newWebSocketPair(t *testing.T, subprotocols ...string) (server *stompws.Conn, client *websocket.Conn) {
	t.Helper()
	url, conns := serveWebSocket(t, 0)
	client, _, err := websocket.Dial(t.Context(), url, &websocket.DialOptions{Subprotocols: subprotocols})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.CloseNow() })
	return <-conns, client
}

// serveWebSocket starts a WebSocket server with the given maximum frame size. It returns the URL and a channel of
// accepted connections.
func serveWebSocket(t *testing.T, maxFrameSize int) (url string, conns <-chan *stompws.Conn) {
	t.Helper()
	upgradedConns := make(chan *stompws.Conn, 1)
	l, err := testnet.Listen()
	if err != nil {
		t.Fatal(err)
	}
	h := &httptest.Server{Listener: l, Config: &http.Server{ReadHeaderTimeout: poll.Timeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		nc, err := stompws.Upgrade(w, r, stompws.Options{MaxFrameSize: maxFrameSize})
		if err != nil {
			t.Error(err)
			return
		}
		t.Cleanup(func() {
			_ = nc.Abort()
			_ = nc.Close()
		})
		upgradedConns <- nc
	})}}
	h.Start()
	t.Cleanup(h.Close)
	return h.URL, upgradedConns
}

// TestFragments reads the raw WebSocket frames of a large message. It checks that no frame exceeds the maximum frame
// size, and that the frames together contain the whole message.
func TestFragments(t *testing.T) {
	t.Parallel()
	const maxFrame = 1000 // Not a multiple of 3, so that some fragments end inside a 3-byte UTF-8 character.
	url, conns := serveWebSocket(t, maxFrame)
	nc, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if _, err := io.WriteString(nc, "GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(nc)
	resp, err := http.ReadResponse(in, nil)
	if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %v, %v", resp, err)
	}
	defer resp.Body.Close()
	oversizedFrame := "MESSAGE\n\n" + strings.Repeat("\u4e16", 900) + "\x00\n"
	maxSizeFrame := "MESSAGE\n\n" + strings.Repeat("x", maxFrame-len("MESSAGE\n\n\x00\n")) + "\x00\n"
	if _, err := io.WriteString(<-conns, oversizedFrame+"\n"+maxSizeFrame); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{oversizedFrame, "\n", maxSizeFrame} {
		message, frameCount := "", 0
		for isFinalFragment := false; !isFinalFragment; frameCount++ {
			var frameHeader [2]byte
			if _, err := io.ReadFull(in, frameHeader[:]); err != nil {
				t.Fatal(err)
			}
			payloadLen := int(frameHeader[1])
			if payloadLen == 126 {
				var extendedLen [2]byte
				if _, err := io.ReadFull(in, extendedLen[:]); err != nil {
					t.Fatal(err)
				}
				payloadLen = int(binary.BigEndian.Uint16(extendedLen[:]))
			}
			if opcode := frameHeader[0] & 0xf; payloadLen > maxFrame || (opcode == 1) != (frameCount == 0) {
				t.Errorf("frame %d: got %d bytes and opcode %d", frameCount, payloadLen, opcode)
			}
			fragment := make([]byte, payloadLen)
			if _, err := io.ReadFull(in, fragment); err != nil {
				t.Fatal(err)
			}
			message += string(fragment)
			isFinalFragment = frameHeader[0]&0x80 != 0
		}
		if message != want || len(want) <= maxFrame && frameCount != 1 {
			t.Errorf("got %d bytes in %d frames, want the %d that were sent", len(message), frameCount, len(want))
		}
	}
}

func TestSubprotocols(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ offeredProtocols, want string }{
		{"", ""},
		{"v10.stomp", "v10.stomp"},
		{"v10.stomp v11.stomp v12.stomp", "v12.stomp"},
		{"wss v11.stomp https", "v11.stomp"},
		{"wss ws https", ""},
	} {
		_, client := newWebSocketPair(t, strings.Fields(tt.offeredProtocols)...)
		if got := client.Subprotocol(); got != tt.want {
			t.Errorf("offered %q: got %q, want %q", tt.offeredProtocols, got, tt.want)
		}
	}
}

func TestMessagesFormOneByteStream(t *testing.T) {
	t.Parallel()
	server, client := newWebSocketPair(t)
	want := ""
	for i, m := range []string{"CONN", "", "ECTED\n\n\x00SEND\n", "\xff\x00", strings.Repeat("x", 100_000)} {
		messageType := websocket.MessageText
		if i%2 == 1 || strings.Contains(m, "\xff") {
			messageType = websocket.MessageBinary
		}
		want += m
		// The error is ignored, because a failed write also makes the server's read fail, which the test reports.
		go func() { _ = client.Write(context.Background(), messageType, []byte(m)) }()
		got := make([]byte, len(m))
		if _, err := io.ReadFull(server, got); err != nil || string(got) != m {
			t.Fatalf("message %d: %q, %v", i, got, err)
		}
	}
	if len(want) < 100_000 {
		t.Fatal("nothing was sent")
	}
}

func TestOneFramePerMessage(t *testing.T) {
	t.Parallel()
	server, client := newWebSocketPair(t)
	client.SetReadLimit(-1)
	frames := []struct {
		text string
		kind websocket.MessageType
	}{
		{"CONNECTED\nversion:1.2\n\n\x00\n", websocket.MessageText},
		{"\n", websocket.MessageText},
		{"MESSAGE\nsubscription:1\ncontent-length:6\n\na\x00\n\n\x00b\x00\n", websocket.MessageText},
		{"MESSAGE\ncontent-length:2\n\n\xff\xfe\x00\n", websocket.MessageBinary},
		{"RECEIPT\nreceipt-id:content-length\\c5\n\n\x00\n", websocket.MessageText},
		{"MESSAGE\ncontent-length:0\n\n\x00\n", websocket.MessageText},
	}
	allFrames := ""
	for _, f := range frames {
		allFrames += f.text
	}
	for _, writeSize := range []int{len(allFrames), 1, 7} {
		done := make(chan error, 1)
		go func() {
			for i := 0; i < len(allFrames); i += writeSize {
				if _, err := server.Write([]byte(allFrames[i:min(i+writeSize, len(allFrames))])); err != nil {
					done <- err
					return
				}
			}
			done <- nil
		}()
		for i, f := range frames {
			kind, got, err := client.Read(t.Context())
			if err != nil || string(got) != f.text || kind != f.kind {
				t.Fatalf("write size %d, frame %d: got %v %q, %v, want %v %q", writeSize, i, kind, got, err, f.kind, f.text)
			}
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

func TestReadDeadlineKeepsConnectionOpen(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		server, client := newWebSocketPair(t)
		if err := server.SetReadDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if _, err := server.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("got %v, want %v", err, os.ErrDeadlineExceeded)
		}
		if _, err := server.Write([]byte("\n")); err != nil {
			t.Fatal(err)
		}
		if _, got, err := client.Read(t.Context()); err != nil || string(got) != "\n" {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestWriteDeadline(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		server, _ := newWebSocketPair(t)
		if err := server.SetWriteDeadline(time.Now().Add(50 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		frame := []byte("MESSAGE\ncontent-length:1000000\n\n" + strings.Repeat("x", 1_000_000) + "\x00\n")
		var err error
		for i := 0; err == nil && i < 1_000; i++ {
			_, err = server.Write(frame)
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want %v", err, os.ErrDeadlineExceeded)
		}
	})
}

func TestPeerCloseIsEOF(t *testing.T) {
	t.Parallel()
	server, client := newWebSocketPair(t)
	go func() { _ = client.Close(websocket.StatusNormalClosure, "") }() // The server responds to the close frame automatically.
	if _, err := server.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want EOF", err)
	}
	server, client = newWebSocketPair(t)
	_ = client.CloseNow() // Close the socket without a handshake.
	if _, err := server.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("without a closing handshake: got %v, want EOF", err)
	}
	if err := server.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Errorf("setting a deadline after EOF: got %v, want none", err)
	}
}

func TestCloseSendsNormalClosure(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		server, client := newWebSocketPair(t)
		readErr := make(chan error, 1)
		go func() {
			_, _, err := client.Read(context.Background())
			readErr <- err
		}()
		if err := server.Close(); err != nil {
			t.Error(err)
		}
		if err := <-readErr; websocket.CloseStatus(err) != websocket.StatusNormalClosure {
			t.Errorf("the client saw %v, want the status of a normal closure", err)
		}
	})
}

func TestCloseReason(t *testing.T) {
	t.Parallel()
	server, client := newWebSocketPair(t)
	server.SendCloseFrame(1001, strings.Repeat("ü", 100))
	_, _, err := client.Read(t.Context())
	var ce websocket.CloseError
	if !errors.As(err, &ce) || ce.Code != websocket.StatusGoingAway || ce.Reason != strings.Repeat("ü", 61) {
		t.Errorf("got %v", err)
	}
}

// TestClosedReturnsPeerReason checks that the client's close code and reason are available, even if it closes in the
// middle of a message.
func TestClosedReturnsPeerReason(t *testing.T) {
	t.Parallel()
	for _, midMessage := range []bool{false, true} {
		server, client := newWebSocketPair(t)
		if midMessage {
			w, err := client.Writer(t.Context(), websocket.MessageText)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := w.Write(make([]byte, 100_000)); err != nil {
				t.Fatal(err)
			}
		}
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			_ = client.Close(websocket.StatusMessageTooBig, "Max frame length of 65536 has been exceeded.")
		}()
		if _, err := io.Copy(io.Discard, server); err != nil {
			t.Error(err)
		}
		code, text := server.PeerCloseReason()
		if code != 1009 || text != "Max frame length of 65536 has been exceeded." {
			t.Errorf("within a message: %t: got %d %q", midMessage, code, text)
		}
		<-closed
	}
}

// TestCloseDoesNotWaitForADeadPeer checks that Close returns even if the peer keeps sending and ignores the closing
// handshake.
func TestCloseDoesNotWaitForADeadPeer(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		server, client := newWebSocketPair(t)
		go func() {
			for client.Write(context.Background(), websocket.MessageText, make([]byte, 10_000)) == nil {
				time.Sleep(30 * time.Millisecond)
			}
		}()
		expectCloseTimeout(t, server)
	})
}

func TestAbort(t *testing.T) {
	t.Parallel()
	server, client := newWebSocketPair(t)
	if err := server.Abort(); err != nil {
		t.Error(err)
	}
	if _, _, err := client.Read(t.Context()); err == nil {
		t.Error("the client read a message")
	}
}

// TestLargeMessages checks bursts and frames that are too large for one write, in both directions.
func TestLargeMessages(t *testing.T) {
	t.Parallel()
	var frames []string
	for _, size := range []int{100, 200_000, 200_000, 500_000, 100} {
		frames = append(frames, fmt.Sprintf("MESSAGE\ncontent-length:%d\n\n%s\x00\n", size, strings.Repeat("abcde", size/5)))
	}
	server, client := newWebSocketPair(t)
	dialed, accepted := dialServer(t)
	for sender, receiver := range map[net.Conn]*websocket.Conn{server: client, dialed: accepted} {
		receiver.SetReadLimit(-1)
		go func() { _, _ = io.WriteString(sender, strings.Join(frames, "")) }() // After an error, the read fails.
		for i, want := range frames {
			if _, got, err := receiver.Read(t.Context()); err != nil || string(got) != want {
				t.Fatalf("frame %d: got %d bytes, %v, want the %d that were sent", i, len(got), err, len(want))
			}
		}
	}
}

// loopSocket returns the same input for every read, and discards its output.
type loopSocket struct {
	net.Conn
	input string
}

func (s loopSocket) Read(p []byte) (int, error) { return copy(p, s.input), nil }
func (loopSocket) Write(p []byte) (int, error)  { return len(p), nil }

func TestReadAndWriteDoNotAllocate(t *testing.T) {
	if tier.Race {
		t.Skip("sync.Pool drops buffers under the race detector")
	}
	conn := stompws.NewServerConn(loopSocket{input: strings.Repeat(clientFrame(fin|opText, "SEND\n\nbody\x00"), 10)})
	buf := make([]byte, 4096)
	burst := net.Buffers{[]byte(strings.Repeat("MESSAGE\n\nbody\x00\n", 10))}
	_ = conn.WriteBuffers(burst)
	allocations := testing.AllocsPerRun(1_000, func() {
		_, _ = conn.Read(buf)
		_ = conn.WriteBuffers(burst)
	})
	if allocations > 0 {
		t.Errorf("got %v allocations, want 0", allocations)
	}
}
