package connector_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

type requestHandler = func(context.Context, connector.Message) (connector.Message, error)

func (srv *node) respond(destination string, handle requestHandler) *connector.Subscription {
	srv.t.Helper()
	sub, err := srv.Respond(srv.t.Context(), destination, handle)
	if err != nil {
		srv.t.Fatal(err)
	}
	return sub
}

// startNodePair starts two nodes that share a NATS server, and waits until they know each other.
func startNodePair(t *testing.T, configure func(*connector.Config)) (first, second *node, nc *nats.Conn) {
	t.Helper()
	first, nc = startWithNativeClient(t, configure)
	second = startNode(t, func(cfg *connector.Config) {
		cfg.NATS.URL = nc.ConnectedUrl()
		if configure != nil {
			configure(cfg)
		}
	})
	for _, srv := range []*node{first, second} {
		poll.True(t, "the nodes know each other", func() bool {
			users, _ := srv.Presence(t.Context())
			return len(users) == 2
		})
	}
	return first, second, nc
}

func TestRespondToAllKindsOfRequesters(t *testing.T) {
	t.Parallel()
	first, second, nc := startNodePair(t, func(cfg *connector.Config) { cfg.Limits.Body = 1024 })
	sub := second.respond("/command/do", func(_ context.Context, m connector.Message) (connector.Message, error) {
		switch string(m.Body) {
		case "refuse":
			return m, fmt.Errorf("secret: %w", connector.Refuse("sold\r\nout"))
		case "fail":
			return m, errors.New("secret")
		case "panic":
			panic("secret")
		case "large":
			m.Body = make([]byte, 1025)
		case "header":
			m.Headers["receipt"] = "secret"
		}
		return m, nil
	})
	c := first.dial()
	c.Subscribe("r", "/reply/r")
	internal := connector.ResponderError{Code: "500", Text: "internal error"}
	for body, want := range map[string]connector.ResponderError{
		"refuse": {Code: "400", Text: "sold??out"}, "fail": internal, "panic": internal, "large": internal, "header": internal, "ok": {},
	} {
		wantBody, wantHeader := "", ""
		if want.Code == "" {
			wantBody, wantHeader = body, "a:b"
		}
		got := &connector.ResponderError{}
		reply, err := first.Request(t.Context(), "/command/do", map[string]string{"k": "a:b"}, []byte(body))
		if err != nil && !errors.As(err, &got) || *got != want || string(reply.Body) != wantBody || reply.Headers["k"] != wantHeader {
			t.Errorf("%s: Request returned %+v, %v", body, reply, err)
		}
		c.Publish("/command/do", body, "reply-to", "/reply/r", "correlation-id", body)
		f := c.ExpectMessage(wantBody)
		if f.Get("x-error-code") != want.Code || f.Get("x-error-text") != want.Text || f.Get("correlation-id") != body {
			t.Errorf("%s: the STOMP client got %v", body, f)
		}
		m, err := nc.Request("stomp.command.do", []byte(body), poll.Timeout)
		if err != nil || string(m.Data) != wantBody || m.Header.Get("Nats-Service-Error") != want.Text {
			t.Errorf("%s: the NATS client got %+v, %v", body, m, err)
		}
	}
	if err := sub.Close(); err != nil {
		t.Error(err)
	}
	if _, err := second.Request(t.Context(), "/command/do", nil, nil); !errors.Is(err, connector.ErrNoResponder) {
		t.Errorf("after Close: got %v", err)
	}
}

