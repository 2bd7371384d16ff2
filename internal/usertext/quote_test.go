package usertext

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

var hardToQuoteNames = []string{
	"", "plain-1.x_y", "team a;b", "it's", `"`, `\`, `a\nb`, "$(echo x)", "`echo x`",
	"$HOME", "*", "?", "[::1]:7071", "~", "~root", "#a", "{a,b}", "!!", "=sh",
	"a && b", "a|b", ">a", "%s", "-x", "--", " a ",
	"grün", "a\nb", "\na", "a\r", "a\tb", "\x1b[2J", "-\x011", "%d\x7f'\\", "\u202eabc", "\u0085", "\xff\xfe",
}

// parseInShell returns the words that a shell reads from line.
func parseInShell(t *testing.T, shell, line string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), shell, "-c", `printf '%s\000' `+line)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s failed to parse %s: %v, want success; output: %s", shell, line, err, out)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

func TestQuotedWordRoundTripsThroughShell(t *testing.T) {
	var words []string
	for _, name := range hardToQuoteNames {
		words = append(words, Word(name))
	}

	for _, shell := range []string{"sh", "bash"} {
		if got := parseInShell(t, shell, strings.Join(words, " ")); !slices.Equal(got, hardToQuoteNames) {
			t.Errorf("%s parsed the output of Word() as\n%q, want\n%q", shell, got, hardToQuoteNames)
		}
	}
}

// The quoted form of a name such as "billing\n" must never evaluate to "billing" in a shell,
// because a command would then act on the wrong object. The risk arises because Word can emit
// $(printf ...), from which a shell drops NUL bytes and trailing newlines.
func TestQuotingKeepsSimilarNamesDistinct(t *testing.T) {
	for _, name := range []string{"billing\n", "billing\n\n", "billing\x00", "bill\x00ing", "billing\x00\n"} {
		if got := parseInShell(t, "sh", Word(name)); len(got) != 1 || got[0] == "billing" {
			t.Errorf("sh parsed Word(%q) as %q, want one word other than \"billing\"", name, got)
		}
	}

	for _, name := range []string{"billing\n", "\n", "a\nb\n\n"} {
		if got := parseInShell(t, "bash", Word(name)); !slices.Equal(got, []string{name}) {
			t.Errorf("bash parsed Word(%q) as %q, want the original name", name, got)
		}
	}
}

func TestCommandSeparatesArgumentsFromFlags(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{Command("mrctl consumer delete %s", "team a;b"), "mrctl consumer delete 'team a;b'"},
		{Command("mrctl consumer delete %s", "--help"), "mrctl consumer delete -- --help"},
		{Command("mrctl partition move %s %s --to %s", "t", 0, 3), "mrctl partition move t 0 --to 3"},
		{Command("mrctl partition move %s %s --to %s", "-t", 0, 3), "mrctl partition move --to 3 -- -t 0"},
		{Command("multiraftd open %s NAME", "-h"), "multiraftd open -- -h NAME"},
		{Command("mrctl --addr %s cluster health", "[::1]:7071"), "mrctl --addr '[::1]:7071' cluster health"},
		{Command("multiraftd start --config %s", "-f"), "multiraftd start --config -f"},
	} {
		if tt.got != tt.want {
			t.Errorf("Command() = %q, want %q", tt.got, tt.want)
		}
	}
}

func TestPrintableEscapesOnlyUnprintable(t *testing.T) {
	const text = "grün \"a\\b\" \ufffd\t\n\r\x1b\u009b\u202e\xff"
	if got, want := Printable(text), "grün \"a\\b\" \ufffd"+`\t\n\r\x1b\u009b\u202e\xff`; got != want {
		t.Errorf("Printable returns %q, want %q", got, want)
	}
	if got, want := PrintableLines(text), "grün \"a\\b\" \ufffd\t\n"+`\r\x1b\u009b\u202e\xff`; got != want {
		t.Errorf("PrintableLines returns %q, want %q", got, want)
	}
}

// FuzzWord checks that a quoted word is printable, and that it grows at most linearly.
func FuzzWord(f *testing.F) {
	for _, name := range hardToQuoteNames {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if word := Word(s); word == "" || Printable(word) != word || len(word) > 8*len(s)+20 {
			t.Errorf("Word(%q) = %q, want a nonempty printable word of at most %d bytes", s, word, 8*len(s)+20)
		}
	})
}
