package interop_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// A tutorialStep is a code block or an HTML comment on a page. TestTutorials describes their meaning.
type tutorialStep struct {
	line     int
	kind     string // One of file, sh, text, browser, type and stop.
	terminal string // Empty if the page names no terminal.
	fileName string // Set if kind is file.
	text     string // The content of the block, or the text after the colon in the comment.
}

var (
	// fenceLine captures the indentation and the language of a code block.
	fenceLine = regexp.MustCompile("^( *)```(.*)$")
	// commentLine captures the keyword, the terminal and the text of a comment.
	commentLine = regexp.MustCompile(`^ *<!-- (terminal|browser|type|stop) (\w+)(?:: (.+))? -->$`)
	// generatedTextMarker matches the comments that enclose generated text.
	generatedTextMarker = regexp.MustCompile(`^<!-- (begin|end) [\w -]+ -->$`)
	// unsupportedMarkup matches other comments, and the other ways to write a code block in Markdown.
	unsupportedMarkup = regexp.MustCompile("<!--|```|~~~|<pre|^(    |\t)")
	// fileNameComment captures the file name in the first line of a program.
	fileNameComment = regexp.MustCompile(`^(?:#|//|<!--) (\w+\.\w+)(?: -->)?\n`)
	goCommand       = regexp.MustCompile(`(?m)^go `)
)

func (s tutorialStep) buildsProgram() bool { return s.kind == "sh" && goCommand.MatchString(s.text) }

// parseTutorial returns the steps of a Markdown page. It returns an error for markup that the test cannot run.
func parseTutorial(page string) ([]tutorialStep, error) {
	var steps []tutorialStep
	var nextTerminal string // Set by a terminal comment for the block that follows.
	lines := strings.Split(page, "\n")
	for i := 0; i < len(lines); i++ {
		step := tutorialStep{line: i + 1}
		fence, comment := fenceLine.FindStringSubmatch(lines[i]), commentLine.FindStringSubmatch(lines[i])
		switch {
		case fence != nil:
			indent, language := fence[1], fence[2]
			for i++; i < len(lines) && lines[i] != indent+"```"; i++ {
				step.text += strings.TrimPrefix(lines[i], indent) + "\n"
			}
			if i == len(lines) {
				return nil, fmt.Errorf("line %d: the code block is not closed", step.line)
			}
			step.terminal, nextTerminal = nextTerminal, ""
			switch fileName := fileNameComment.FindStringSubmatch(step.text); {
			case language == "mermaid":
				continue
			case language == "sh" || language == "text":
				step.kind = language
			case (language == "python" || language == "mjs" || language == "html") && fileName != nil:
				step.kind, step.fileName = "file", fileName[1]
			default:
				return nil, fmt.Errorf("line %d: cannot run this %q block, see TestTutorials", step.line, language)
			}
			steps = append(steps, step)
		case comment != nil && comment[1] == "terminal":
			nextTerminal = comment[2]
		case comment != nil:
			step.kind, step.terminal, step.text = comment[1], comment[2], comment[3]
			steps = append(steps, step)
		case unsupportedMarkup.MatchString(lines[i]) && !generatedTextMarker.MatchString(lines[i]):
			return nil, fmt.Errorf("line %d: cannot run %q, see TestTutorials", step.line, lines[i])
		}
	}
	return steps, checkFilesAreUsed(steps)
}

// checkFilesAreUsed returns an error if the page saves a program that no later step runs.
func checkFilesAreUsed(steps []tutorialStep) error {
	for i, file := range steps {
		isUsed := file.kind != "file"
		for _, later := range steps[i+1:] {
			isUsed = isUsed || later.kind == "sh" && strings.Contains(later.text, file.fileName) ||
				later.kind == "browser" && file.fileName == "index.html"
		}
		if !isUsed {
			return fmt.Errorf("line %d: no command runs %s", file.line, file.fileName)
		}
	}
	return nil
}

// TestTutorialRejectsUntestedExamples checks that a page cannot contain an example that TestTutorials would skip.
func TestTutorialRejectsUntestedExamples(t *testing.T) {
	for name, page := range map[string]string{
		"unknown language":     "```yaml\na: b\n```\n",
		"no language":          "```\nls\n```\n",
		"no file name":         "```python\nprint(1)\n```\n",
		"program is never run": "```python\n# a.py\n```\n```sh\npython3 b.py\n```\n",
		"unclosed block":       "```sh\nls\n",
		"tilde fence":          "~~~sh\nls\n~~~\n",
		"indented block":       "Run:\n\n    ls\n",
		"quoted block":         "> ```sh\n> ls\n> ```\n",
		"misspelled comment":   "<!-- termnal A -->\n",
	} {
		if _, err := parseTutorial(page); err == nil {
			t.Errorf("%s: the page was accepted", name)
		}
	}
}
