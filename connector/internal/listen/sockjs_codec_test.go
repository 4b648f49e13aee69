package listen

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"
)

// FuzzPayloadDecoder compares payloadDecoder with encoding/json.
func FuzzPayloadDecoder(f *testing.F) {
	for _, seed := range []string{
		``, `[]`, ` [ "a" , "b" ] `, `"a"`, `["\u0000\n\"\\\/\b\f\r\t"]`, `["\ud83d\ude00é"]`, `["\ud83dx\ude00\ud83d\ud83d"]`, "[\"\xff\"]",
		`["a",]`, `[,"a"]`, `["a""b"]`, `["a"]x`, `["a`, `["\u12"]`, `["\u+123"]`, `["\x"]`, "[\"\n\"]", `[1]`, `[null]`, `[["a"]]`, `{}`, "[]\x00",
		"[\"\xf0\x9f\x98\"]", "\"\xe4\xb8\\n\"",
		`["a long run\nof 100% plain téxt","and another one"]`, "[\"a long run with\n a control character\"]",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, payload string) {
		var v any
		wantValid := json.Unmarshal([]byte(payload), &v) == nil
		messages, ok := v.([]any)
		if !ok {
			messages = []any{v}
		}
		want := ""
		for _, message := range messages {
			text, ok := message.(string)
			if strings.HasSuffix(want, "\ufffd") && strings.HasPrefix(text, "\ufffd") {
				// Skip inputs in which a UTF-16 surrogate pair may be split across two messages. payloadDecoder joins
				// the two halves and encoding/json does not, so their results would differ.
				return
			}
			wantValid, want = wantValid && ok, want+text
		}
		var got bytes.Buffer
		d := payloadDecoder{out: &got}
		if err := d.decode(iotest.OneByteReader(strings.NewReader(payload))); (err == nil) != wantValid {
			t.Fatalf("got %v, want valid %t", err, wantValid)
		}
		var gotAtOnce bytes.Buffer
		err := (&payloadDecoder{out: &gotAtOnce}).decode(strings.NewReader(payload))
		if (err == nil) != wantValid || wantValid && gotAtOnce.String() != got.String() {
			t.Fatalf("got %q, %v in one read, and %q byte by byte", &gotAtOnce, err, &got)
		}
		if err := d.decode(strings.NewReader(`"."`)); err != nil || wantValid && got.String() != want+"." {
			t.Errorf("got %q, %v, want %q", &got, err, want+".")
		}
	})
}

func TestDecodeJoinsSplitSurrogatePair(t *testing.T) {
	t.Parallel()
	var got bytes.Buffer
	d := payloadDecoder{out: &got}
	for _, payload := range []string{`["\ud83d"]`, `["\ude00"]`} {
		if err := d.decode(strings.NewReader(payload)); err != nil {
			t.Fatal(err)
		}
	}
	if got.String() != "😀" {
		t.Errorf("got %q", &got)
	}
}

// FuzzEncodeMessages checks that encodeMessages produces one JSON string per STOMP frame, from which a client can
// recover the body.
func FuzzEncodeMessages(f *testing.F) {
	for _, seed := range []string{"", "a\x00\n\n\r\"\\", "100% \u2028\uffff😀", "\xff\x00", strings.Repeat("\x00é", encodedChunkBytes/4)} {
		f.Add([]byte(seed))
	}
	// Runs of plain text are copied eight bytes at a time, so put each special character at each offset.
	for _, special := range []string{"\x00", "\x1f", `"`, `\`, "%", "é", "\u2028"} {
		for offset := range 8 {
			f.Add([]byte(strings.Repeat(" ", offset) + special + strings.Repeat("!", encodedChunkBytes)))
		}
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		const format = "MESSAGE\na:b\n%scontent-length:%d\n\n%s\x00\n"
		frame := fmt.Sprintf(format, "", len(body), body)
		want := frame
		if !utf8.Valid(body) {
			text := base64.StdEncoding.EncodeToString(body)
			want = fmt.Sprintf(format, "content-transfer-encoding:base64\n", len(text), text)
		}
		var encodedFrame []byte
		err := encodeMessages([]byte(frame+"\n"+frame), len(frame), func(chunk []byte, _ bool) error {
			if len(chunk) > encodedChunkBytes+16 || bytes.ContainsAny(chunk, "%\r\n\u2028\uffff") {
				t.Errorf("got a chunk of %d bytes, %.80q", len(chunk), chunk)
			}
			encodedFrame = append(encodedFrame, chunk...)
			return nil
		})
		var got []string
		if err != nil || encodedFrame[0] != 'a' || json.Unmarshal(encodedFrame[1:], &got) != nil || !slices.Equal(got, []string{want, "\n", want}) {
			t.Errorf("got %q, %v, want twice %q", encodedFrame, err, want)
		}
	})
}
