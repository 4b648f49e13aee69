package authz_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/unicode/norm"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// The policies of these tests are made from few names, so that their rules often meet.
var (
	tableUsers    = []string{"bob", "jörg", "Doe, John"}
	tableRoles    = []string{"temps", "Büro Nord", `CN=hr,OU="eu"`}
	tableChannels = []string{"pay", "pay.eu", "lohn.büro", "inbox.bob"}
)

func pickFrom[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// randomTable returns the fields of each line of a valid policy.
func randomTable(r *rand.Rand, effects ...string) (rows [][]string) {
	for range 1 + r.IntN(8) {
		rows = append(rows, []string{
			"p", pickFrom(r, "*", pickFrom(r, tableUsers...), "role:"+pickFrom(r, tableRoles...)), pickFrom(r, "queues", "events", "*"),
			pickFrom(r, ">", "pay.>", "inbox.{sub}", pickFrom(r, tableChannels...)), pickFrom(r, "read", "write", "*"), pickFrom(r, effects...),
		})
	}
	for range r.IntN(4) {
		rows = slices.Insert(rows, r.IntN(len(rows)), []string{"g", pickFrom(r, tableUsers...), "role:" + pickFrom(r, tableRoles...)})
	}
	return rows
}

func quoteCell(cell string) string { return `"` + strings.ReplaceAll(cell, `"`, `""`) + `"` }

func formatPlainly(rows [][]string) string {
	var b strings.Builder
	for _, row := range rows {
		cells := slices.Clone(row)
		for i, cell := range cells {
			if strings.ContainsAny(cell, `,"`) {
				cells[i] = quoteCell(cell)
			}
		}
		b.WriteString(strings.Join(cells, ", ") + "\n")
	}
	return b.String()
}

// formatRandomly returns a file with the meaning of rows, as some editor or spreadsheet could have saved it.
func formatRandomly(t *testing.T, r *rand.Rand, rows [][]string, hasEffects bool) string {
	t.Helper()
	separator := pickFrom(r, ",", ";", "\t")
	lineEnd := pickFrom(r, "\n", "\r\n", "\r")
	columnCount := pickFrom(r, 0, 6, 8)
	var b strings.Builder
	writeRow := func(cells ...string) {
		for len(cells) < columnCount {
			cells = append(cells, "")
		}
		for i, cell := range cells {
			cell = pickFrom(r, "", "", " ") + cell + pickFrom(r, "", "", "  ")
			if strings.ContainsAny(cell, `"`+separator) || r.IntN(4) == 0 {
				cell = pickFrom(r, "", " ") + quoteCell(cell) + pickFrom(r, "", " ")
			}
			cells[i] = cell
		}
		b.WriteString(strings.Join(cells, separator) + lineEnd)
	}
	capitalize := func(word string) string {
		return pickFrom(r, word, strings.ToUpper(word), strings.ToUpper(word[:1])+word[1:])
	}
	writeRow(pickFrom(r, nil, strings.Fields("Type Subject Resource Channel Action Effect"), strings.Fields("ptype v0 v1 v2 v3 v4 v5"),
		strings.Fields("p sub res chan act eft"))...)
	for _, row := range rows {
		writeRow(pickFrom(r, nil, []string{"# Temps, until May; p, bob"})...)
		row = slices.Clone(row)
		for i, cell := range row {
			if role, isRole := strings.CutPrefix(cell, "role:"); isRole {
				row[i] = capitalize("role:") + role
			} else if i != 1 && i != 3 {
				row[i] = capitalize(cell)
			}
		}
		if !hasEffects {
			row = row[:min(len(row), 5)]
		}
		writeRow(row...)
	}
	text, err := pickFrom[encoding.Encoding](r, unicode.UTF8, unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
		unicode.UTF16(unicode.BigEndian, unicode.UseBOM)).NewEncoder().String(b.String())
	must(t, err)
	return text
}

// allowedRequests lists everything that the users may do, each with no role and with each one.
func allowedRequests(t *testing.T, a *authz.Authorizer) (requests []string) {
	t.Helper()
	for _, user := range tableUsers {
		for _, role := range append([]string{"none"}, tableRoles...) {
			s := newSession(t, a, user, role)
			for _, channel := range tableChannels {
				for _, action := range []authz.Action{authz.Read, authz.Write} {
					if s.Allowed(action, "queues", channel) {
						requests = append(requests, fmt.Sprintf("%s as %s: %v %s", user, role, action, channel))
					}
				}
			}
		}
	}
	return requests
}

// TestAcceptedForms checks that each way to save a policy gives the decisions of the plain file.
func TestAcceptedForms(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(10, 3))
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	path := filepath.Join(t.TempDir(), "policy.csv")
	for range tier.Pick(150, 5000) {
		effects := pickFrom(r, []string{"allow"}, []string{"allow", "allow", "deny"})
		rows := randomTable(r, effects...)
		mustLoad(t, a, formatPlainly(rows))
		want := allowedRequests(t, a)
		text := formatRandomly(t, r, rows, len(effects) > 1)
		writeFile(t, path, text)
		if err := authz.NewPolicyFile(a, path).Reload(); err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if got := allowedRequests(t, a); !slices.Equal(got, want) {
			t.Fatalf("%q: got %q, want %q", text, got, want)
		}
	}
}

