package gateway_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestTransports(t *testing.T) {
	t.Parallel()
	s := start(t, func(cfg *connector.Config) {
		l := &cfg.Listeners
		l.NATS.CertFile, l.NATS.KeyFile = rig.Authority().ServerCertFiles(t)
		l.WS.Address, l.WS.MaxFrame = "127.0.0.1:0", 1_000
		l.WSS.Address, l.WSS.CertFile, l.WSS.KeyFile = "127.0.0.1:0", l.NATS.CertFile, l.NATS.KeyFile
	})
	secure := nats.Secure(rig.Authority().ClientConfig())
	for subject, nc := range map[string]*rig.NATSClient{
		"tls": s.Gateway(secure),
		"ws":  rig.ConnectNATS(t, "ws://"+s.ListenerAddr("ws")+"/nats"),
		"wss": rig.ConnectNATS(t, "wss://"+s.ListenerAddr("wss")+"/nats", secure),
	} {
		sub := nc.Sub(subject, "")
		for _, body := range []string{"", "\xff\r\n", strings.Repeat("x", int(nc.MaxPayload()))} {
			nc.Pub(subject, "", body)
			nc.Expect(sub, body)
		}
	}
	plain := dialRaw(t, s.ListenerAddr("nats"))
	plain.send(quietConnect)
	plain.expect("-ERR 'Secure Connection - TLS Required'", "EOF")

	withoutGateway := rig.Start(t, func(cfg *connector.Config) { cfg.Listeners.WS.Address = "127.0.0.1:0" })
	expectText(t, rig.HTTPGet(t, "http://"+withoutGateway.ListenerAddr("ws")+"/nats"), "not found")
}

func TestBadInput(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	for input, want := range map[string]string{
		"PUB a 1000000\r\n":                      "the first operation must be CONNECT",
		"GET /":                                  "this port speaks NATS",
		"CONNECT\naccept-version:1.2\n\n\x00":    "this port speaks NATS",
		`CONNECT {"user":"a\u0000"}` + "\r\n":    "NUL byte",
		"CONNECT " + strings.Repeat("[", 40_000): "limits.frame_before_connect",
		`CONNECT {"pass":"` + strings.Repeat("x", 20_000) + "\"}\r\n": "limits.passcode",
		quietConnect + `CONNECT{"pass":"secret"}` + "\r\n":            `operation "CONNECT" is`,
		quietConnect + "SUB a\r\n":                                    "invalid arguments",
		quietConnect + "SUB a 1\x001\r\n":                             "invalid arguments",
		quietConnect + "PUB a -1\r\n":                                 "size",
		quietConnect + "HPUB a 5 4\r\n":                               "size",
		quietConnect + "PUB a 1\r\nabc\r\n":                           "does not end after the 1 bytes",
		quietConnect + "PUB a 5000000\r\n":                            "Maximum Payload Violation: limits.body",
		quietConnect + "PUB " + strings.Repeat("a", 5_000):            "Maximum Control Line Exceeded",
	} {
		c := dialRaw(t, s.ListenerAddr("nats"))
		c.send(input)
		expectText(t, c.readLine(), want)
		c.expect("EOF")
		check(t, c.Close())
	}
}

func TestSlowAndSilentClients(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := start(t, nil)
		trickle := func(c *rawClient, text string) {
			for _, char := range text {
				c.send(string(char))
				time.Sleep(time.Second)
			}
		}
		c := dialRaw(t, s.ListenerAddr("nats"))
		trickle(c, "CONNECT {")
		expectText(t, c.readLine(), "Authentication Timeout")

		healthy := s.Gateway(nats.NoReconnect(), nats.PingInterval(time.Hour))
		c = dialRaw(t, s.ListenerAddr("nats"))
		c.send(quietConnect)
		trickle(c, "SUB a 1\r\nPUB a 2\r\n\r\n\r\n")
		c.expect("MSG a 1 2", "", "")
		c.send("PUB a 100\r\nincomplete")
		time.Sleep(6*time.Minute - time.Second)
		expectEqual(t, "connections", len(s.Connections()), 2)
		c.expect("PING", "PING", "PING", "EOF")
		healthy.ExpectNoError()
	})
}

func TestHooksSeeOnlyTheClientsOperations(t *testing.T) {
	t.Parallel()
	frames := make(chan string, 100)
	nc := start(t, func(cfg *connector.Config) {
		cfg.Hooks.Frame = func(_ context.Context, s *connector.Session, f connector.Frame) error {
			frames <- s.Version() + " " + f.Command + " " + f.Headers["destination"]
			return nil
		}
	}).Gateway()
	sub := nc.Sub(orders, "")
	nc.Pub(orders, "", "job", "tenant", "checked", "tenant", "unchecked")
	m := nc.Expect(sub, "job")
	expectEqual(t, "header", m.Header.Values("tenant"), []string{"checked"})
	expectText(t, nc.TryPub("a", "unchecked.topic", ""), "must match a subscription")
	check(t, m.Ack())
	check(t, sub.Unsubscribe())
	nc.ExpectNoError()
	expectEqual(t, "frames", len(frames), 4)
	expectEqual(t, "frames", []string{<-frames, <-frames, <-frames, <-frames},
		[]string{"nats SUBSCRIBE /queue/orders", "nats SEND /queue/orders", "nats ACK ", "nats UNSUBSCRIBE "})
}
