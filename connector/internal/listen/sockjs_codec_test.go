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

// FuzzUnquote has encoding/json for its judge.
func FuzzUnquote(f *testing.F) {
	for _, seed := range []string{
		``, `[]`, ` [ "a" , "b" ] `, `"a"`, `["\u0000\n\"\\\/\b\f\r\t"]`, `["\ud83d\ude00é"]`, `["\ud83dx\ude00\ud83d\ud83d"]`, "[\"\xff\"]",
		`["a",]`, `[,"a"]`, `["a""b"]`, `["a"]x`, `["a`, `["\u12"]`, `["\u+123"]`, `["\x"]`, "[\"\n\"]", `[1]`, `[null]`, `[["a"]]`, `{}`, "[]\x00",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, payload string) {
		var v any
		valid := json.Unmarshal([]byte(payload), &v) == nil
		list, ok := v.([]any)
		if !ok {
			list = []any{v}
		}
		want := ""
		for _, message := range list {
			text, ok := message.(string)
			if strings.HasSuffix(want, "\ufffd") && strings.HasPrefix(text, "\ufffd") {
				return // The judge does not join halves of two messages.
			}
			valid, want = valid && ok, want+text
		}
		var got bytes.Buffer
		u := unquoter{to: &got}
		if err := u.unquote(iotest.OneByteReader(strings.NewReader(payload))); (err == nil) != valid {
			t.Fatalf("got %v, want valid %t", err, valid)
		}
		if err := u.unquote(strings.NewReader(`"."`)); err != nil || valid && got.String() != want+"." {
			t.Errorf("got %q, %v, want %q", &got, err, want+".")
		}
	})
}

func TestUnquoteJoinsHalvesOfTwoPayloads(t *testing.T) {
	var got bytes.Buffer
	u := unquoter{to: &got}
	for _, payload := range []string{`["\ud83d"]`, `["\ude00"]`} {
		if err := u.unquote(strings.NewReader(payload)); err != nil {
			t.Fatal(err)
		}
	}
	if got.String() != "😀" {
		t.Errorf("got %q", &got)
	}
}

// FuzzQuote: each frame is a message from which a client has the body as it was.
func FuzzQuote(f *testing.F) {
	for _, seed := range []string{"", "a\x00\n\n\r\"\\", "100% \u2028\uffff😀", "\xff\x00", strings.Repeat("\x00é", pieceSize/4)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		const form = "MESSAGE\na:b\n%scontent-length:%d\n\n%s\x00\n"
		frame := fmt.Sprintf(form, "", len(body), body)
		want := frame
		if !utf8.Valid(body) {
			text := base64.StdEncoding.EncodeToString(body)
			want = fmt.Sprintf(form, "content-transfer-encoding:base64\n", len(text), text)
		}
		var all []byte
		err := quote([]byte(frame+"\n"+frame), func(piece []byte, _ bool) error {
			if len(piece) > pieceSize+16 || bytes.ContainsAny(piece, "%\r\n\u2028\uffff") {
				t.Errorf("got a piece of %d octets, %.80q", len(piece), piece)
			}
			all = append(all, piece...)
			return nil
		})
		var got []string
		if err != nil || all[0] != 'a' || json.Unmarshal(all[1:], &got) != nil || !slices.Equal(got, []string{want, "\n", want}) {
			t.Errorf("got %q, %v, want twice %q", all, err, want)
		}
	})
}
