package settings

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestFileErrors(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, fileContent string
		want              []string
	}{
		{"empty", " ", nil},
		{"comments", "# nothing\n", nil},
		{"one document", "---\nlimits: {id: 5}\n...\n", nil},
		{"empty section", "limits:\n  # id: 5\nlog:\n", nil},
		{"byte order mark", "\ufefflimits: {id: 5}\n", nil},
		{"alias", "limits: {id: &n 5, headers: *n}\nlisteners: {tcp: &l {address: off}, admin: *l}\n", nil},
		{"strings that look like other types", "nats: {domain: 12, replicas: 3}\nauth: {jwt: {issuer: yes, audience: 2001-01-01}}\n", nil},
		{"digit separators", "limits: {connections: 10_000}\n", nil},
		{"zero without unit", "limits: {heartbeat: 0}\nstore: {max_bytes: 0}\n", nil},
		{"off", "nats: {embedded: {listen: off}}\nlisteners: {admin: {address: off}}\n", nil},

		{"list at the top", "- a\n", []string{"file:1: must be a mapping, not a list"}},
		{"text at the top", "natstomp\n", []string{"file:1: must be a mapping, not a single value"}},
		{"second document", "log: {level: info}\n---\nlog: {level: warn}\n", []string{"file:2: the file has more than one YAML document (remove the --- separator)"}},
		{"empty second document", "log: {level: info}\n---\n", []string{"file:2: the file has more than one YAML document (remove the --- separator)"}},
		{"unknown at the top", "limit: {}\n", []string{"file:1: limit: unknown setting (did you mean limits?)"}},
		{"unknown key without suggestion", "zebra: 1\n", []string{"file:1: zebra: unknown setting"}},
		{"swapped letters", "limits: {bdoy: 1MiB}\n", []string{"file:1: limits.bdoy: unknown setting (did you mean body?)"}},
		{"capitals", "Limits: {}\n", []string{"file:1: Limits: unknown setting (did you mean limits?)"}},
		{"in the wrong section", "nats:\n  store_dir: x\n", []string{"file:2: nats.store_dir: unknown setting (did you mean nats.embedded.store_dir?)"}},
		{"merge key", "limits: {<<: {id: 5}}\n", []string{"file:1: limits.<<: is not supported (list the settings instead of using a YAML merge key)"}},
		{"list as key", "limits: {[id]: 5}\n", []string{"file:1: limits: has a key that is a list (keys must be plain strings)"}},
		{"key twice", "log:\n  level: info\n  format: text\n  level: warn\n", []string{"file:4: log.level: is already set on line 2"}},
		{"section twice", "log: {}\nrpc: {}\nlog: {}\n", []string{"file:3: log: is already set on line 1"}},
		{"value for section", "limits: 5\n", []string{"file:1: limits: must be a mapping, not a single value"}},
		{"list for section", "limits: [5]\n", []string{"file:1: limits: must be a mapping, not a list"}},
		{"list for value", "limits: {id: [5]}\n", []string{"file:1: limits.id: must be a single value, not a list"}},
		{"keys for value", "log: {level: {a: b}}\n", []string{"file:1: log.level: must be a single value, not a mapping"}},
		{"value for list", "queues: {declare: a}\n", []string{"file:1: queues.declare: must be a list, not a single value (use [] for an empty list)"}},
		{"null for list", "queues: {declare: }\n", []string{"file:1: queues.declare: must be a list, not null (use [] for an empty list)"}},
		{"list in list", "queues: {declare: [a, [b]]}\n", []string{"file:1: queues.declare[1]: must be a single value, not a list"}},
		{"null in list", "queues: {declare: [a, ~]}\n", []string{"file:1: queues.declare[1]: has no value (use \"\" for an empty string)"}},
		{"null for string", "log: {level: }\n", []string{"file:1: log.level: has no value (use \"\" for an empty string)"}},
		{"null for number", "limits: {id: null}\n", []string{"file:1: limits.id: has no value (add a value or remove the setting)"}},
		{"text for number", "limits: {id: many}\n", []string{`file:1: limits.id: "many" is not an integer`}},
		{"quoted number", "limits: {id: '5'}\n", []string{`file:1: limits.id: "5" is a string, but must be of type integer (remove the quotes)`}},
		{"fraction", "limits: {id: 5.5}\n", []string{`file:1: limits.id: "5.5" is not an integer`}},
		{"percentage", "limits: {user_share: 90%}\n", []string{`file:1: limits.user_share: "90%" is not a decimal number (example: 0.5)`}},
		{"octal number", "limits: {id: 010}\n", []string{`file:1: limits.id: "010" is not an integer`}},
		{"hexadecimal number", "limits: {id: 0x10}\n", []string{`file:1: limits.id: "0x10" is not an integer`}},
		{"huge number", "limits: {id: 99999999999999999999}\n", []string{`file:1: limits.id: "99999999999999999999" is too large`}},
		{"yes for bool", "allow_insecure: yes\n", []string{`file:1: allow_insecure: "yes" must be true or false`}},
		{"quoted bool", "allow_insecure: \"true\"\n", []string{`file:1: allow_insecure: "true" is a string, but must be of type bool (remove the quotes)`}},
		{"number for bool", "allow_insecure: 1\n", []string{`file:1: allow_insecure: "1" must be true or false`}},
		{"duration without unit", "limits: {write_stall: 10}\n", []string{`file:1: limits.write_stall: "10" needs a unit (examples: 500ms, 10s, 1h30m, 14d)`}},
		{"duration in weeks", "store: {max_age: 1w}\n", []string{`file:1: store.max_age: "1w" is not a valid duration (examples: 500ms, 10s, 1h30m, 14d)`}},
		{"size without unit", "limits: {body: 1024}\n", []string{`file:1: limits.body: "1024" needs a unit (add B, KiB, MiB or GiB)`}},
		{"custom tag", "log: {level: !mine info}\n", []string{"file:1: log.level: has the tag !mine, which is not supported (remove the tag)"}},
		{"binary", "log: {level: !!binary aW5mbw==}\n", []string{"file:1: log.level: has the tag !!binary, which is not supported (remove the tag)"}},
		{"cyclic alias in list", "queues: {declare: &a [*a]}\n", []string{"file:1: queues.declare[0]: must be a single value, not a list"}},
		{"cyclic alias in section", "limits: &a {id: *a}\n", []string{"file:1: limits.id: must be a single value, not a mapping"}},

		{"syntax error in the first line", "log: level: info\n", []string{"file:1: invalid YAML: mapping values are not allowed in this context"}},
		{"syntax error in a later line", "log:\n  level: info\n a: b\n", []string{"file:3: invalid YAML: did not find expected key"}},
		{"bracket", "log: {}\nlimits: [1\nrpc: {}\n", []string{"file:3: invalid YAML: did not find expected ',' or ']' (the bracket on line 2 is still open)"}},
		{"quote", "log: {}\nrpc: {}\nnats: {url: 'x}\n", []string{"file:3: invalid YAML: found unexpected end of stream"}},
		{"tab", "log:\n\tlevel: info\n", []string{"file:2: invalid YAML: the line is indented with a tab (use spaces)"}},
		{"tab after a value", "log:\r\n  level: info\r\n\tformat: text\r\n", []string{"file:3: invalid YAML: the line is indented with a tab (use spaces)"}},
		{"missing colon", "log: {}\nlimits\n\nrpc: {}\n", []string{"file:2: invalid YAML: could not find expected ':'"}},
		{"early quote", "nats: {url: 'x}\nlog: {}\nrpc: {}\n", []string{"file:1: invalid YAML: found unexpected end of stream"}},
		{"syntax error in a long file", "log:\n  level: info\n a: b\n" + strings.Repeat("rpc: {}\n", 10_000), []string{"file:3: invalid YAML: did not find expected key"}},
		{"C1 control character", "log: {}\nlimits: \u009b\n", []string{"file:2: invalid control character U+009B"}},
		{"flat key", "limits.body: 1MiB\n", []string{"file:1: limits.body: has a dot in its key (write limits: on a line of its own, and indent body below it)"}},
		{"unknown alias", "log: {}\nlimits: *other\n", []string{"file:2: invalid YAML: unknown anchor 'other' referenced"}},
		{"control character", "log: {}\nlimits: \x01\n", []string{"file:2: invalid control character U+0001"}},
		{"invalid UTF-8", "log: {}\n\nlimits: \xff\n", []string{"file:3: invalid UTF-8"}},
		{"UTF-16", "\xff\xfe\n\x00\xf6\x00:\x00", []string{"file:2: ö: unknown setting"}},
		{"UTF-16 without a mark", "l\x00", []string{"file: cannot be read: the file is not text, or is UTF-16 without a byte order mark; save it as UTF-8"}},
		{"too large", strings.Repeat("\n", maxFileSize+1), []string{"file: cannot be read: the file is larger than the limit of 4 MiB"}},
		{"syntax error in the second document", "log: {}\n---\na: [\n", []string{"file:3: invalid YAML: did not find expected node content"}},
	} {
		if got := loadErrors(t, configInputs{file: test.fileContent}); !slices.Equal(got, test.want) {
			t.Errorf("%s: got\n%s\nwant\n%s", test.name, strings.Join(got, "\n"), strings.Join(test.want, "\n"))
		}
	}
}