func TestRequestToClients(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		first, second, nc := startNodePair(t, func(cfg *connector.Config) { cfg.RPC.StompResponders = true })
		startEchoService(t, nc, "stomp.query.native", "q")
		if reply, err := second.Request(t.Context(), "/query/native", nil, []byte("a\x00b")); err != nil || string(reply.Body) != "a\x00b" {
			t.Errorf("got %+v, %v", reply, err)
		}
		c := first.dial()
		c.Subscribe("1", "/query/stomp")
		result := make(chan error, 1)
		request := func(ctx context.Context, headers map[string]string) {
			reply, err := second.Request(ctx, "/query/stomp", headers, []byte("ping"))
			if err == nil && string(reply.Body) != "pong" {
				err = fmt.Errorf("wrong reply %+v", reply)
			}
			result <- err
		}
		expectResult := func(want error) {
			t.Helper()
			if err := <-result; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		go request(t.Context(), nil)
		c.Publish(c.ExpectMessage("ping").Get("reply-to"), "pong")
		expectResult(nil)

		request(t.Context(), map[string]string{"timeout": "1"})
		c.ExpectMessage("ping")
		expectResult(connector.ErrRequestTimeout)

		ctx, cancel := context.WithDeadline(t.Context(), time.Now())
		defer cancel()
		request(ctx, nil)
		expectResult(connector.ErrRequestTimeout)

		ctx, cancel = context.WithCancel(t.Context())
		go request(ctx, nil)
		c.ExpectMessage("ping")
		cancel()
		expectResult(context.Canceled)

		go request(t.Context(), nil)
		c.ExpectMessage("ping")
		second.Stop()
		expectResult(connector.ErrStopped)
	})
}

func TestRequestAndRespondRejectInvalidArguments(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	var clientErr *connector.ClientError
	for _, destination := range []string{"", "/queue/a", "/query/*", "/query/a,/query/b"} {
		if _, err := s.Request(t.Context(), destination, nil, nil); !errors.As(err, &clientErr) {
			t.Errorf("Request to %q: got %v", destination, err)
		}
		if _, err := s.Respond(t.Context(), destination, nil); !errors.As(err, &clientErr) {
			t.Errorf("Respond to %q: got %v", destination, err)
		}
	}
	for _, name := range []string{"reply-to", "timeout", "receipt"} {
		_, err := s.Request(t.Context(), "/query/a", map[string]string{name: "x"}, nil)
		if err == nil || !strings.Contains(err.Error(), "header "+name) {
			t.Errorf("header %s: got %v", name, err)
		}
	}
}

// TestBusyResponder checks that a responder rejects requests beyond its limit, and that Shutdown rejects the waiting
// request but lets the running one finish.
func TestBusyResponder(t *testing.T) {
	t.Parallel()
	first, nc := startWithNativeClient(t, nil)
	second := startNode(t, func(cfg *connector.Config) { cfg.NATS.URL, cfg.Limits.RPCPending = nc.ConnectedUrl(), 1 })
	started, release := make(inbox, 1), make(chan struct{})
	sub := second.respond("/query/slow", func(ctx context.Context, m connector.Message) (connector.Message, error) {
		started <- m
		select {
		case <-release:
		case <-ctx.Done():
		}
		return m, ctx.Err()
	})
	c := first.dial()
	c.Subscribe("r", "/reply/r")
	send := func(id string) { c.Publish("/query/slow", "", "reply-to", "/reply/r", "correlation-id", id) }
	expect := func(id, errorText string) {
		t.Helper()
		if f := c.ExpectMessage(""); f.Get("correlation-id") != id || f.Get("x-error-text") != errorText {
			t.Errorf("got %v, want the reply to %s with the error %q", f, id, errorText)
		}
	}
	send("running")
	started.next(t)
	send("waiting")
	send("excess")
	expect("excess", "responder overloaded")
	stopped := make(chan error, 1)
	go func() { stopped <- second.Shutdown(t.Context()) }()
	expect("waiting", "responder disconnected")
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := second.Shutdown(canceledCtx); !errors.Is(err, context.Canceled) {
		t.Errorf("a second Shutdown during the first: got %v", err)
	}
	close(release)
	expect("running", "")
	if err := <-stopped; err != nil || !errors.Is(sub.Err(), connector.ErrStopped) {
		t.Errorf("Shutdown returned %v, and Err returned %v", err, sub.Err())
	}
}
