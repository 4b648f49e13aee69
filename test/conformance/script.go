package conformance

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Script is a parsed script. Running it does not modify it, so concurrent runs may share it.
type Script struct {
	// Name is the script's path below the root directory, without the extension, for example "ack/client-cumulative".
	Name string
	// Doc is the script's leading comment, which states the rule that it checks.
	Doc string
	// Versions are the STOMP versions in which the script runs.
	Versions []string
	// Flags are extra command-line arguments for the server.
	Flags []string
	// NeedsOwnServer is true if the script has the "alone" setting. Each run then gets a separate server.
	NeedsOwnServer bool
	// ConfigFileText is the content of the server's configuration file. It is empty if the script needs none.
	ConfigFileText string
	// TCPOnly means that the script cannot run over WebSocket, for example because it half-closes a socket.
	TCPOnly bool
	// IsTimed means that the script depends on a timer, and should run on a fake clock.
	IsTimed bool
	// IsLong means that the script runs only with TEST_LONG=1.
	IsLong bool

	lines []string
	steps []scriptStep
}

// WriteConfig writes the script's configuration file, if any, to dir, along with the policies that the file can name.
// natstomp loads natstomp.yaml from its working directory, so no flag is needed to name the file.
func (s *Script) WriteConfig(dir string) error {
	if s.ConfigFileText == "" {
		return nil
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "allow-all.csv"), []byte("p, *, *, @*.>, *, allow\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "read-only.csv"), []byte("p, *, *, @*.>, read, allow\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "natstomp.yaml"), []byte(s.ConfigFileText), 0o600),
	)
}

// scriptStep is one parsed line of a script.
type scriptStep struct {
	line         int // Line number, counted from 0.
	onlyVersions []string
	connName     string // Name of the STOMP connection. Empty if the step does not use one.
	verb         string // The action without the connection name, such as ">", "<any", "connect" or "nats>".
	// minElapsed and maxElapsed are the earliest and latest time at which the expected event may occur. A script writes
	// them as in "a<[1s,3s]". maxElapsed is 0 if the step has no time bounds.
	minElapsed, maxElapsed time.Duration
	argWords               []string
	body                   string
	hasBody                bool
	repeatedSteps          []scriptStep // For a "repeat" step, the steps that it repeats.
}

var stompVersions = []string{"1.0", "1.1", "1.2"}

// Load parses all .txt files below the root of fsys and returns the scripts in lexical order.
func Load(fsys fs.FS) ([]*Script, error) {
	var scripts []*Script
	err := fs.WalkDir(fsys, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || path.Ext(name) != ".txt" {
			return err
		}
		text, err := fs.ReadFile(fsys, name)
		if err != nil {
			return err
		}
		s, err := Parse(strings.TrimSuffix(name, ".txt"), string(text))
		scripts = append(scripts, s)
		return err
	})
	return scripts, err
}

// Parse parses the text of one script. A syntax error includes the line number.
func Parse(name, text string) (*Script, error) {
	s := &Script{Name: name, lines: strings.Split(strings.TrimSuffix(text, "\n"), "\n")}
	n := 0
	for ; n < len(s.lines); n++ {
		isFirstStep, err := s.parseSetting(strings.TrimSpace(s.lines[n]))
		if err != nil {
			return nil, fmt.Errorf("%s.txt:%d: %w", name, n+1, err)
		}
		if isFirstStep {
			break
		}
	}
	if s.Doc == "" || len(s.Versions) == 0 {
		return nil, fmt.Errorf("%s.txt: the script must start with a comment and a versions line", name)
	}
	p := parser{lines: s.lines, nextLine: n}
	var err error
	if s.steps, err = p.parseBlock(false); err != nil {
		return nil, fmt.Errorf("%s.txt:%d: %w", name, p.nextLine, err)
	}
	if !s.IsTimed && containsStep(s.steps, func(st scriptStep) bool { return st.verb == "wait" || st.verb == "beat" || st.minElapsed != 0 }) {
		return nil, fmt.Errorf("%s.txt: a script with a wait, a beat or a minimum time must be marked timed", name)
	}
	return s, nil
}

// HasStepsOnlyFor reports whether the script has steps that are specific to the given STOMP version. Such a step starts
// with a list of versions, such as [1.0 1.1].
func (s *Script) HasStepsOnlyFor(version string) bool {
	return containsStep(s.steps, func(st scriptStep) bool { return slices.Contains(st.onlyVersions, version) })
}

// containsStep reports whether match returns true for any of steps, including those inside repeat blocks.
func containsStep(steps []scriptStep, match func(scriptStep) bool) bool {
	return slices.ContainsFunc(steps, func(st scriptStep) bool { return match(st) || containsStep(st.repeatedSteps, match) })
}

