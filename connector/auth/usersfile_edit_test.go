package auth_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/auth"
)

func TestUsersFileEdits(t *testing.T) {
	for before, want := range map[string]string{
		"":                                "ann:new:a,b\n",
		"# bob: gone\nanna:x":             "# bob: gone\nanna:x\nann:new:a,b\n",
		" ann :old\r\nbob:x\r\n\r\n#\r\n": "ann:new:a,b\r\n\r\n#\r\n",
		"ann:1\neve:x\nann:2\nbob\n":      "ann:new:a,b\neve:x\n",
	} {
		f := auth.NewUsersFile([]byte(before))
		f.Set(auth.Entry{Name: "ann", Hash: "new", Roles: []string{"a", "b"}})
		f.Remove("bob")
		f.Remove("# bob")
		if got := string(f.Bytes()); got != want {
			t.Errorf("%q: got %q, want %q", before, got, want)
		}
	}
}

// TestUsersFileAsTyped checks that spaces and line ends do not change the entries, and that an unusual name survives.
func TestUsersFileAsTyped(t *testing.T) {
	hash := bcryptHash(t, "x")[:56] + "a//b" // A hash can look like a comment.
	want := []auth.Entry{{Name: "ann", Hash: hash, Roles: []string{"staff", "C# team"}}, {Name: "o’neil", Hash: hash, Roles: []string{"a #1"}}}
	for _, text := range []string{
		want[0].String() + "\n" + want[1].String(),
		"  # users\r ann : " + hash + " : staff , C# team, \r\rliteral(o’neil):" + hash + ":literal(a #1) \r",
	} {
		if got, err := auth.NewUsersFile([]byte(text)).Entries("users"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %v and %v, want %v", text, got, err, want)
		}
	}
	_, err := auth.NewUsersFile([]byte(strings.Repeat("x\n", 1000))).Entries("users")
	if got := strings.Count(fmt.Sprint(err), "line "); got != 100 {
		t.Errorf("got %d errors, want 100", got)
	}
}

// TestNewEntryRejectsInvalidInput checks input that would change the meaning of a line, or with which no client could
// log in.
func TestNewEntryRejectsInvalidInput(t *testing.T) {
	for _, c := range []struct{ name, password, role, want string }{
		{"a:b", "secret", "r", "colon"},
		{"a\nb", "secret", "r", "control character"},
		{"#a", "secret", "r", "starts with '#'"},
		{" a", "secret", "r", "spaces"},
		{"a", "secret", "r:s", "colon"},
		{"a", "secret", "r\nb", "control character"},
		{"a", "secret", "", "a role is empty"},
		{"a", "", "r", "the password is empty"},
		{"a", "se\x00cret", "r", "control character"},
		{"a", strings.Repeat("x", 73), "r", "longer than 72 bytes"},
	} {
		if _, err := auth.NewEntry(c.name, c.password, []string{c.role}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v", c, err)
		}
	}
}
