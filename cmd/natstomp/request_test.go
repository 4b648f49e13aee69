package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/message"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

func TestRequest(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, destination, wantReplyToPrefix string
		args                                 []string
		replyHeaders                         []frame.Header
		wantCode                             int
		wantStdout, wantStderr               string
	}{
		{"query", "/query/stock", "/reply/", nil, nil, 0, "12\n", ""},
		{"alias", "commands/go", "/reply/", nil, []frame.Header{client.Header("x-executed", "true")}, 0, "12\n", ""},
		{"queue", "/queue/work", "/temp-queue/", nil, nil, 0, "12\n", ""},
		{"no responder", "/query/stock", "/reply/", nil, []frame.Header{client.Header("x-error", "no responder")}, 1, "", "requesting /query/stock: no reply: no responder\n"},
		{"service", "/query/stock", "/reply/", nil, []frame.Header{
			client.Header("x-error", "service"), client.Header("x-error-code", "404"), client.Header("x-error-text", "no tea"),
		}, 1, "", "no reply: service 404: no tea\n"},
		{"json", "/query/stock", "/reply/", []string{"--output", "json"}, []frame.Header{client.Header("x", "1")}, 0, `"x":"1"},"body":"12"}` + "\n", ""},
		{"user headers", "/query/stock", "/reply/", []string{"-H", "correlation-id:mine", "--timeout", "22500ms"}, nil, 0, "12\n", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			url, frames := startFakeBroker(t, func(f *frame.Frame) []frame.Frame {
				if f.Command == frame.Send {
					return buildReplyFrames(f, "12", tt.replyHeaders...)
				}
				return nil
			})
			stdout := runAndCheck(t, tt.wantCode, tt.wantStderr, append([]string{"request", "--url", url, tt.destination, "tea"}, tt.args...)...)
			if !strings.HasSuffix(stdout, tt.wantStdout) || tt.wantStdout == "" && stdout != "" {
				t.Errorf("got %q, want %q", stdout, tt.wantStdout)
			}
			var got []string
			var sendFrame frame.Frame
			for len(frames) > 0 {
				f := <-frames
				got = append(got, f.Command.String()+" "+f.Get("destination"))
				if f.Command == frame.Send {
					sendFrame = f
				}
			}
			replyTo := sendFrame.Get("reply-to")
			want := []string{"CONNECT ", "SUBSCRIBE " + replyTo, "SEND " + tt.destination}
			if fmt.Sprint(got) != fmt.Sprint(want) || !strings.HasPrefix(replyTo, tt.wantReplyToPrefix) || len(replyTo) < len(tt.wantReplyToPrefix)+20 || string(sendFrame.Body) != "tea" {
				t.Errorf("got %q to %q, want %q", got, replyTo, want)
			}
			if tt.name == "user headers" && (sendFrame.Get("correlation-id") != "mine" || sendFrame.Get("timeout") != "22500") {
				t.Errorf("got %v", sendFrame.Headers)
			}
		})
	}
}

// TestRequestWithRealServer runs the request command against a real server. A STOMP client responds to a request sent
// to a /command/ destination. The host application responds to a request sent to a queue.
func TestRequestWithRealServer(t *testing.T) {
	t.Parallel()
	s, urls := startTestServer(t)
	responder := rig.Connect(t, strings.TrimPrefix(urls.tcp, "tcp://"))
	responder.Subscribe("1", "/command/brew")
	responderDone := make(chan struct{})
	go func() {
		defer close(responderDone)
		f, err := responder.Read(poll.Timeout)
		if err == nil {
			err = responder.Send(stompclient.New("SEND", "destination", f.Get("reply-to")).WithBody(append([]byte("brewed "), f.Body...)))
		}
		if err != nil {
			t.Error(err)
		}
	}()
	got := runAndCheck(t, 0, "", "request", "--url", urls.ws, "/command/brew", "tea", "--output", "json")
	if !strings.Contains(got, `"x-executed":"true"`) || !strings.HasSuffix(got, `"body":"brewed tea"}`+"\n") {
		t.Errorf("got %s", got)
	}
	<-responderDone
	runAndCheck(t, 1, "no reply: no responder", "request", "--url", urls.tcp, "/query/nobody")

	subscription, err := s.Subscribe(t.Context(), "/queue/work", nil, func(ctx context.Context, m connector.Message) error {
		return s.Publish(ctx, m.Headers["reply-to"], nil, append([]byte("done: "), m.Body...))
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := runAndCheck(t, 0, "", "request", "--url", urls.tcp, "/queue/work", "sweep"); got != "done: sweep\n" {
		t.Errorf("got %q", got)
	}
	if err := subscription.Close(); err != nil {
		t.Error(err)
	}
}

func TestRequestTimesOut(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		url, _ := startFakeBroker(t, func(*frame.Frame) []frame.Frame { return nil })
		start := time.Now()
		runAndCheck(t, 1, "no response within --timeout (1ms)", "request", "--url", url, "/query/x", "--timeout", "1ms")
		expectElapsed(t, start, time.Millisecond+message.RequestGracePeriod) // The server's own error gets time to arrive.
	})
}
