package frame_test

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestDecodeDoesNotAllocate(t *testing.T) {
	if tier.Race {
		t.Skip("the race detector allocates")
	}
	for _, test := range []struct {
		name  string
		input []byte
	}{
		{"small", encodedBenchmarkSend(16)},
		{"256", encodedBenchmarkSend(256)},
		{"4096", encodedBenchmarkSend(4096)},
		{"60000", encodedBenchmarkSend(60000)},
		{"without content-length", []byte("SEND\ndestination:/topic/a\n\nbody\x00")},
		{"escapes", []byte("SEND\nx\\cy:a\\nb\\\\c\\rd\n\nbody\x00")},
		{"CRLF", []byte("SEND\r\na:1\r\n\r\nbody\x00\r\n")},
		{"mixed sizes", append(encodedBenchmarkSend(10), append(encodedBenchmarkSend(9000), "\n\nACK\nid:1\n\n\x00"...)...)},
		{"64 headers, then few", []byte("SEND\n" + string(bytes.Repeat([]byte("a:1\n"), 64)) + "\n\x00ACK\nid:1\n\n\x00")},
	} {
		for _, readSize := range []int{100, 1000, 1 << 20} {
			d := frame.NewDecoder(&countingReader{r: &repeatReader{data: test.input}, maxReadSize: readSize}, benchLimits)
			d.SetVersion(frame.V12)
			var f frame.Frame
			decode := func() {
				if err := d.Decode(&f); err != nil {
					t.Fatal(err)
				}
			}
			for range 2000 { // Let the buffer grow to its final size.
				decode()
			}
			if got := testing.AllocsPerRun(1000, decode); got != 0 {
				t.Errorf("%s in reads of %d: got %v allocations per frame, want 0", test.name, readSize, got)
			}
		}
	}
}

func TestAppendDoesNotAllocate(t *testing.T) {
	if tier.Race {
		t.Skip("the race detector allocates")
	}
	f := frame.Frame{
		Command: frame.Message,
		Headers: headers("subscription", "sub:0", "message-id", "m-1", "destination", "/topic/a", "odd", "a\\b\nc\rd"),
		Body:    make([]byte, 256),
	}
	buf := make([]byte, 0, 4096)
	subscription, id := "subscription", []byte("sub:0")
	for _, v := range allVersions {
		got := testing.AllocsPerRun(1000, func() {
			buf = frame.Append(buf[:0], v, &f)
			buf = frame.AppendHeader(buf, v, subscription, id)
			buf = frame.AppendHeader(buf, v, "message-id", subscription)
			buf = frame.AppendBody(buf, f.Body)
			if !frame.Representable(v, subscription, id) {
				t.Error("got not representable, want representable")
			}
		})
		if got != 0 {
			t.Errorf("%v: got %v allocations, want 0", v, got)
		}
	}
}

func TestLookupDoesNotAllocate(t *testing.T) {
	if tier.Race {
		t.Skip("the race detector allocates")
	}
	f := frame.Frame{Headers: headers("a", "1", "receipt", strconv.Itoa(1234567))}
	got := testing.AllocsPerRun(1000, func() {
		if _, ok := f.Lookup("receipt"); !ok {
			t.Error("got no receipt, want one")
		}
	})
	if got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}