func TestAliasesCountAsCopies(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"destinations: {exchanges: [&e {bindings: [&b {to: [&t a" + strings.Repeat(", *t", 999) + "]}" +
			strings.Repeat(", *b", 999) + "]}" + strings.Repeat(", *e", 999) + "]}",
		"queues: {declare: [&a " + strings.Repeat("a", 100_000) + strings.Repeat(", *a", 999) + "]}",
	} {
		if got := loadErrors(t, configInputs{file: text}); len(got) != 1 || !strings.Contains(got[0], "if each alias counts as a copy") {
			t.Errorf("%.50s: got %d errors: %.200s", text, len(got), strings.Join(got, "\n"))
		}
	}
}

func TestRouterListLimits(t *testing.T) {
	t.Parallel()
	for list, entry := range map[string]string{"hosts": "h%d", "bindings": "{destination: /topic/t%d, subject: s%[1]d}"} {
		limit := map[string]int{"hosts": 10_000, "bindings": 5_000}[list]
		text := []byte("destinations:\n  " + list + ":\n")
		for i := range limit + 1 {
			text = fmt.Appendf(text, "  - "+entry+"\n", i)
		}
		got := loadErrors(t, configInputs{file: string(text)})
		if len(got) != 1 || !strings.Contains(got[0], fmt.Sprintf("%s: has %d entries, but the limit is %d", list, limit+1, limit)) {
			t.Errorf("%s beyond the limit: got %.200q", list, got)
		}
	}
}

