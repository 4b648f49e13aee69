package frame_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
)

// negotiateCases lists accept-version values and the expected result. noVersion means that negotiation fails.
var negotiateCases = []struct {
	value string
	want  frame.Version
}{
	{"", frame.V10},
	{"  ", frame.V10},
	{",", frame.V10},
	{"1.0", frame.V10},
	{"1.1", frame.V11},
	{"1.2", frame.V12},
	{"1.0,1.1,1.2", frame.V12},
	{"1.2,1.1,1.0", frame.V12},
	{"1.1,1.0", frame.V11},
	{"1.0,1.2", frame.V12},
	{" 1.0 , 1.1\t", frame.V11},
	{"1.0,,1.1,", frame.V11},
	{"1.3,2.0,1.1,x", frame.V11},
	{"1.1,1.1", frame.V11},
	{"1.3", noVersion},
	{"2.0,0.9", noVersion},
	{",2.0,", noVersion},
	{"1.00", noVersion},
	{"1", noVersion},
	{"1.2.1", noVersion},
	{"1.0 1.1", noVersion},
	{"1.0;1.1", noVersion},
	{"v1.2", noVersion},
	{"1.2\r", noVersion},
}

func TestNegotiate(t *testing.T) {
	for _, test := range negotiateCases {
		got, ok := frame.Negotiate(test.value)
		if got != test.want || ok != (test.want != noVersion) {
			t.Errorf("%q: got %v, %t, want %v", test.value, got, ok, test.want)
		}
	}
}

func TestVersionString(t *testing.T) {
	for v, want := range map[frame.Version]string{noVersion: "none", frame.V10: "1.0", frame.V11: "1.1", frame.V12: "1.2", 99: "none"} {
		if got := v.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