// damage returns a field with one mistake that its author could overlook.
func damage(r *rand.Rand, field string) string {
	runes := []rune(field)
	insert := func(text string) string {
		i := r.IntN(len(runes) + 1)
		return string(runes[:i]) + text + string(runes[i:])
	}
	name := strings.TrimPrefix(field, "role:")
	prefix := strings.TrimSuffix(field, name)
	quotes := pickFrom(r, "“”", "„“", "‘’", "''", `""`, "``")
	return pickFrom(r,
		field+pickFrom(r, " # until May", " #May", "\t# May", " // May", " ; May", ";", "#until May", "//May", ","),
		insert(pickFrom(r, "\u200b", "\u200d", "\u2060", "\ufeff", "\u00ad", "\u200e", "\u00a0", "\u034f", "\u2028", "\u3000", "\x00")),
		quotes[:len(quotes)/2]+field+quotes[len(quotes)/2:],
		prefix+quotes[:len(quotes)/2]+name+quotes[len(quotes)/2:],
		" "+field+" ",
		strings.NewReplacer(":", pickFrom(r, ": ", " :", "："), ".", pickFrom(r, ". ", " .", "．"), " ", "  ").Replace(field),
		norm.NFD.String(field),
		strings.Replace(field, "o", pickFrom(r, "ｏ", "\u043e"), 1),
		pickFrom(r, "^"+field+"$", "("+field+"|x)", field+"[0-9]", field+"*"),
		strings.Replace(field, ".eu", pickFrom(r, ".:id", ".{id}", `\.eu`, ".+"), 1),
		name,
		"",
	)
}

// TestDamagedDenyRule damages one field of a deny rule, or of the assignment of its role. The policy must then be
// invalid, or allow nothing more.
func TestDamagedDenyRule(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(10, 4))
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	var refusedCount, acceptedCount int
	for range tier.Pick(50, 2000) {
		user := pickFrom(r, tableUsers...)
		role := "role:" + pickFrom(r, tableRoles...)
		rows := append([][]string{
			{"p", pickFrom(r, "*", user, role, role), pickFrom(r, "queues", "*"), pickFrom(r, tableChannels...), pickFrom(r, "read", "*"), "deny"},
			{"g", user, role},
			{"p", "*", "queues", ">", "*", "allow"},
		}, randomTable(r, "allow")...)
		mustLoad(t, a, formatPlainly(rows))
		allowedBefore := allowedRequests(t, a)
		for range 20 {
			damaged := slices.Clone(rows)
			i := r.IntN(2)
			damaged[i] = slices.Clone(rows[i])
			column := pickFrom(r, 1, 3-i, r.IntN(len(rows[i])))
			damaged[i][column] = damage(r, rows[i][column])
			policy := formatPlainly(damaged)
			if a.Load("policy.csv", []byte(policy)) != nil {
				refusedCount++
				continue
			}
			acceptedCount++
			for _, request := range allowedRequests(t, a) {
				if !slices.Contains(allowedBefore, request) {
					t.Fatalf("%q allows %s", policy, request)
				}
			}
		}
	}
	if min(refusedCount, acceptedCount) < 100 {
		t.Errorf("got %d refused and %d accepted policies, want a hundred of each", refusedCount, acceptedCount)
	}
}

// TestPolicyLimits checks the refusal of a policy that is too large.
func TestPolicyLimits(t *testing.T) {
	t.Parallel()
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	path := filepath.Join(t.TempDir(), "policy.csv")
	writeFile(t, path, "")
	must(t, os.Truncate(path, authz.MaxPolicyBytes+1))
	if err := authz.NewPolicyFile(a, path).Reload(); !strings.Contains(fmt.Sprint(err), "larger than the limit of 64 MiB") {
		t.Errorf("got %v, want the size limit", err)
	}
	err := a.Load("p.csv", []byte("p,*,*,>,*\n"+strings.Repeat(",\n", 500_000)))
	if got := fmt.Sprint(err); !strings.Contains(got, "more than 500000") {
		t.Errorf("got %v, want the limit on lines", err)
	}
}