func TestTooManySimilarPatterns(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	for i := range 7000 {
		fmt.Fprintf(&text, "{queue: '*.%d'}, ", i)
	}
	got := loadErrors(t, configInputs{file: "queues: {settings: [" + text.String() + "]}"})
	if len(got) != 1 || !strings.Contains(got[0], `"*.6325" is one of too many patterns`) {
		t.Errorf("got %.200q", got)
	}
}

func TestFileErrorsHideSecrets(t *testing.T) {
	t.Parallel()
	got := strings.Join(loadErrors(t, configInputs{file: `
nats:
  password: [canary-1]
  token: {canary-2: x}
  passwrd: canary-3
  token: canary-4
  embedded: {users: [canary-5, [canary-6], "a:canary-7", "a:canary-8"]}
auth: {jwt: {hmac_secret: canary-9}}
`}), "\n")
	if strings.Contains(strings.ReplaceAll(got, "canary-2", ""), "canary") {
		t.Errorf("shows a secret:\n%s", got)
	}
	if n := strings.Count(got, "\n") + 1; n < 7 {
		t.Errorf("got %d errors, want at least 7:\n%s", n, got)
	}
}

func FuzzFile(f *testing.F) {
	f.Add("limits: {id: &n 5, headers: *n}\n")
	f.Add("queues: {settings: [{queue: a, max_age: 1h}], declare: &a [*a]}\n")
	f.Add("? [a]\n: {<<: *x}\n---\n- ~\n")
	keys := configKeys()
	f.Fuzz(func(t *testing.T, text string) {
		name := writeTempFile(t, text)
		parsedFile := readFile(name, keys)
		if strings.Contains(text, "\x00") {
			return // Such a file is not text, so the error has no line.
		}
		for _, fileErr := range parsedFile.errs {
			if fileErr.source.line < 1 || fileErr.source.line > strings.Count(text, "\n")+strings.Count(text, "\r")+2 && !strings.ContainsAny(text, "\u0085\u2028\u2029") {
				t.Errorf("%q: error in line %d: %v", text, fileErr.source.line, fileErr)
			}
		}
	})
}
