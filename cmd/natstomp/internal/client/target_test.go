package client

import "testing"

func TestParseTarget(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"tcp://example.org", "tcp://example.org:61613"},
		{"tls://example.org", "tls://example.org:61614"},
		{"tcp://[::1]/", "tcp://[::1]:61613/"},
		{"ws://example.org", "ws://example.org:80/stomp"},
		{"wss://example.org/ws?a=b", "wss://example.org:443/ws?a=b"},
		{"ws://u:p@example.org:15674", "ws://example.org:15674/stomp"},
	} {
		got, err := parseTarget(tt.text)
		if err != nil || got.URL.String() != tt.want {
			t.Errorf("%s: got %v, %v; want %s", tt.text, got.URL, err, tt.want)
		}
	}
}
