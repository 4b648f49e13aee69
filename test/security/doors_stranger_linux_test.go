package security_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// loginAttempts holds the requests with which a stranger tries a protocol, and the patterns of the two outcomes.
type loginAttempts struct {
	accepted, refused string
	requests          []string
}

var (
	stompAttempts = loginAttempts{"CONNECTED", "authentication failed", []string{
		"CONNECT\n\n\x00", "CONNECT\nlogin:ann\n\n\x00",
	}}
	natsAttempts = loginAttempts{"PONG", "Authorization Violation", []string{
		"CONNECT {}\r\nPING\r\n", `CONNECT {"user":"ann"}` + "\r\nPING\r\n", `CONNECT {"user":"ann","pass":"${PASSWORD}"}` + "\r\nPING\r\n",
	}}
	routeAttempts = loginAttempts{"PONG", "Authorization Violation", []string{
		`CONNECT {"name":"n","cluster":"natstomp","user":"natstomp","pass":"insecure-example-token"}` + "\r\nPING\r\n",
	}}
	mqttAttempts = loginAttempts{"^\x20\x02.\x00", "^\x20\x02.\x05", []string{
		"\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01a", "\x10\x12\x00\x04MQTT\x04\x82\x00\x00\x00\x01b\x00\x03ann",
	}}
)

// stranger knows a user's name and the example cluster token, but no password. On the ports that bypass the policy, it
// also presents the certificate of an ordinary client.
type stranger struct {
	t            *testing.T
	clientCert   tls.Certificate
	isOpenByDoor map[string]bool
}

// try tries all ways into a socket of the given kind.
func (s stranger) try(kind, address string) {
	switch kind {
	case "tcp":
		s.logIn(kind, stompAttempts, func() net.Conn { return s.dial(address) })
	case "tls":
		s.logIn(kind, stompAttempts, func() net.Conn { return tls.Client(s.dial(address), s.tlsConfig()) })
	case "ws", "wss":
		for path, attempts := range map[string]loginAttempts{"/stomp": stompAttempts, "/sockjs/websocket": stompAttempts, "/nats": natsAttempts} {
			s.logIn(kind+path, attempts, func() net.Conn { return s.dialWebSocket(kind + "://" + address + path) })
		}
	case "natsWS":
		s.logIn(kind, natsAttempts, func() net.Conn { return s.dialWebSocket("ws://" + address) })
		s.logIn(kind+"/mqtt", mqttAttempts, func() net.Conn { return s.dialWebSocket("ws://"+address+"/mqtt", "mqtt") })
	case "mqtt":
		s.logIn(kind, mqttAttempts, func() net.Conn { return s.dial(address) })
	case "gateway":
		s.logIn(kind, natsAttempts, func() net.Conn { return s.dialNATS(address) })
	case "direct":
		s.logIn(kind, natsAttempts, func() net.Conn { return s.dialNATS(address, s.clientCert) })
	case "cluster":
		s.logIn(kind, routeAttempts, func() net.Conn { return s.dialNATS(address) })
	case "clusterTLS":
		s.logIn(kind, routeAttempts, func() net.Conn { return tls.Client(s.dial(address), s.tlsConfig(s.clientCert)) })
	case "admin":
		s.tryAdminListener("http://" + address)
	case "adminTLS":
		s.tryAdminListener("https://" + address)
	default:
		s.t.Errorf("the program listens on %s, which is not a known kind of socket", address)
	}
}

// logIn sends each request on a new connection. A response that neither accepts nor refuses it fails the test.
func (s stranger) logIn(door string, attempts loginAttempts, dial func() net.Conn) {
	outcome := regexp.MustCompile("(" + attempts.accepted + ")|" + attempts.refused + "|remote error: tls")
	for _, request := range attempts.requests {
		c := dial()
		if c == nil {
			s.isOpenByDoor[door] = false
			return
		}
		_, _ = io.WriteString(c, request) // Read reports why the server has closed the connection.
		response, buffer := "", make([]byte, 4096)
		for !outcome.MatchString(response) {
			n, err := c.Read(buffer)
			if response += string(buffer[:n]); err != nil {
				response += err.Error()
				break
			}
		}
		_ = c.Close()
		match := outcome.FindStringSubmatch(response)
		if match == nil {
			s.t.Fatalf("%s: unexpected response to %q: %q", door, request, response)
		}
		s.isOpenByDoor[door] = s.isOpenByDoor[door] || match[1] != ""
	}
}

// tryAdminListener sends the requests of a program on the same machine.
func (s stranger) tryAdminListener(url string) {
	for _, path := range []string{"/api/v1/config", "/api/v1/connections", "/metrics/per-object"} {
		request, _ := http.NewRequest(http.MethodGet, url+path, nil)
		response, err := s.httpClient(s.clientCert).Do(request)
		if err != nil && strings.HasPrefix(url, "https") { // The listener has refused the certificate.
			response, err = s.httpClient().Do(request)
		}
		if err != nil {
			s.t.Fatal(err)
		}
		_ = response.Body.Close()
		s.isOpenByDoor["admin"+path] = response.StatusCode != http.StatusUnauthorized
	}
}

// dial connects from a new address each time, so that earlier failures do not delay the login.
func (s stranger) dial(address string) net.Conn {
	c, err := newStrangerDialer().Dial("tcp", address)
	if err != nil {
		s.t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(poll.Timeout))
	return c
}

func newStrangerDialer() *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(fmt.Sprintf("127.1.%d.%d", rand.N(256), rand.N(256)))}}
}

// dialNATS reads the greeting, and starts TLS if the server asks for it.
func (s stranger) dialNATS(address string, certs ...tls.Certificate) net.Conn {
	c := s.dial(address)
	info, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		s.t.Fatal(err)
	}
	if strings.Contains(info, `"tls_required":true`) {
		return tls.Client(c, s.tlsConfig(certs...))
	}
	return c
}

// dialWebSocket returns nil if the listener does not serve the path.
func (s stranger) dialWebSocket(url string, subprotocols ...string) net.Conn {
	ws, response, err := websocket.Dial(s.t.Context(), url, &websocket.DialOptions{HTTPClient: s.httpClient(), Subprotocols: subprotocols})
	if response != nil && response.StatusCode == http.StatusNotFound {
		return nil
	}
	if err != nil {
		s.t.Fatal(err)
	}
	messageType := websocket.MessageBinary
	if strings.HasSuffix(url, "/stomp") || strings.Contains(url, "/sockjs") {
		messageType = websocket.MessageText
	}
	c := websocket.NetConn(s.t.Context(), ws, messageType)
	_ = c.SetDeadline(time.Now().Add(poll.Timeout))
	return c
}

func (s stranger) httpClient(certs ...tls.Certificate) *http.Client {
	return &http.Client{Timeout: poll.Timeout, Transport: &http.Transport{
		DialContext: newStrangerDialer().DialContext, TLSClientConfig: s.tlsConfig(certs...), DisableKeepAlives: true,
	}}
}

func (s stranger) tlsConfig(certs ...tls.Certificate) *tls.Config {
	config := rig.Authority().ClientConfig(certs...)
	config.ServerName = "127.0.0.1"
	return config
}