// parseSetting parses one comment or setting line at the top of the script. If the line is neither, it is the script's
// first step, and parseSetting returns true.
func (s *Script) parseSetting(line string) (isFirstStep bool, err error) {
	switch {
	case strings.HasPrefix(line, "#"):
		s.Doc = strings.TrimSpace(s.Doc + " " + strings.TrimSpace(line[1:]))
	case strings.HasPrefix(line, "versions:"):
		s.Versions = strings.Fields(line[len("versions:"):])
		return false, checkVersions(s.Versions)
	case strings.HasPrefix(line, "flags:"):
		s.Flags = strings.Fields(line[len("flags:"):])
	case strings.HasPrefix(line, "file:"):
		s.ConfigFileText += strings.TrimPrefix(line[len("file:"):], " ") + "\n"
	case line == "alone":
		s.NeedsOwnServer = true
	case line == "timed":
		s.IsTimed = true
	case line == "long":
		s.IsLong = true
	case line == "tcp only":
		s.TCPOnly = true
	default:
		return line != "", nil
	}
	return false, nil
}

func checkVersions(list []string) error {
	for _, v := range list {
		if !slices.Contains(stompVersions, v) {
			return fmt.Errorf("unknown version %q", v)
		}
	}
	return nil
}

type parser struct {
	lines    []string
	nextLine int
}

// parseBlock parses steps up to the end of the script or, if inRepeat is set, up to the matching "end" line.
func (p *parser) parseBlock(inRepeat bool) ([]scriptStep, error) {
	var steps []scriptStep
	for p.nextLine < len(p.lines) {
		line := strings.TrimSpace(p.lines[p.nextLine])
		p.nextLine++
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if line == "end" && inRepeat {
			return steps, nil
		}
		st, err := parseStep(line)
		if err != nil {
			return nil, err
		}
		st.line = p.nextLine - 1
		if st.verb == "repeat" {
			if st.repeatedSteps, err = p.parseBlock(true); err != nil {
				return nil, err
			}
		}
		steps = append(steps, st)
	}
	if inRepeat {
		return nil, fmt.Errorf("repeat without end")
	}
	return steps, nil
}

var (
	versionPrefixPattern = regexp.MustCompile(`^\[([0-9. ]+)\]\s+`)
	// connVerbPattern matches a connection name that is directly followed by a verb, as in "a>" or "b<none".
	connVerbPattern   = regexp.MustCompile(`^([a-z][0-9]?)(>>|>1|>|<any|<open|<skip|<none|<beat|<close|<end|<)$`)
	connNamePattern   = regexp.MustCompile(`^[a-z][0-9]?$`)
	timeWindowPattern = regexp.MustCompile(`^\[([0-9a-z.]*),([0-9a-z.]+)\]$`)
)

// minArgsByVerb and minArgsByConnVerb give the minimum number of words after each verb. The second table is for steps
// on a STOMP connection.
var (
	minArgsByVerb     = map[string]int{"nats": 3, "nats>": 1, "nats<": 1, "nats<none": 1, "js>": 1, "js<": 1, "js": 2, "repeat": 1, "wait": 1, "server": 1, "warning": 1}
	minArgsByConnVerb = map[string]int{
		">": 1, ">>": 1, ">1": 1, "<": 1, "<any": 1, "<open": 1, "<skip": 1, "<none": 1, "<beat": 0, "<close": 0, "<end": 0,
		"dial": 0, "connect": 0, "beat": 2, "half": 0, "drop": 0, "reset": 0,
	}
)

func parseStep(line string) (scriptStep, error) {
	var st scriptStep
	if m := versionPrefixPattern.FindStringSubmatch(line); m != nil {
		st.onlyVersions = strings.Fields(m[1])
		if err := checkVersions(st.onlyVersions); err != nil {
			return st, err
		}
		line = line[len(m[0]):]
	}
	words, body, hasBody, err := SplitLine(line)
	if err != nil {
		return st, err
	}
	st.body, st.hasBody = body, hasBody
	firstWord := words[0]
	// Time bounds such as [1s,3s] may be attached to the verb or follow it as a separate word.
	if i := strings.IndexByte(firstWord, '['); i > 0 {
		words = slices.Insert(words, 1, firstWord[i:])
		firstWord = firstWord[:i]
	}
	words = words[1:]
	minArgsTable := minArgsByVerb
	switch m := connVerbPattern.FindStringSubmatch(firstWord); {
	case m != nil:
		st.connName, st.verb, minArgsTable = m[1], m[2], minArgsByConnVerb
	case connNamePattern.MatchString(firstWord) && len(words) > 0:
		st.connName, st.verb, words, minArgsTable = firstWord, words[0], words[1:], minArgsByConnVerb
	default:
		st.verb = firstWord
	}
	if strings.HasPrefix(st.verb, "<") && len(words) > 0 {
		if m := timeWindowPattern.FindStringSubmatch(words[0]); m != nil {
			if st.minElapsed, st.maxElapsed, err = parseTimeWindow(m[1], m[2]); err != nil {
				return st, err
			}
			words = words[1:]
		}
	}
	minArgs, known := minArgsTable[st.verb]
	if !known {
		return st, fmt.Errorf("unknown step %q", line)
	}
	if len(words) < minArgs {
		return st, fmt.Errorf("%q needs %d words", st.verb, minArgs)
	}
	st.argWords = words
	return st, nil
}

func parseTimeWindow(minText, maxText string) (minElapsed, maxElapsed time.Duration, err error) {
	if minText != "" {
		if minElapsed, err = time.ParseDuration(minText); err != nil {
			return 0, 0, err
		}
	}
	maxElapsed, err = time.ParseDuration(maxText)
	return minElapsed, maxElapsed, err
}
